package clock

import "time"

// Rounds is a series of evenly spaced moments at which several periodic tasks run together. Unlike ticks, which are the
// same on all nodes, rounds count from their creation. The zero value has no rounds.
type Rounds struct {
	first    time.Time
	interval time.Duration
}

// NewRounds returns rounds that begin now.
func NewRounds(interval time.Duration) Rounds { return Rounds{time.Now(), interval} }

// Shorten returns the time until the last round within a pause that begins now, or the whole pause if it contains no
// round. A task thus joins the rounds without ever running later than it would alone.
func (r Rounds) Shorten(pause time.Duration) time.Duration {
	if r.interval == 0 || pause <= 0 {
		return pause
	}
	excess := (time.Since(r.first) + pause) % r.interval
	if excess >= pause {
		return pause
	}
	return pause - excess
}
