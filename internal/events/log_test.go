package events

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/proto"
)

// Two nodes take turns changing a session. A third receives the events shuffled and duplicated.
func TestLogOrdersAndDeduplicatesEvents(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		f := c.subscribe(2, "")
		var want []proto.Version
		previous := proto.Version(0)
		for i := range 20 {
			previous = c.publish(i%2, "s", previous)
			want = append(want, previous)
		}
		all := append(slices.Clone(c.sent), c.sent...)
		// Deliver each sender's first event first. Starting with a later one would look like loss and reset the
		// subscriber.
		c.deliverTo(c.sent[0], 2)
		c.deliverTo(c.sent[1], 2)
		rand.New(rand.NewPCG(1, 1)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, s := range all {
			c.deliverTo(s, 2)
		}
		expect(t, f, want...)
	})
}

func TestSubscriberResumesOnAnotherNode(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		first := c.publish(0, "s", 0)
		second := c.publish(1, "other", 0)
		c.deliver()
		f := c.subscribe(0, "")
		third := c.publish(1, "s", first)
		c.deliver()
		id := expect(t, f, third)
		f.Close()

		fourth := c.publish(0, "s", third)
		late := c.sent // reaches node 2 after the subscriber has connected there
		c.sent = nil
		fifth := c.publish(2, "other", second)
		f = c.subscribe(2, id)
		expect(t, f, fifth)
		for _, s := range late {
			c.deliverTo(s, 1, 2)
		}
		id = expect(t, f, fourth)
		f.Close()

		c.deliver()
		expect(t, c.subscribe(1, id))
	})
}

// The second node receives an event that the subscriber has already seen on the first.
func TestSubscriberSkipsSeenEvents(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		previous := c.publish(0, "s", 0)
		c.deliver()
		f := c.subscribe(0, "")
		seen := c.publish(0, "s", previous)
		id := expect(t, f, seen)
		f.Close()
		f = c.subscribe(1, id)
		c.deliver()
		expect(t, f)
		next := c.publish(1, "s", seen)
		expect(t, f, next)
	})
}

// A client resumes on a node that has not yet received all the events it has seen.
func TestSubscriberAheadOfNode(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		for _, item := range c.logs[0].Cursors() {
			c.logs[2].Join(item.(proto.EventCursor))
		}
		first := c.publish(1, "s", 0)
		f := c.subscribe(1, "")
		second := c.publish(1, "s", first)
		id := expect(t, f, second)
		f.Close()
		f = c.subscribe(2, id)
		third := c.publish(1, "s", second)
		c.deliver()
		expect(t, f, third)
	})
}

// A late joiner learns from the cursors how many events it missed, and resets clients that have not seen them.
func TestJoinLearnsPeerPositions(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		f := c.subscribe(0, "")
		first := c.publish(0, "s", 0)
		id := expect(t, f, first)
		second := c.publish(0, "s", first)
		c.sent = nil // the other node had not joined yet
		for _, item := range c.logs[0].Cursors() {
			c.logs[2].Join(item.(proto.EventCursor))
		}
		fresh := c.subscribe(2, "")
		expect(t, c.subscribe(2, id), 0)
		third := c.publish(0, "s", second)
		c.deliver()
		time.Sleep(maxWait) // the event waits for its predecessor, which may still arrive
		synctest.Wait()
		expect(t, fresh, third)
	})
}

func TestLogResetsOnLostEvent(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		previous := c.publish(0, "s", 0)
		c.deliver()
		f := c.subscribe(1, "")
		previous = c.publish(0, "s", previous)
		c.sent = nil // the event is lost
		last := c.publish(0, "s", previous)
		c.deliver()
		expect(t, f)
		time.Sleep(maxWait)
		synctest.Wait()
		id := expect(t, f, 0, last)
		f.Close()
		expect(t, c.subscribe(1, id))
		expect(t, c.subscribe(1, "nonsense"), 0)
		expect(t, c.subscribe(1, position{77: 1}.String()), 0) // an unknown incarnation
	})
}

func TestSubscribeResetsOldID(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		f := c.subscribe(0, "", "session:a")
		previous := c.publish(0, "a", 0)
		id := expect(t, f, previous)
		f.Close()
		for range retained - 1 {
			c.publish(0, "b", 0)
		}
		expect(t, c.subscribe(0, id, "session:a"))
		for range 2 * retained {
			c.publish(0, "b", 0)
		}
		expect(t, c.subscribe(0, id, "session:a"), 0)
	})
}

