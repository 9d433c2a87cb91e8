package rollback

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// flaky is one node's store connection.
type flaky struct {
	*fake.Store
	failovers atomic.Uint64
	random    *rand.Rand

	lost, failedOver atomic.Int64 // event counts
}

func (f *flaky) Lineage() store.Lineage { return store.Lineage{Failovers: f.failovers.Load()} }

// drop is a fault that loses either the request or the response.
func (f *flaky) drop(op *fake.Op) error {
	if f.random.IntN(2) == 0 {
		_ = op.Apply()
	}
	return store.ErrAmbiguous
}

// TestMonitorNotifiesAllNodes runs random histories of write outages, failovers seen by one node, and rollbacks of one
// node's marker.
func TestMonitorNotifiesAllNodes(t *testing.T) {
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			random, shared := rand.New(rand.NewPCG(seed, 0)), memory.New(memory.Options{})
			ctx, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			defer running.Wait()
			defer stop()
			var nodes []*flaky
			var monitors []*Monitor
			join := func() {
				n := &flaky{Store: fake.NewStore(shared), random: rand.New(rand.NewPCG(seed, 1))}
				m := New(Options{Store: n, Tenant: "t", Incarnation: random.Uint64(), Now: time.Now,
					Heartbeat: func(time.Time) {},
					Paused:    func() bool { return false }, Handle: func(e Event) {
						if e.Lost.IsZero() {
							n.failedOver.Add(1)
						} else if !e.Past {
							n.lost.Add(1)
						}
					}})
				nodes, monitors = append(nodes, n), append(monitors, m)
				running.Go(func() { m.Run(ctx) })
				time.Sleep(time.Duration(1 + random.IntN(1e9)))
			}
			for step := range 12 {
				if step < 2 || random.IntN(4) == 0 {
					join()
				}
				var wantLost, wantFailedOver int64
				switch i := random.IntN(len(nodes)); random.IntN(4) {
				case 0:
					nodes[i].Inject(fake.Put, nodes[i].drop)
					time.Sleep(time.Minute)
					nodes[i].Inject(fake.Put, nil)
				case 1:
					nodes[i].failovers.Add(1)
					wantFailedOver = 1
				case 2:
					old, _ := shared.Get(ctx, monitors[i].markerKey)
					time.Sleep(interval)
					synctest.Wait()
					_, _ = shared.Put(ctx, monitors[i].markerKey, old.Value, store.PutOptions{TTL: markerTTL})
					wantLost = 1
				case 3:
					monitors[i].Report()
					wantLost = 1
				}
				time.Sleep(2 * interval)
				synctest.Wait()
				for i, n := range nodes {
					if lost, failedOver := n.lost.Swap(0), n.failedOver.Swap(0); lost != wantLost ||
						failedOver != wantFailedOver {
						t.Fatalf("seed %d, step %d, node %d: %d losses and %d failovers, want %d and %d",
							seed, step, i, lost, failedOver, wantLost, wantFailedOver)
					}
				}
			}
		})
	}
}

func TestMarkerIsTheOnlyProbeOfAHealthyStore(t *testing.T) {
	// The fault begins at each phase of the heartbeat.
	for offset := time.Duration(0); offset < interval; offset += 50 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			conn := fake.NewStore(memory.New(memory.Options{}))
			problems := health.New(zap.NewNop())
			observed := monitor.New(monitor.Options{Store: conn, Probe: proto.NodeKey("t", "#p"), Problems: problems})
			defer observed.Close()
			m := New(Options{
				Store: conn, Tenant: "t", Now: time.Now, Paused: observed.Refuses, Heartbeat: observed.Heartbeat,
				Handle: func(e Event) { t.Errorf("got the event %v, want none", e) },
			})
			time.Sleep(time.Second / 3)
			go m.Run(t.Context())
			time.Sleep(offset)
			synctest.Wait()

			const beats = 20
			before := conn.Calls(fake.Put)
			time.Sleep(beats * interval)
			synctest.Wait()
			if got := conn.Calls(fake.Put) - before; got != beats {
				t.Errorf("got %d writes, want only the %d markers", got, beats)
			}

			conn.Inject(fake.Put, func(op *fake.Op) error {
				<-op.Context.Done()
				return store.ErrAmbiguous
			})
			time.Sleep(3*time.Second - offset) // one check and one probe timeout after the last marker
			synctest.Wait()
			if !problems.Has(health.StoreReadOnly) {
				t.Errorf("offset %v: problems = %v, want store-read-only", offset, problems.Now())
			}
		})
	}
}

const servers = 3

// sharded is a connection to a store in which the last character of a key selects the server.
type sharded struct{ *fake.Store }

func serverOf(key proto.Key) int { return int(key.ID[len(key.ID)-1]) % servers }

func (sharded) Writable(proto.Key) error  { return nil }
func (sharded) Diagnose() store.Diagnosis { return store.Diagnosis{} }

