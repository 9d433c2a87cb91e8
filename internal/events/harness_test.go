package events

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"klatch/proto"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// cluster holds the logs of three nodes. Broadcast events queue in sent until the test delivers them.
type cluster struct {
	t            *testing.T
	incarnations []proto.Sender
	logs         []*Log
	sent         []sent
	clock        *proto.Clock
}

type sent struct {
	from  int
	event proto.Event
}

func onVirtualTime(t *testing.T, test func(t *testing.T, c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, clock: proto.NewClock(time.Now)}
		for i := range 3 {
			c.incarnations = append(c.incarnations, proto.Sender{Node: fmt.Sprint("n", i), Incarnation: uint64(i + 1)})
			c.logs = append(c.logs, New(c.incarnations[i], time.Now))
		}
		defer func() {
			for _, l := range c.logs {
				l.Close()
			}
		}()
		test(t, c)
	})
}

// publish publishes an event on a node and returns its version.
func (c *cluster) publish(node int, id string, previous proto.Version) proto.Version {
	e := c.change(id, previous)
	c.announce(node, e)
	return e.Version
}

// change returns the event of the change that follows a session's previous version.
func (c *cluster) change(id string, previous proto.Version) proto.Event {
	cause := proto.Changed
	if previous == 0 {
		cause = proto.Created
	}
	return proto.Event{
		Key: proto.NewKey("default", proto.KindSession, id), Cause: cause, Version: c.clock.Next(previous),
		Previous: previous, User: "ann",
	}
}

func (c *cluster) announce(node int, e proto.Event) {
	c.logs[node].Publish(e, func(e proto.Event) { c.sent = append(c.sent, sent{node, e}) })
}

// deliver delivers all queued events to all nodes, in send order.
func (c *cluster) deliver() {
	for _, s := range c.sent {
		c.deliverTo(s, 0, 1, 2)
	}
	c.sent = nil
}

func (c *cluster) deliverTo(s sent, nodes ...int) {
	for _, node := range nodes {
		if node != s.from {
			c.logs[node].Receive(c.incarnations[s.from], s.event)
		}
	}
}

func (c *cluster) subscribe(node int, lastID string, topics ...string) *Subscriber {
	c.t.Helper()
	if len(topics) == 0 {
		topics = []string{"user:ann"}
	}
	return subscribe(c.t, c.logs[node], "default", lastID, topics...)
}

func subscribe(tb testing.TB, l *Log, tenant, lastID string, topics ...string) *Subscriber {
	tb.Helper()
	var parsed []Topic
	for _, s := range topics {
		topic, err := ParseTopic(tenant, s)
		if err != nil {
			tb.Fatal(err)
		}
		parsed = append(parsed, topic)
	}
	f, err := l.Subscribe(parsed, lastID)
	if err != nil {
		tb.Fatal(err)
	}
	return f
}

// received drains a subscriber and returns the event versions, with 0 for a reset, and the last event ID.
func received(t *testing.T, f *Subscriber) (versions []proto.Version, lastID string) {
	t.Helper()
	for len(f.missed) > 0 || len(f.events) > 0 {
		e, err := f.Next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		versions, lastID = append(versions, e.Version), e.ID
	}
	return versions, lastID
}

func expect(t *testing.T, f *Subscriber, want ...proto.Version) (lastID string) {
	t.Helper()
	got, lastID := received(t, f)
	if !slices.Equal(got, want) {
		t.Errorf("received versions %v, want %v", got, want)
	}
	return lastID
}