func TestLogDropsSlowSubscriber(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		slow, quick := c.subscribe(0, "", "tenant"), c.subscribe(0, "", "session:x")
		for range maxAhead + 1 {
			c.publish(0, "s", 0)
		}
		var err error
		published := 0
		for ; err == nil; published++ {
			_, err = slow.Next(t.Context())
		}
		if !errors.Is(err, ErrSlow) || published != maxAhead+1 {
			t.Errorf("Next() = %v after %d events, want ErrSlow after %d", err, published-1, maxAhead)
		}
		expect(t, quick)
		c.logs[0].Close()
		if _, err := quick.Next(t.Context()); !errors.Is(err, ErrClosed) {
			t.Error(err)
		}
	})
}

func TestLogIgnoresEventsAfterDestroy(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		f := c.subscribe(0, "", "tenant")
		version := c.publish(0, "s", 0)
		key := proto.NewKey("default", proto.KindSession, "s")
		for range 2 {
			c.logs[0].Publish(proto.Event{Key: key, Cause: proto.Destroyed, Previous: version}, func(proto.Event) {})
		}
		c.publish(0, "s", version)
		expect(t, f, version, 0)
	})
}

// The feed's consumer delivers a change to its own subscribers and then dies. Its successor publishes the change again.
func TestLogDeduplicatesFeedReplay(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		c.publish(0, "s", 0)
		c.publish(1, "other", 0)
		c.deliver()
		change := func(id string) proto.Event {
			return proto.Event{
				Key: proto.NewKey("default", proto.KindPage, id), Cause: proto.Changed, Version: c.clock.Next(0),
				User: "ann",
			}
		}
		f, first, second := c.subscribe(0, ""), change("cart"), change("list")
		c.logs[0].Publish(first, func(proto.Event) {}) // never reaches the other nodes
		id := expect(t, f, first.Version)
		f.Close()

		early := c.subscribe(2, id)
		for _, e := range []proto.Event{first, second} {
			c.logs[1].Publish(e, func(e proto.Event) { c.sent = append(c.sent, sent{1, e}) })
		}
		c.deliver()
		expect(t, early, second.Version)
		id = expect(t, c.subscribe(2, id), second.Version)
		expect(t, c.subscribe(1, id))
	})
}

func TestTopics(t *testing.T) {
	for _, s := range []string{"", "session:", "session", "tenant:x", "url:x", "user:"} {
		if _, err := ParseTopic("default", s); !errors.Is(err, ErrTopic) ||
			!strings.Contains(err.Error(), "session:ID") {
			t.Errorf("ParseTopic(%q) = %v, want ErrTopic with a usage hint", s, err)
		}
	}
	e := proto.Event{Key: proto.NewKey("default", proto.KindDocument, "d:1"), User: "ann"}
	for s, want := range map[string]bool{
		"document:d:1": true, "session:d:1": false, "user:ann": true, "user:bob": false, "tenant": true,
	} {
		if topic, err := ParseTopic("default", s); err != nil || topic.covers(e) != want {
			t.Errorf("topic %s: covers() = %v, %v, want %v", s, topic.covers(e), err, want)
		}
		if topic, _ := ParseTopic("other", s); topic.covers(e) {
			t.Errorf("%s of another tenant covers it", s)
		}
	}
}

func TestTopicMatchesURLs(t *testing.T) {
	for name, c := range map[string]struct {
		topic   string
		changed string
		want    bool
	}{
		"the same":            {"url:/a/b", "/a/b", true},
		"another":             {"url:/a/b", "/a/bc", false},
		"below":               {"url:/a/*", "/a/b", true},
		"beside":              {"url:/a/*", "/b/a", false},
		"all below changed":   {"url:/a/b/c", "/a/*", true},
		"what is above it":    {"url:/a", "/a/*", false},
		"both with all below": {"url:/a/*", "/a/b/*", true},
	} {
		topic, err := ParseTopic("default", c.topic)
		e := proto.Event{Key: proto.NewKey("default", proto.KindPage, "x"), URLs: []string{"/other", c.changed}}
		if err != nil || topic.covers(e) != c.want {
			t.Errorf("%s: covers() = %v, %v, want %v", name, topic.covers(e), err, c.want)
		}
	}
}

