package liveness

import (
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

// The heartbeats from before a jump still say that the clocks agree, and those from before its correction that they
// differ.
func TestClocksFollowJumpAndItsCorrection(t *testing.T) {
	for _, jump := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			var wrong time.Duration
			skew := clock.NewSkew(func() time.Time { return time.Now().Add(wrong) })
			peer := proto.Sender{Node: "peer", Incarnation: 1}
			heartbeats := map[proto.Sender]time.Duration{peer: 0}
			c := NewClocks(skew, func() map[proto.Sender]time.Duration { return heartbeats })
			c.Compare()
			if !skew.Now().Earliest.IsZero() {
				t.Errorf("Now() = %v before the first check, want no lower bound", skew.Now())
			}
			c.observe(time.Now(), time.Now(), map[proto.Sender]time.Time{peer: {}})
			c.Compare()
			for _, wrong = range []time.Duration{jump, 0} {
				for second := range 10 {
					got := skew.Now()
					if time.Until(got.Earliest) != min(wrong, 0) || time.Until(got.Latest) != max(wrong, 0) {
						t.Fatalf("Now() = %v after %d s with an error of %v, want both clocks", got, second, wrong)
					}
					if second == 3 {
						heartbeats[peer] = -wrong
					}
					c.Compare()
					time.Sleep(time.Second)
				}
			}
		})
	}
}
