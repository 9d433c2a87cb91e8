package events

import (
	"errors"
	"testing"
)

func TestFollowLimitsSubscribers(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		var last *Follower
		for range 10_000 {
			last = c.follow(0, "")
		}
		if _, err := c.logs[0].Follow(last.topics, ""); !errors.Is(err, ErrBusy) {
			t.Errorf("Follow() beyond the limit = %v, want ErrBusy", err)
		}
		last.Close()
		c.follow(0, "")
	})
}