func (sharded) Spread(key proto.Key) (keys []proto.Key) {
	for i := range servers {
		keys = append(keys, proto.Key{Tenant: key.Tenant, Kind: key.Kind, ID: key.ID + strconv.Itoa(i)})
	}
	return keys
}

// healthyPeer is a peer for which the store works.
type healthyPeer struct{}

func (healthyPeer) Names() []string { return []string{"peer"} }

func (healthyPeer) Report(context.Context, string) (monitor.Report, error) {
	return monitor.Report{Ready: true, Median: time.Millisecond, Worst: time.Millisecond}, nil
}

// idleNode is a node without clients on a sharded store.
type idleNode struct {
	sharded
	markers  []proto.Key
	problems *health.Problems
	losses   atomic.Int64
}

// onIdleNode runs a test with the last marker on each server in turn.
func onIdleNode(t *testing.T, test func(*testing.T, *idleNode)) {
	for turn := range time.Duration(servers) {
		synctest.Test(t, func(t *testing.T) {
			n := &idleNode{sharded: sharded{fake.NewStore(memory.New(memory.Options{}))}}
			n.problems = health.New(zap.NewNop())
			observed := monitor.New(monitor.Options{Store: n, Probe: proto.NodeKey("t", "#p"), Problems: n.problems})
			defer observed.Close()
			m := New(Options{
				Store: n, Tenant: "t", Now: time.Now, Paused: observed.Refuses, Heartbeat: observed.Heartbeat,
				Handle: func(Event) { n.losses.Add(1) },
			})
			n.markers = n.Spread(m.markerKey)
			go m.Run(t.Context())
			go observed.Compare(t.Context(), healthyPeer{})
			time.Sleep((servers+turn)*interval + time.Millisecond)
			test(t, n)
		})
	}
}

func TestMarkerIsTheOnlyProbeOfHealthyShards(t *testing.T) {
	onIdleNode(t, func(t *testing.T, n *idleNode) {
		const rounds = 10
		var writes [servers]atomic.Int64
		n.Inject(fake.Put, func(op *fake.Op) error {
			writes[serverOf(op.Key)].Add(1)
			return op.Apply()
		})
		time.Sleep(rounds * servers * interval)
		for server := range servers {
			if got := writes[server].Load(); got != rounds {
				t.Errorf("server %d got %d writes, want only %d markers", server, got, rounds)
			}
		}
	})
}

func TestIdleNodeThatCannotReachOneShardIsDegraded(t *testing.T) {
	for server := range servers {
		onIdleNode(t, func(t *testing.T, n *idleNode) {
			n.Inject(fake.Get|fake.Put, func(op *fake.Op) error {
				if serverOf(op.Key) == server {
					return errors.Join(store.ErrUnavailable, store.ErrPartial)
				}
				time.Sleep(time.Millisecond)
				return op.Apply()
			})
			time.Sleep(servers*interval + 3*time.Second) // until the server's turn, and then the probes
			if got := n.problems.Now(); len(got) != 1 || !n.problems.Has(health.StoreDegraded) {
				t.Errorf("without server %d: problems = %v, want only store-degraded", server, got)
			}
			n.Inject(fake.Get|fake.Put, nil)
			time.Sleep(10 * time.Second)
			if got := n.problems.Now(); len(got) > 0 || n.losses.Load() > 0 {
				t.Errorf("after the recovery: problems = %v and %d losses, want none", got, n.losses.Load())
			}
		})
	}
}

func TestRollbackOfAllShardsIsOneEvent(t *testing.T) {
	onIdleNode(t, func(t *testing.T, n *idleNode) {
		for age := time.Duration(1); age <= 2*servers; age++ {
			backup, _ := n.GetMany(t.Context(), n.markers)
			time.Sleep(age * interval)
			for i, key := range n.markers {
				_, _ = n.Put(t.Context(), key, backup[i].Value, store.PutOptions{TTL: markerTTL})
			}
			time.Sleep(2 * servers * interval)
			if got := n.losses.Swap(0); got != 1 {
				t.Errorf("a rollback by %d markers caused %d events, want 1", age, got)
			}
		}
	})
}

func TestRollbackOfOneShardIsFoundWhileAnotherIsDown(t *testing.T) {
	onIdleNode(t, func(t *testing.T, n *idleNode) {
		key := n.markers[0]
		n.Inject(fake.Put, func(op *fake.Op) error {
			if serverOf(op.Key) == serverOf(n.markers[1]) {
				return errors.Join(store.ErrUnavailable, store.ErrPartial)
			}
			return op.Apply()
		})
		time.Sleep(servers * interval)
		backup, _ := n.Get(t.Context(), key)
		time.Sleep(servers * interval)
		_, _ = n.Put(t.Context(), key, backup.Value, store.PutOptions{TTL: markerTTL})
		time.Sleep(servers * interval)
		if got := n.losses.Load(); got != 1 {
			t.Errorf("got %d events, want 1", got)
		}
	})
}
