package clock

import (
	"testing"
	"time"
)

func TestInstantTrustsTheFasterClock(t *testing.T) {
	from := At(time.Now())
	for name, c := range map[string]struct{ monotonic, wall, want time.Duration }{
		"in step":        {time.Second, time.Second, time.Second},
		"suspended":      {time.Second, time.Hour, time.Hour},
		"clock set back": {time.Hour, -time.Hour, time.Hour},
	} {
		now := Instant{from.monotonic + c.monotonic, from.wall + c.wall}
		var lease Lease
		unset := lease.Covers(now)
		lease.Renew(from, time.Minute)
		if got := now.Since(from); got != c.want || unset || lease.Covers(now) != (c.want < time.Minute) {
			t.Errorf("%s: Since() = %v, want %v; Covers() = %v, and %v before Renew", name, got, c.want,
				lease.Covers(now), unset)
		}
	}
}