// Browsers, Go and CouchDB clients escape different characters. A topic must match every encoding of a URL.
func TestTopicNormalizesURLEscaping(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		for _, followed := range []string{"/shop/ann:it's", "/shop/ann%3Ait%27s", "/shop/ann%3ai*"} {
			topic, err := ParseTopic("default", "url:"+followed)
			if err != nil {
				t.Fatal(err)
			}
			f, err := c.logs[0].Subscribe([]Topic{topic}, "")
			if err != nil {
				t.Fatal(err)
			}
			for i, changed := range []string{"/shop/ann:it's", "/shop/ann%3Ait%27s", "/shop/ann%2Fit%27s"} {
				c.logs[0].Publish(proto.Event{
					Key: proto.NewKey("default", proto.KindPage, followed+changed), Cause: proto.Changed, Version: 1,
					URLs: []string{changed},
				}, func(proto.Event) {})
				if received := len(f.events) == 1; received != (i < 2) {
					t.Errorf("topic %s matches %s = %t, want %t", followed, changed, received, i < 2)
				}
				if len(f.events) > 0 {
					<-f.events
				}
			}
			f.Close()
		}
	})
}

func FuzzPosition(f *testing.F) {
	f.Add(position{1: 5, 1 << 63: 700}.String())
	f.Fuzz(func(t *testing.T, id string) {
		p, ok := parsePosition(id)
		if !ok {
			return
		}
		if again, ok := parsePosition(p.String()); !ok || len(again) != len(p) {
			t.Errorf("%q became %v, then %v", id, p, again)
		}
	})
}

// A document is deleted and recreated under the same ID, and the events arrive in reverse order.
func TestLogOrdersRecreatedDocumentEvents(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		c.publish(0, "first contact", 0)
		c.publish(1, "first contact too", 0)
		c.deliver()
		subscriber := c.subscribe(2, "", "document:a")
		var want []proto.Version
		last := proto.Version(0)
		for round, cause := range []proto.Cause{
			proto.Created, proto.Destroyed, proto.Created, proto.Expired, proto.Created,
		} {
			event := proto.Event{
				Key: proto.NewKey("default", proto.KindDocument, "a"), Cause: cause, Version: c.clock.Next(last),
				Previous: last,
			}
			node := round % 2
			c.logs[node].Publish(event, func(e proto.Event) { c.sent = append(c.sent, sent{node, e}) })
			last = event.Version
			want = append(want, last)
		}
		slices.Reverse(c.sent)
		c.deliver()
		if got, _ := received(t, subscriber); !slices.Equal(got, want) {
			t.Errorf("received versions %v, want %v", got, want)
		}
	})
}

// exchange sends every node's cursors to every node.
func (c *cluster) exchange() {
	for _, from := range c.logs {
		for _, to := range c.logs {
			for _, item := range from.Cursors() {
				to.Join(item.(proto.EventCursor))
			}
		}
	}
}

// restart replaces a node with a new incarnation, which receives a peer's cursors before publishing anything.
func (c *cluster) restart(node int) {
	c.logs[node].Close()
	c.incarnations[node].Incarnation += 100
	c.logs[node] = New(c.incarnations[node], time.Now)
	for _, item := range c.logs[(node+1)%3].Cursors() {
		c.logs[node].Join(item.(proto.EventCursor))
	}
}

// All nodes are replaced while a client is disconnected. None knows which events it missed, so it must be reset.
func TestSubscriberResetAfterFullRestart(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		f := c.subscribe(0, "")
		first := c.publish(0, "s", 0)
		id := expect(t, f, first)
		f.Close()
		c.publish(0, "s", first)
		c.deliver()
		for node := range c.logs {
			c.logs[node].Close()
			c.incarnations[node].Incarnation += 100
			c.logs[node] = New(c.incarnations[node], time.Now)
		}
		c.exchange()
		f = c.subscribe(0, id, "session:s")
		time.Sleep(maxWait)
		synctest.Wait()
		id = expect(t, f, 0)
		f.Close()
		f = c.subscribe(1, id, "session:s")
		time.Sleep(maxWait)
		synctest.Wait()
		expect(t, f)
	})
}

func TestIDsDoNotGrowWithEachRestart(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		for round := range 60 {
			c.restart(round % 3)
			for node := range c.logs {
				c.publish(node, fmt.Sprint(round, node), 0)
			}
			c.deliver()
			c.exchange()
			time.Sleep(2 * evictAfter)
			c.exchange()
		}
		for node, l := range c.logs {
			if len(l.reached) > 2*len(c.logs) {
				t.Errorf("node %d names %d senders in its IDs, want at most %d", node, len(l.reached), 2*len(c.logs))
			}
		}
	})
}

