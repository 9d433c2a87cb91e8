package events

import (
	"math"
	"slices"
	"testing"
	"time"

	"klatch/proto"
)

// expectEvent publishes an event on the second node and checks that subscriber f receives it.
func (c *cluster) expectEvent(f *Subscriber, id string) {
	c.t.Helper()
	version := c.publish(1, id, 0)
	c.deliver()
	time.Sleep(2 * maxWait)
	if got, _ := received(c.t, f); !slices.Contains(got, version) {
		c.t.Errorf("got %v, want %v among them", got, version)
	}
}

// A bogus cursor may cause a reset, but must not lose events.
func TestJoinToleratesBogusCursor(t *testing.T) {
	for _, number := range []uint64{0, 1, 2, 1000, maxNumber, maxNumber + 1, math.MaxUint64} {
		for _, before := range []bool{true, false} {
			onVirtualTime(t, func(t *testing.T, c *cluster) {
				f := c.subscribe(0, "")
				if before {
					c.expectEvent(f, "a")
				}
				for _, incarnation := range []uint64{
					feed, c.incarnations[0].Incarnation, c.incarnations[1].Incarnation, 77,
				} {
					c.logs[0].Join(proto.EventCursor{
						Incarnation: incarnation, Number: number, LastSeen: time.Now().Add(1000 * time.Hour),
					})
				}
				time.Sleep(2 * maxWait)
				c.expectEvent(f, "b")
				c.expectEvent(f, "c")
				own := c.publish(0, "d", 0)
				if got, _ := received(t, f); !slices.Equal(got, []proto.Version{own}) {
					t.Errorf("after the cursor %d, the subscriber got %v for the node's own event", number, got)
				}
			})
		}
	}
}

// Events must still be delivered after a node has sent bogus numbers and versions.
func TestReceiveToleratesBogusEvents(t *testing.T) {
	key := proto.NewKey("default", proto.KindSession, "a")
	for name, wild := range map[string]proto.Event{
		"no number":          {Key: key, Version: 1},
		"the highest number": {Number: math.MaxUint64, Key: key, Version: 1},
		"a high number":      {Number: maxNumber, Key: key, Version: 1},
		"a far version":      {Number: 1, Key: key, Cause: proto.Changed, Version: proto.MaxVersion, User: "ann"},
		"a far one before":   {Number: 1, Key: key, Cause: proto.Changed, Version: 5, Previous: proto.MaxVersion},
		"a false end":        {Number: 1, Key: key, Cause: proto.Destroyed, User: "ann"},
		"nothing at all":     {Number: 1},
		"a far feed": {Number: 1, Key: proto.NewKey("default", proto.KindPage, "x"), Cause: proto.Changed,
			Version: proto.MaxVersion},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, c *cluster) {
				f := c.subscribe(0, "")
				from := c.incarnations[1]
				if wild.Number == 1 {
					from = c.incarnations[2] // use another sender, because a sender never reuses a number
				}
				c.logs[0].Receive(from, wild)
				time.Sleep(2 * maxWait)
				c.expectEvent(f, "a")
				c.expectEvent(f, "b")
				if far := c.logs[0].reached[feed]; far > uint64(proto.VersionAt(time.Now().Add(maxSkew))) {
					t.Errorf("feed position = %v, want no future time", proto.Version(far).Time())
				}
			})
		})
	}
}

func TestJoinLimitsSenders(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		for incarnation := range uint64(100_000) {
			c.logs[0].Join(proto.EventCursor{Incarnation: 100 + incarnation, Number: 1, LastSeen: time.Now()})
		}
		if n := len(c.logs[0].senders); n > maxSenders {
			t.Errorf("tracking %d senders, want at most %d", n, maxSenders)
		}
		c.expectEvent(c.subscribe(0, ""), "a")
	})
}
