package shardtest

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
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
