package node_test

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
	"klatch/store"
)

// inWarmRig runs a test with two nodes that have cached one record of each kind.
func inWarmRig(t *testing.T, test func(r *rig, kinds []cachedKind)) {
	synctest.Test(t, func(t *testing.T) {
		r := makeRig(t, 2, netsim.Options{Seed: anySeed})
		r.start()
		test(r, r.cacheEachKind())
	})
}

// records returns the store's contents, excluding node records.
func (r *rig) records() map[proto.Key]string {
	all := map[proto.Key]string{}
	noError(r.t, r.store.Snapshot(r.t.Context(), func(key proto.Key, value []byte, _ time.Time) error {
		if key.Kind != proto.KindNode {
			all[key] = string(value)
		}
		return nil
	}))
	return all
}

// rollBack replaces the store's contents and has each node handle the rollback as if its monitor had detected it.
func (r *rig) rollBack(to map[proto.Key]string) {
	for key := range r.records() {
		noError(r.t, r.store.Delete(r.t.Context(), key, store.Any))
	}
	for key, value := range to {
		noError(r.t, second(r.store.Put(r.t.Context(), key, []byte(value), store.PutOptions{TTL: time.Hour})))
	}
	for _, c := range r.nodes {
		e := c.running()
		count := e.HandleRollback()
		warns := e.problems.Has(health.StoreRolledBack)
		if count != 1 || !warns {
			r.t.Errorf("%s: got %d rollbacks and warning = %v, want 1 and true", c.name, count, warns)
		}
	}
	synctest.Wait()
}

// exceptResponses omits the cached response, which a node may drop at any time.
func exceptResponses(kinds []cachedKind) []cachedKind {
	return slices.DeleteFunc(slices.Clone(kinds), func(k cachedKind) bool { return k.name == "cached response" })
}

func TestRollbackUndoesCachedWritesOfEveryKind(t *testing.T) {
	t.Parallel()
	inWarmRig(t, func(r *rig, kinds []cachedKind) {
		r.rollBack(nil)
		for _, n := range r.nodes {
			n.wantServed(kinds, false)
		}
	})
}

func TestRollbackUndoesCachedDeletesExceptLogouts(t *testing.T) {
	t.Parallel()
	inWarmRig(t, func(r *rig, kinds []cachedKind) {
		before := r.records()
		r.nodes[0].removeAll(kinds)
		for _, n := range r.nodes {
			n.wantServed(kinds, false)
		}
		r.rollBack(before)
		for _, n := range r.nodes {
			for _, kind := range exceptResponses(kinds) {
				n.wantServed([]cachedKind{kind}, kind.name != "session" && kind.name != "user")
			}
		}
	})
}

func TestRollbackRevokesLocksWithoutRepeatingTheirTokens(t *testing.T) {
	t.Parallel()
	inWarmRig(t, func(r *rig, _ []cachedKind) {
		ctx, id := r.t.Context(), r.nodes[0].create("old")
		holder, next := r.nodes[0].running().sessions, r.nodes[1].running().sessions
		before := r.records()
		lost, s, err := holder.AcquireForClient(ctx, id, locks.Options{})
		noError(r.t, err)
		time.Sleep(time.Second)
		r.rollBack(before)
		s.Set("late", sessiondb.Bytes([]byte("1")))
		if err := holder.Commit(ctx, s, sessiondb.Request{Lease: lost}); !errors.Is(err, rules.ErrLockLost) {
			r.t.Errorf("Commit() under the lost lock = %v, want ErrLockLost", err)
		}
		if token, _, err := next.AcquireForClient(ctx, id, locks.Options{Wait: -1}); err != nil ||
			token <= lost {
			r.t.Errorf("AcquireForClient() = %d, %v, want a token above %d", token, err, lost)
		}
	})
}

// Random forged notifications of every type, about every stored record, must not hide a record, resurrect a deleted one
// or modify the store.
func TestGossipOnlyInvalidates(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		inWarmRig(t, func(r *rig, kinds []cachedKind) {
			victim := r.nodes[1]
			l := liar{
				Rand: rand.New(rand.NewPCG(seed, 0)),
				keys: slices.SortedFunc(maps.Keys(r.records()), func(a, b proto.Key) int {
					return strings.Compare(a.Wire(), b.Wire())
				}),
				names:        []string{"default", "shop", "alice", "n1", "n2", forged},
				incarnations: []uint64{r.nodes[0].running().incarnation, victim.running().incarnation},
			}
			for _, exists := range []bool{true, false} {
				want := r.records()
				for range 200 {
					for range 10 {
						victim.running().Receive(proto.Sender{Node: forged, Incarnation: 666}, l.item())
					}
					time.Sleep(10 * time.Millisecond)
					victim.wantServed(exceptResponses(kinds), exists)
				}
				if got := r.records(); !maps.Equal(got, want) {
					r.t.Errorf("seed %d: store = %q, want %q", seed, got, want)
				}
				if exists {
					r.nodes[0].removeAll(kinds)
				}
			}
		})
	}
}

// A sticky lock lets a node serve the latest state without the store.
func TestOutageFailsClosedDespiteLeases(t *testing.T) {
	inOutageRigs(t, "partition", false, false, func(r *outageRig) {
		configure := r.configure
		r.configure = func(c *config.Config) { configure(c); c.Session.Sticky = true }
		r.n4.start()
		time.Sleep(5 * time.Second)
		ctx, e, id := r.t.Context(), r.n4.running(), r.n4.create("v")
		read := func() error {
			lease, err := e.sessions.Acquire(ctx, id, locks.Options{})
			if err != nil {
				return err
			}
			return lease.Release(ctx)
		}
		r.await(time.Second, "a read without the store", func() bool {
			before := r.n4.faults.readsOf(id)
			noError(r.t, read())
			return r.n4.faults.readsOf(id) == before
		})
		r.network.Partition(addrs(r.n1, r.n2, r.n3), addrs(r.n4))
		r.disconnect(r.n4)
		time.Sleep(cluster.MaxLag)
		if err := read(); !errors.Is(err, store.ErrUnavailable) {
			r.t.Errorf("reading on the isolated node = %v, want ErrUnavailable", err)
		}
	})
}

func TestOutageKeepsResolvingTenants(t *testing.T) {
	t.Parallel()
	inOutageRigs(t, "partition", false, false, func(r *outageRig) {
		r.isolate()
		time.Sleep(2 * cluster.MaxLag)
		r.n3.wantIsolated(true)
		if r.n3.running().tenants.Named("shop") == nil {
			r.t.Error("Named(shop) = nil, want the tenant from memory")
		}
	})
}
