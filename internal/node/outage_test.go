package node_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/users"
	"klatch/internal/telemetry/health"
	"klatch/internal/tenant"
	"klatch/internal/testkit/netsim"
)

// cachedKind is one record of a kind that nodes serve from memory.
type cachedKind struct {
	name   string
	read   func(*process) error // returns nil if the node serves the record
	remove func(*process) error
}

var errRemoved = errors.New("removed")

// cacheEachKind creates one record of each kind and caches it on every running node.
func (r *rig) cacheEachKind() []cachedKind {
	r.t.Helper()
	ctx, first := context.Background(), r.nodes[0].running()
	login, err := first.sessions.Create(ctx, sessiondb.Draft{User: "alice"})
	id := r.nodes[0].create("v")
	load := func(id string) func(*process) error {
		return func(e *process) error {
			return second(e.sessions.Load(ctx, id, sessiondb.LoadOptions{Passive: true}))
		}
	}
	_, _, put := first.documents.Put(ctx, "doc", document.Draft{}, document.Condition{})
	if err := errors.Join(err, put, first.registers.set(ctx, "key", "v"),
		second(first.tenants.Put(ctx, tenant.Condition{}, tenant.Draft{Name: "shop"}))); err != nil {
		r.t.Fatal(err)
	}
	kinds := []cachedKind{
		{"session", load(id), func(e *process) error { return second(e.sessions.Delete(ctx, id)) }},
		{"user", load(login.ID()), func(e *process) error {
			return second(users.Of(e.sessions.Scope).LogoutUser(ctx, "alice"))
		}},
		{"document", func(e *process) error {
			return second(e.documents.Get(ctx, "doc", document.ReadOptions{}))
		}, func(e *process) error {
			_, _, err := e.documents.Delete(ctx, "doc", document.Condition{})
			return err
		}},
		{"register", func(e *process) error {
			if v, err := e.registers.get(ctx, "key", record.Local); len(v.Body) > 0 || err != nil {
				return err
			}
			return errRemoved
		}, func(e *process) error { return e.registers.set(ctx, "key", "") }},
		{"cached response", func(e *process) error {
			if _, err := e.purges.Latest(ctx, "t"); err != nil || e.purges.Alive("t", 0, "tag") {
				return err
			}
			return errRemoved
		}, func(e *process) error { return second(e.purges.Purge(ctx, "t", "tag")) }},
		{"tenant", func(e *process) error {
			return second(e.tenants.Get(ctx, "shop"))
		}, func(e *process) error { return second(e.tenants.Remove(ctx, "shop", tenant.Condition{})) }},
	}
	time.Sleep(time.Second)
	for _, n := range r.nodes {
		if n.running() != nil {
			n.wantServed(kinds, true)
		}
	}
	return kinds
}

func second[T any](_ T, err error) error { return err }

// forEachKind runs do concurrently for all kinds.
func forEachKind(kinds []cachedKind, do func(cachedKind)) {
	var running sync.WaitGroup
	for _, kind := range kinds {
		running.Go(func() { do(kind) })
	}
	running.Wait()
}

func (c *machine) wantServed(kinds []cachedKind, want bool) {
	forEachKind(kinds, func(kind cachedKind) {
		if err := kind.read(c.running()); (err == nil) != want {
			c.rig.t.Errorf("reading the %s on %s: got error %v, want served = %v", kind.name, c.name, err, want)
		}
	})
}

// removeAll removes the records and waits out the staleness bound.
func (c *machine) removeAll(kinds []cachedKind) {
	bound := time.Now().Add(cluster.MaxLag)
	c.remove(kinds)
	time.Sleep(time.Until(bound))
}

func (c *machine) remove(kinds []cachedKind) {
	forEachKind(kinds, func(kind cachedKind) {
		if err := kind.remove(c.running()); err != nil {
			c.rig.t.Errorf("removing the %s on %s: %v", kind.name, c.name, err)
		}
	})
}

