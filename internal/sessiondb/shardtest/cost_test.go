package shardtest

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/listeners"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// cost is what an operation takes.
type cost struct {
	roundTrips int // one after the other, until the response
	writes     int // durable by default; includes those after the response
	reads      int // includes those after the response
}

const (
	roundTrip = 5 * time.Millisecond
	// aftermath is how long the work in the background counts as part of an operation.
	aftermath = 20 * time.Second
)

// discounted takes the writes that are never durable out of a count.
type discounted struct {
	*fake.Shards
	writes *atomic.Int64
}

func (d discounted) Discard(ctx context.Context, key proto.Key, cas store.CAS) error {
	d.writes.Add(-1)
	return d.Shards.Discard(ctx, key, cas)
}

// measure returns the cost of the operation that prepare returns.
func measure(t *testing.T, prepare func(node) (operation func())) cost {
	var reads, writes atomic.Int64
	shards := &fake.Shards{Refuse: func(method fake.Method, _ proto.Key) error {
		if method == fake.Get {
			reads.Add(1)
		} else {
			writes.Add(1)
		}
		time.Sleep(roundTrip)
		return nil
	}}
	n := startNode(t, discounted{shards, &writes}, sessiondb.Options{})
	n.create(sessiondb.Draft{}) // reads the tenant's epoch
	operation := prepare(n)
	time.Sleep(aftermath)
	reads.Store(0)
	writes.Store(0)

	began := time.Now()
	operation()
	took := time.Since(began)
	time.Sleep(aftermath)
	return cost{int(took / roundTrip), int(writes.Load()), int(reads.Load())}
}

func TestCostOfOperations(t *testing.T) {
	for _, test := range []struct {
		name    string
		want    cost
		prepare func(node) (operation func())
	}{
		{"Create", cost{1, 1, 0}, func(n node) func() {
			return func() { n.create(sessiondb.Draft{}) }
		}},
		{"Save", cost{1, 1, 0}, func(n node) func() {
			s := n.create(sessiondb.Draft{})
			return func() { n.save(s) }
		}},
		{"Login", cost{4, 8, 2}, func(n node) func() {
			s := n.create(sessiondb.Draft{})
			return func() { n.login(s, "ann") }
		}},
		{"LoginOfCachedUser", cost{3, 8, 2}, func(n node) func() {
			n.create(sessiondb.Draft{User: "ann"})
			s := n.create(sessiondb.Draft{})
			return func() { n.login(s, "ann") }
		}},
		{"SaveAfterLogin", cost{1, 1, 0}, func(n node) func() {
			s := n.create(sessiondb.Draft{})
			n.login(s, "ann")
			return func() { n.save(s) }
		}},
		{"SaveAfterLoginOnAnotherNode", cost{2, 1, 1}, func(n node) func() {
			id := startNode(n.t, n.base, sessiondb.Options{}).create(sessiondb.Draft{User: "ann"}).ID()
			s, err := n.Load(n.t.Context(), id, sessiondb.LoadOptions{Passive: true})
			n.succeed(s, err)
			return func() { n.save(s) }
		}},
		{"UncachedLoadAfterLogin", cost{1, 0, 2}, func(n node) func() {
			s := n.create(sessiondb.Draft{User: "ann"})
			return func() { n.succeed(n.Load(n.t.Context(), s.ID(), latest)) }
		}},
		{"Logout", cost{1, 2, 0}, func(n node) func() {
			s := n.create(sessiondb.Draft{User: "ann"})
			return func() { n.succeed(n.Delete(n.t.Context(), s.ID())) }
		}},
		{"Expiry", cost{0, 1, 1}, func(n node) func() {
			n.create(sessiondb.Draft{Idle: aftermath + time.Second})
			return func() {}
		}},
		{"CreateWithListener", cost{1, 2, 0}, func(n node) func() {
			n.deliver(0) // reads the queue
			return func() { n.createListened(sessiondb.Draft{}) }
		}},
		{"SaveWithListener", cost{1, 1, 0}, func(n node) func() {
			s := n.createListened(sessiondb.Draft{})
			return func() { n.save(s) }
		}},
		{"LoginWithListener", cost{5, 9, 2}, func(n node) func() {
			s := n.createListened(sessiondb.Draft{})
			return func() { n.login(s, "ann") }
		}},
		{"LogoutWithListener", cost{1, 3, 0}, func(n node) func() {
			s := n.createListened(sessiondb.Draft{User: "ann"})
			return func() { n.succeed(n.Delete(n.t.Context(), s.ID())) }
		}},
		{"ExpiryWithListener", cost{0, 1, 1}, func(n node) func() {
			n.createListened(sessiondb.Draft{Idle: aftermath + time.Second})
			return func() {}
		}},
		{"EmptyPoll", cost{1, 0, 16}, delivering(0)},
		{"DeliverOne", cost{4 + 2, 1 + 2, 16 + 2}, delivering(1)}, // for the poll + for each session
		{"DeliverTwenty", cost{4 + 2*20, 1 + 2*20, 16 + 2*20}, delivering(20)},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if got := measure(t, test.prepare); got != test.want {
					t.Errorf("cost = %+v, want %+v", got, test.want)
				}
			})
		})
	}
}

// delivering prepares the delivery of count expired sessions.
func delivering(count int) func(node) func() {
	return func(n node) func() {
		for range count {
			n.createListened(sessiondb.Draft{Idle: time.Second})
		}
		return func() { n.deliver(count) }
	}
}

func (n node) createListened(draft sessiondb.Draft) *sessiondb.Session {
	s, err := n.Start(draft)
	n.succeed(s, err)
	n.succeed(nil, s.SetListener("shop"))
	n.save(s)
	return s
}

// deliver polls once, and acknowledges the claims one after the other.
func (n node) deliver(want int) {
	claims, _, err := listeners.Of(n.Scope).Claim(n.t.Context(), "shop", listeners.ClaimOptions{})
	if err != nil || len(claims) != want {
		n.t.Fatalf("Claim() = %d sessions, %v, want %d", len(claims), err, want)
	}
	for _, c := range claims {
		n.succeed(nil, listeners.Of(n.Scope).Acknowledge(n.t.Context(), "shop", c.Receipt))
	}
}
