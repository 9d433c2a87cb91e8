package redis

import (
	"fmt"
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

func TestFlushDeletesKeysWhateverTheClocks(t *testing.T) {
	for _, skew := range []time.Duration{5 * time.Second, -5 * time.Second, 2 * time.Hour, -2 * time.Hour} {
		for flusher := range 2 {
			t.Run(fmt.Sprint(skew, " flushed by ", flusher), func(t *testing.T) {
				onSite(t, 1, func(_ *testing.T, s *site) {
					a := s.start(1, serving)
					s.skew = skew
					b := s.start(2, serving)
					time.Sleep(5 * time.Second)
					clients := []client{a.connect(), b.connect()}
					expectAll := func(command, want string) {
						for _, c := range clients {
							c.expect(command, want)
						}
					}
					for round := range 4 { // each node writes keys that either has written before the flush
						for i, c := range clients {
							c.expect(fmt.Sprint("SET k", (i+round/2)%2, " v NX"), "OK")
						}
						expectAll("MGET k0 k1", "v v")
						clients[flusher].expect("FLUSHDB", "OK")
						expectAll("EXISTS k0 k1", "0")
						expectAll("DBSIZE", "0")
						time.Sleep(time.Second) // for the sweep
					}
				})
			})
		}
	}
}

// The version of the slow node's flush is below that of the key, which another node has cached.
func TestSlowNodeWritesKeyThatItHasFlushed(t *testing.T) {
	onSite(t, 1, func(_ *testing.T, s *site) {
		a, b := s.start(1, serving), s.start(2, serving)
		s.await(a, b)
		s.skew = -2 * time.Hour
		slow := s.start(3, serving)
		time.Sleep(10 * time.Second)
		a.connect().expect("SET k old", "OK")
		b.connect().expect("GET k", "old")
		slow.connect().expect("FLUSHDB", "OK")
		for range 12 { // for the cleanup
			time.Sleep(10 * time.Second)
			b.connect().expect("EXISTS k", "0")
		}
		slow.connect().expect("SET k new", "OK")
		b.connect().expect("GET k", "new")
	})
}