func (c *machine) wantIsolated(want bool) {
	c.rig.t.Helper()
	e := c.running()
	e.CheckCluster()
	if e.problems.Has(health.Isolated) != want {
		c.rig.t.Errorf("problems of %s: got %v, want isolated = %v", c.name, e.problems.Now(), want)
	}
}

// outageRig has three running nodes with warm caches, and a fourth node that has not started.
type outageRig struct {
	*rig
	n1, n2, n3, n4 *machine
	kinds          []cachedKind
	hang           bool
}

// disconnect makes the store unavailable to the nodes.
func (r *outageRig) disconnect(nodes ...*machine) {
	for _, n := range nodes {
		n.faults.disconnect(r.hang)
	}
}

// isolate partitions n3 from the other nodes and from the store.
func (r *outageRig) isolate() {
	r.network.Partition(addrs(r.n1, r.n2, r.n4), addrs(r.n3))
	r.disconnect(r.n3)
}

// inOutageRigs runs test twice, with a store that refuses connections and with one that hangs, each at a different
// phase of the periodic checks. If embedded is set, the first three nodes are the store's voters.
func inOutageRigs(t *testing.T, name string, embedded, available bool, test func(*outageRig)) {
	for hang, offset := range map[bool]time.Duration{false: 300 * time.Millisecond, true: 950 * time.Millisecond} {
		t.Run(fmt.Sprintf("%s/embedded=%v/hang=%v", name, embedded, hang), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := makeRig(t, 4, netsim.Options{Seed: anySeed})
				r.configure = func(c *config.Config) { c.Near.PreferAvailability = available }
				if embedded {
					r.voters = []string{"n1", "n2", "n3"}
				}
				nodes := r.nodes
				r.nodes = nodes[:3]
				r.start()
				r.nodes = nodes
				kinds := r.cacheEachKind()
				time.Sleep(offset)
				test(&outageRig{r, nodes[0], nodes[1], nodes[2], nodes[3], kinds, hang})
			})
		})
	}
}

func TestOutageFailsClosedWhileAnotherNodeCanWrite(t *testing.T) {
	t.Parallel()
	for name, happens := range map[string]func(r *outageRig){
		"partition":           func(r *outageRig) { r.isolate(); r.n1.removeAll(r.kinds) },
		"only the store link": func(r *outageRig) { r.disconnect(r.n3); r.n1.removeAll(r.kinds) },
		"writer joins after the partition": func(r *outageRig) {
			r.disconnect(r.n3)
			r.network.Cut(r.n4.addr, r.n3.addr)
			r.network.Cut(r.n3.addr, r.n4.addr)
			r.n4.start()
			time.Sleep(100 * time.Millisecond)
			r.n4.removeAll(r.kinds)
		},
		"writer restarts": func(r *outageRig) {
			r.isolate()
			r.n1.removeAll(r.kinds)
			time.Sleep(time.Second) // for a read of the store by n2 that is over MaxLag after the last one of n3
			r.n1.crash()
			r.disconnect(r.n1, r.n2)
			r.n1.start()
			r.network.Heal()
			time.Sleep(cluster.MaxLag)
		},
		"writer dies, then the store fails and the partition heals": func(r *outageRig) {
			r.isolate()
			r.n1.removeAll(r.kinds)
			time.Sleep(time.Second) // for a read of the store by n2 that is over MaxLag after the last one of n3
			r.n1.crash()
			r.disconnect(r.n2)
			r.network.Heal()
		},
		"writer comes and goes during the partition": func(r *outageRig) {
			r.isolate()
			r.n4.start()
			time.Sleep(100 * time.Millisecond)
			r.n4.removeAll(r.kinds)
			r.n4.leave()
			time.Sleep(time.Second)
			r.disconnect(r.n1, r.n2)
			r.network.Heal()
		},
	} {
		for _, embedded := range []bool{false, true} {
			inOutageRigs(t, name, embedded, false, func(r *outageRig) {
				happens(r)
				for range 4 {
					r.n3.wantServed(r.kinds, false)
					r.n3.wantIsolated(true)
					time.Sleep(5 * time.Second)
				}
			})
		}
	}
}

