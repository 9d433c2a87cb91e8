package sessiondb

import (
	"time"

	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// begin implements [Manager.Begin].
func (t *sessionTable) begin(now time.Time) proto.Version {
	return rules.Moment(t.records.Clock.Read(now), t.records.Skew.Shared(now))
}

// sharedNow reads the clock by which all nodes order logins.
func (t *sessionTable) sharedNow() time.Time { return t.records.Skew.Shared(t.records.Now()) }

// accessTo is like rules.AccessTo, but allows for a clock that has been set back since the ID ended. A
// logout goes by that function instead, because in doubt it must count.
func (t *sessionTable) accessTo(r *rules.Revision, began proto.Version, proof string) rules.Access {
	if !r.IsLive() && rules.InFuture(r.End.At, t.sharedNow()) {
		began = r.End.At
	}
	return rules.AccessTo(r, began, proof)
}
