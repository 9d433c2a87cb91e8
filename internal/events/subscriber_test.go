package events

import (
	"errors"
	"testing"
)

func TestSubscribeLimitsSubscribers(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		var last *Subscriber
		for range 10_000 {
			last = c.subscribe(0, "")
		}
		if _, err := c.logs[0].Subscribe(last.topics, ""); !errors.Is(err, ErrBusy) {
			t.Errorf("Subscribe() beyond the limit = %v, want ErrBusy", err)
		}
		last.Close()
		c.subscribe(0, "")
	})
}