// After a partition of at most MaxLag, the other nodes may confirm the outage, so n3 need not report that it is
// isolated. The staleness bound holds either way.
func TestOutageAfterAShortPartitionKeepsTheStalenessBound(t *testing.T) {
	t.Parallel()
	for _, partition := range []time.Duration{time.Second, cluster.MaxLag} {
		for _, embedded := range []bool{false, true} {
			inOutageRigs(t, partition.String(), embedded, false, func(r *outageRig) {
				r.isolate()
				began := time.Now()
				r.n1.remove(r.kinds)
				time.Sleep(time.Until(began.Add(partition)))
				r.n1.crash()
				r.disconnect(r.n1, r.n2)
				r.network.Heal()
				time.Sleep(time.Until(began.Add(cluster.MaxLag)))
				r.n3.wantServed(r.kinds, false)
				r.n1.start()
				for range 4 {
					time.Sleep(cluster.MaxLag)
					r.n3.wantServed(r.kinds, false)
				}
			})
		}
	}
}

// A program without gossip logs a user out and exits, after the last read of the store by n3. Only the store has a
// trace of it. If the others lose the store soon enough to confirm the outage, that is the last exception to the
// staleness bound in docs/reference/guarantees.md. They cannot always warn n3, since they may miss the program too.
func TestOutageHidesAWriterWithoutGossipOnlyIfItIsConfirmed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		othersFailAfter        time.Duration
		staleOnN3, staleOnPeer bool
	}{
		{0, true, true},
		{2 * time.Second, true, false},
		{cluster.MaxLag + time.Second, false, false},
	} {
		inOutageRigs(t, c.othersFailAfter.String(), false, false, func(r *outageRig) {
			session := r.kinds[:1]
			r.n4.noGossip = true
			r.disconnect(r.n3)
			r.n4.start()
			r.n4.remove(session)
			r.n4.leave()
			time.Sleep(c.othersFailAfter)
			r.disconnect(r.n1, r.n2)
			time.Sleep(10 * time.Second)
			r.n3.wantServed(session, c.staleOnN3)
			r.n1.wantServed(session, c.staleOnPeer)

			r.n3.faults.set(0, 0, false)
			time.Sleep(2 * cluster.MaxLag)
			r.n3.wantServed(session, false)
		})
	}
}

// Nodes that lose the store at almost the same time confirm the outage to each other. If one of them was partitioned
// during the last writes, only its staleness barrier says so.
func TestOutageServesNothingFromBeforeABarrier(t *testing.T) {
	t.Parallel()
	inOutageRigs(t, "all nodes confirm", false, false, func(r *outageRig) {
		r.disconnect(r.nodes...)
		time.Sleep(cluster.MaxLag)
		r.n3.wantServed(r.kinds, true)
		n3 := r.n3.running()
		n3.records.RaiseBarrier()
		n3.purges.RaiseBarrier()
		n3.tenants.RaiseBarrier()
		r.n3.wantServed(r.kinds, false)
	})
}

// wantServing checks that n3 serves from memory continuously, and still does a minute later.
func (r *outageRig) wantServing(happens func()) {
	var acting sync.WaitGroup
	defer acting.Wait()
	acting.Go(happens)
	for began := time.Now(); time.Since(began) < 20*time.Second && !r.t.Failed(); time.Sleep(50 * time.Millisecond) {
		r.n3.wantServed(r.kinds[:len(r.kinds)-1], true) // reading a tenant waits for the store
		r.n3.wantIsolated(false)
	}
	time.Sleep(time.Minute)
	r.n3.wantServed(r.kinds, true)
}

