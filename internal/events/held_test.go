package events

import "testing"

func TestLogReleasesFullBacklogWhenMissingEventArrives(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		previous := c.publish(0, "s", 0)
		c.deliver()
		for range maxHeld + 1 {
			previous = c.publish(0, "s", previous)
		}
		for _, s := range append(c.sent[1:], c.sent[0]) {
			c.deliverTo(s, 1)
		}
		ring := c.logs[1].ring
		if got := ring[len(ring)-1].Version; got != previous {
			t.Errorf("the last released event has version %v, want %v", got, previous)
		}
	})
}
