package redis

import (
	"testing"
	"time"
)

func TestWrongClockEndsNoKeyEarly(t *testing.T) {
	for _, skew := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		t.Run(skew.String(), func(t *testing.T) {
			onSite(t, 1, func(_ *testing.T, s *site) {
				a, b := s.start(1, serving), s.start(2, serving)
				s.await(a, b)
				s.skew = skew
				c := s.start(3, serving)
				time.Sleep(5 * time.Second)
				right, odd := a.connect(), c.connect()

				odd.expect("SET own v EX 60", "OK")
				odd.expect("GET own", "v")
				right.expect("GET own", "v")
				odd.expect("EXPIRE own 0", "1")
				right.expect("EXISTS own", "0")

				for _, key := range []string{"lock", "deleted", "replaced"} {
					right.expect("SET "+key+" v EX 5", "OK")
				}
				if skew < 0 {
					time.Sleep(6 * time.Second) // until only the wrong clock considers them live
					odd = c.connect()           // a node that is not ready closes its connections
				}
				const inDoubt = "-TRYAGAIN the record may have expired, " +
					"but the clocks of the nodes differ or have yet to be compared"
				for _, command := range []string{"GET lock", "SET lock w NX", "APPEND lock w", "EXPIRE lock 9"} {
					odd.expect(command, inDoubt)
				}
				odd.expect("DEL deleted", "1")
				right.expect("EXISTS deleted", "0")
				odd.expect("SET replaced w EX 5", "OK")
				right.expect("GET replaced", "w")
				if skew > 0 {
					right.expect("GET lock", "v")
				}
			})
		})
	}
}