func TestOutageServesFromMemoryWhileNoNodeCanWrite(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		embedded bool
		happens  func(r *outageRig)
	}{
		"all nodes stay": {false, func(*outageRig) {}},
		"a node leaves":  {false, func(r *outageRig) { r.n1.leave() }},
		"a node joins":   {false, func(r *outageRig) { time.Sleep(5 * time.Second); r.n4.start() }},
		"a node restarts gracefully": {false, func(r *outageRig) {
			time.Sleep(5 * time.Second)
			r.n1.leave()
			r.n1.start()
		}},
		"one of three voters dies": {true, func(r *outageRig) { r.n1.crash() }},
	} {
		inOutageRigs(t, name, c.embedded, false, func(r *outageRig) {
			r.disconnect(r.nodes...)
			r.wantServing(func() { c.happens(r) })
		})
	}
}

func TestOutageResumesServingWhenAllNodesConfirmAgain(t *testing.T) {
	t.Parallel()
	inOutageRigs(t, "partition", false, false, func(r *outageRig) {
		r.disconnect(r.nodes...)
		r.isolate()
		time.Sleep(cluster.MaxLag)
		r.n3.wantIsolated(true)
		r.n3.wantServed(r.kinds[:1], false)
		r.network.Heal()
		r.await(30*time.Second, "n3 uses its cache", r.n3.trusts)
		r.n3.wantServed(r.kinds, true)
		r.n3.wantIsolated(false)
	})
}

func TestOutagePrefersAvailabilityIfConfigured(t *testing.T) {
	t.Parallel()
	inOutageRigs(t, "a node dies and returns", false, true, func(r *outageRig) {
		r.disconnect(r.nodes...)
		r.wantServing(func() {
			r.await(cluster.MaxLag, "n3 has detected the outage", r.n3.running().records.Down)
			r.n1.crash()
			time.Sleep(5 * time.Second)
			r.n1.start()
		})
	})
}

func TestTenantRemovalArrivesThroughTheStoreDuringAPartition(t *testing.T) {
	t.Parallel()
	inOutageRigs(t, "gossip only", false, false, func(r *outageRig) {
		r.network.Partition(addrs(r.n1, r.n2), addrs(r.n3))
		r.n1.removeAll(r.kinds)
		if site := r.n3.running().tenants.Named("shop"); site != nil {
			r.t.Errorf("n3 routes requests to %s, want no such tenant", site.Name)
		}
		r.n3.wantServed(r.kinds, false)
	})
}

func TestOutageOfZeroServesNothingBeyondMaxAge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := makeRig(t, 1, netsim.Options{Seed: anySeed})
		r.configure = func(c *config.Config) { c.Near.MaxAge, c.Near.StaleIfError = 20*time.Second, 0 }
		n := r.nodes[0]
		r.start()
		time.Sleep(time.Second)
		kinds := r.cacheEachKind()
		kinds = kinds[:len(kinds)-1] // tenants have no maximum age
		n.faults.disconnect(false)
		time.Sleep(10 * time.Second)
		n.wantServed(kinds, true)
		time.Sleep(20 * time.Second)
		n.wantServed(kinds, false)
	})
}

func TestOutageIsSharedOnlyIfEveryNodeFails(t *testing.T) {
	t.Parallel()
	for name, happens := range map[string]func(r *outageRig){
		"one node":     func(r *outageRig) { r.disconnect(r.n3) },
		"two of three": func(r *outageRig) { r.disconnect(r.n2, r.n3) },
		"partition":    (*outageRig).isolate,
		"all":          func(r *outageRig) { r.disconnect(r.nodes...) },
	} {
		inOutageRigs(t, name, false, true, func(r *outageRig) {
			happens(r)
			for began := time.Now(); time.Since(began) < 30*time.Second; time.Sleep(50 * time.Millisecond) {
				after := time.Since(began)
				may := name == "all" && after >= 2*time.Second
				must := may && after >= 7*time.Second
				if got := r.n3.running().InSharedOutage(); got && !may || !got && must {
					r.t.Fatalf("InSharedOutage() after %v = %v, want %v", after, got, !got)
				}
			}
		})
	}
}
