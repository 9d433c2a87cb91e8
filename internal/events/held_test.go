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
		past := c.logs[1].History(c.sent[0].event.Key, 1)
		if len(past) != 1 || past[0].Version != previous {
			t.Errorf("History() = %v, want the event with version %v", past, previous)
		}
	})
}
