package rules

import (
	"time"

	"klatch/proto"
)

// ClockTolerance is how far two clocks may differ and still agree. It equals clock.Tolerance, whose package has timers.
const ClockTolerance = time.Second

// Moment returns the present in a form that other nodes can compare, to decide whether a request began before a login
// or a logout. That is hybrid, a reading of the node's hybrid clock, unless it disagrees with shared; see
// clock.Skew.Shared. Otherwise, after Ann has logged in on a node that is two hours ahead, any request with her old
// cookie would seem to have begun before that login, and could save to her new session.
func Moment(hybrid proto.Version, shared time.Time) proto.Version {
	if hybrid.Time().Sub(shared).Abs() > ClockTolerance {
		return proto.VersionAt(shared)
	}
	return hybrid
}

// InFuture reports whether a stored moment has yet to come, because a clock has been set back since. It then says
// nothing about the requests that begin now, which are in fact later.
func InFuture(stored proto.Version, shared time.Time) bool {
	return stored.Time().Sub(shared) > ClockTolerance
}
