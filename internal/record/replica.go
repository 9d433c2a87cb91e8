package record

import (
	"time"

	"klatch/proto"
)

// ApplyReplica offers the cache a record that a peer has written. began is a time on this node's clock that is not
// later than the start of that write.
func (e *Engine) ApplyReplica(proto.Sender, proto.Replica, time.Time) {}
