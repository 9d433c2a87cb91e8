package events

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"klatch/proto"
)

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

// Writers publish in any order after their commits, and each node receives the events in another order. No time passes,
// so nothing may depend on a timeout.
func TestLogOrdersEventsOfRacingWriters(t *testing.T) {
	for seed := range uint64(300) {
		onVirtualTime(t, func(t *testing.T, c *cluster) {
			random := rand.New(rand.NewPCG(seed, 0))
			c.exchange()
			var changes []proto.Event
			want := map[*Subscriber][]proto.Version{}
			for _, id := range []string{"a", "b", "c"} {
				history := c.commit(id, 1+random.IntN(8))
				changes = append(changes, history...)
				for node := range c.logs {
					want[c.subscribe(node, "", "session:"+id)] = versions(history)
				}
			}
			roaming := c.subscribe(0, "")
			c.race(random, changes)
			for f, want := range want {
				expect(t, f, want...)
			}
			c.expectResumes(roaming, versions(changes))
			if t.Failed() {
				t.Fatalf("with seed %d", seed)
			}
		})
	}
}

// expectResumes checks that a client that leaves f after any event gets exactly the rest of all from any node.
func (c *cluster) expectResumes(f *Subscriber, all []proto.Version) {
	rest := slices.Sorted(slices.Values(all))
	for len(f.events) > 0 {
		e := <-f.events
		rest = slices.DeleteFunc(rest, func(v proto.Version) bool { return v == e.Version })
		for node := range c.logs {
			got, _ := received(c.t, c.subscribe(node, e.ID))
			if slices.Sort(got); !slices.Equal(got, rest) {
				c.t.Errorf("node %d resumes with versions %v, want %v", node, got, rest)
			}
		}
	}
}

// Predecessors are missing, as after writes with an unknown outcome, or circular, as from a faulty peer.
func TestLogHoldsNoEventLongerThanMaxWait(t *testing.T) {
	for seed := range uint64(300) {
		onVirtualTime(t, func(t *testing.T, c *cluster) {
			random := rand.New(rand.NewPCG(seed, 0))
			c.exchange()
			for round := range 5 {
				history := c.commit(fmt.Sprint(round), 8)
				history[random.IntN(8)].Previous = history[random.IntN(8)].Version
				c.race(random, slices.DeleteFunc(history, func(proto.Event) bool { return random.IntN(4) == 0 }))
				time.Sleep(maxWait / 10)
			}
			time.Sleep(maxWait)
			synctest.Wait()
			for node, l := range c.logs {
				if l.overdue != nil || len(l.holders) > 0 {
					t.Fatalf("seed %d: node %d still holds events", seed, node)
				}
			}
		})
	}
}

func TestLogBoundsBacklogBehindMissingChange(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		local, remote := c.subscribe(0, "", "session:s"), c.subscribe(1, "", "session:s")
		second := c.commit("s", 2)[1]
		c.announce(0, second)
		for range maxHeld {
			c.publish(0, "other", 0)
		}
		c.deliver()
		expect(t, local, second.Version)
		expect(t, remote, second.Version)
	})
}

// race publishes events in random order on some of the nodes, and delivers them to each node in random order.
func (c *cluster) race(random *rand.Rand, events []proto.Event) {
	writers := 1 + random.IntN(len(c.logs))
	for _, i := range random.Perm(len(events)) {
		c.announce(random.IntN(writers), events[i])
		c.deliverTo(c.sent[random.IntN(len(c.sent))], random.IntN(len(c.logs)))
	}
	for node := range c.logs {
		for _, i := range random.Perm(len(c.sent)) {
			c.deliverTo(c.sent[i], node)
		}
	}
	c.sent = nil
}

// commit returns the events of a new session's first changes, without publishing them.
func (c *cluster) commit(id string, changes int) (history []proto.Event) {
	var e proto.Event
	for range changes {
		e = c.change(id, e.Version)
		history = append(history, e)
	}
	return history
}

func versions(events []proto.Event) (all []proto.Version) {
	for _, e := range events {
		all = append(all, e.Version)
	}
	return all
}

func TestLogResetsOnceForManyGaps(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, c *cluster) {
		c.exchange()
		subscriber := c.subscribe(1, "")
		var last proto.Version
		for range 10 {
			c.publish(0, "lost", 0)
			c.sent = nil
			last = c.publish(0, "s", 0)
			c.deliver()
			time.Sleep(maxWait / 20)
		}
		time.Sleep(5 * maxWait)
		expect(t, subscriber, 0, last)
	})
}