// A node's first event after hours of silence must not cause a reset.
func TestLogKeepsQuietSender(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		first := c.publish(2, "s", 0)
		c.deliver()
		f := c.subscribe(0, "", "session:s")
		for range 3 {
			time.Sleep(evictAfter / 2)
			c.exchange()
		}
		c.restart(1)
		c.publish(1, "other", 0)
		second := c.publish(2, "s", first)
		c.deliver()
		time.Sleep(maxWait)
		synctest.Wait()
		expect(t, f, second)
	})
}

// Each session is changed half a second after its creation. However many sessions there are, the change must not be
// held, because the creation has already been released.
func TestLogDoesNotStallWithManyRecords(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		for i := range 2 * maxRecent {
			c.publish(0, fmt.Sprint("old", i), 0)
		}
		const rate = 1000 // per second
		var made []proto.Version
		for i := range 20 * rate {
			made = append(made, c.publish(0, fmt.Sprint("s", i), 0))
			if i >= rate/2 {
				c.publish(0, fmt.Sprint("s", i-rate/2), made[i-rate/2])
			}
			if c.logs[0].overdue != nil {
				t.Fatalf("an event waits after %d sessions", i)
			}
			time.Sleep(time.Second / rate)
		}
	})
}

// A subscriber's backlog is capped at maxAhead events to bound its memory. Beyond that, it is reset.
func TestSubscriberResetOnLargeBacklog(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		f := c.subscribe(0, "", "tenant")
		id := expect(t, f, c.publish(0, "s", 0))
		f.Close()
		var missed []proto.Version
		for range maxAhead {
			missed = append(missed, c.publish(0, "s", 0))
		}
		expect(t, c.subscribe(0, id, "tenant"), missed...)
		c.publish(0, "s", 0)
		last := c.publish(0, "s", 0)
		back := c.subscribe(0, id, "tenant")
		id = expect(t, back, 0)
		expect(t, c.subscribe(0, id, "tenant"))
		expect(t, back, c.publish(0, "s", last))
	})
}

// A node's first events arrive in reverse order.
func TestReceiveReorderedFirstEvents(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		c.exchange()
		f := c.subscribe(2, "")
		var want []proto.Version
		for i := range 4 {
			want = append(want, c.publish(1, fmt.Sprint(i), 0))
		}
		slices.Reverse(c.sent)
		c.deliver()
		expect(t, f, want...)
	})
}

// A third node's cursor refers to an event that has not arrived yet.
func TestJoinCursorBeforeEvents(t *testing.T) {
	for name, known := range map[string]bool{
		"known sender": true, "unknown sender": false,
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, c *cluster) {
				if known {
					c.exchange()
				}
				f := c.subscribe(2, "")
				want := c.publish(1, "s", 0)
				c.deliverTo(c.sent[0], 0)
				c.exchange()
				c.deliver()
				expect(t, f, want)
				expect(t, f, c.publish(2, "other", 0))
			})
		})
	}
}

// A new node may have subscribers before all peers know of it and send it their events. The cursors reveal the loss.
func TestJoinResetsOnUnsentEvents(t *testing.T) {
	for name, published := range map[string]int{"the first ones": 0, "later ones": 1} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, c *cluster) {
				c.exchange()
				f := c.subscribe(2, "")
				for i := range published {
					c.publish(1, fmt.Sprint("heard", i), 0)
				}
				c.deliver()
				received(t, f)
				for i := range 3 {
					c.publish(1, fmt.Sprint(i), 0)
				}
				c.sent = nil
				c.exchange()
				time.Sleep(maxWait)
				synctest.Wait()
				expect(t, f, 0)
				next := c.publish(1, "next", 0)
				c.deliver()
				expect(t, f, next)
			})
		})
	}
}

func BenchmarkPublishTo1000Subscribers(b *testing.B) {
	l := New(proto.Sender{Node: "n1", Incarnation: 1}, time.Now)
	defer l.Close()
	topic, err := ParseTopic("default", "tenant")
	if err != nil {
		b.Fatal(err)
	}
	for range 1000 {
		f, err := l.Subscribe([]Topic{topic}, "")
		if err != nil {
			b.Fatal(err)
		}
		go func() {
			for err == nil {
				_, err = f.Next(b.Context())
			}
		}()
	}
	version := proto.Version(0)
	b.ReportAllocs()
	for b.Loop() {
		version++
		l.Publish(proto.Event{
			Key: proto.NewKey("default", proto.KindSession, "s"), Cause: proto.Changed, Version: version,
		}, func(proto.Event) {})
	}
}
