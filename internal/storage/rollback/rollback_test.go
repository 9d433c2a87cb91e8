package rollback

import (
	"context"
	"math/rand/v2"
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
