package table

import (
	"time"

	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// Begin returns the present as the beginning of a request. It comes from the hybrid clock, which orders it after the
// logins that this node has confirmed. If this node's clock is wrong, it comes from the cluster's.
func (t *Sessions) Begin(now time.Time) proto.Version {
	return rules.Moment(t.records.Clock.Read(now), t.records.Skew.Shared(now))
}

// SharedNow reads the clock by which all nodes order logins.
func (t *Sessions) SharedNow() time.Time { return t.records.Skew.Shared(t.records.Now()) }

// AccessTo is like rules.AccessTo, but allows for a clock that has been set back since the ID ended. A
// logout goes by that function instead, because in doubt it must count.
func (t *Sessions) AccessTo(r *rules.Revision, began proto.Version, proof string) rules.Access {
	if !r.IsLive() && rules.InFuture(r.End.At, t.SharedNow()) {
		began = r.End.At
	}
	return rules.AccessTo(r, began, proof)
}
