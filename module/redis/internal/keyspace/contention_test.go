package keyspace

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// mesh connects the nodes for RPCs. Their names are their indexes.
type mesh struct {
	muxes [3]cluster.Mux
	lost  string // the method whose requests fail
}

func (p *mesh) Members() (all []cluster.Member) {
	for i := range p.muxes {
		meta := proto.NodeMeta{State: proto.Ready, Endpoint: "127.0.0.1:6379"}
		all = append(all, cluster.Member{Name: strconv.Itoa(i), Alive: true, Meta: meta})
	}
	return all
}

func (p *mesh) Invoke(ctx context.Context, member string, m cluster.MethodSpec, request []byte) ([]byte, error) {
	i, err := strconv.Atoi(member)
	if err != nil || m.Name == p.lost {
		return nil, cluster.ErrUnreachable
	}
	return p.muxes[i].Serve(ctx, m.Name, request)
}

// connect joins the nodes in a mesh, and gives the store a latency.
func (n *nodes) connect(lost string) {
	peers := &mesh{lost: lost}
	for i, m := range n.all {
		m.opts.Peers = peers
		m.Register(&peers.muxes[i])
	}
	n.store.Inject(fake.Get, fake.Delay(time.Millisecond))
	n.store.Inject(writeMethods|fake.Delete, fake.Delay(4*time.Millisecond))
}

// increment adds one to each key.
func increment(u *Txn, keys ...string) error {
	u.Writing(true)
	for _, key := range keys {
		old, err := u.Get(0, []byte(key))
		if err != nil {
			return err
		}
		count := 0
		if old != nil {
			count, _ = strconv.Atoi(string(old.Members[0]))
		}
		if err := u.Set(0, []byte(key), text(strconv.Itoa(count+1))); err != nil {
			return err
		}
	}
	u.Isolate()
	return nil
}

// contend has each client run work several times, on the nodes in turn. It returns the longest call.
func (n *nodes) contend(clients, times int, work func(u *Txn, client int) error) (longest time.Duration) {
	var running sync.WaitGroup
	var mu sync.Mutex
	for client := range clients {
		running.Go(func() {
			for range times {
				began := time.Now()
				if err := n.all[client%3].Do(n.t.Context(), func(u *Txn) error { return work(u, client) }); err != nil {
					n.t.Errorf("client %d: Do() = %v, want nil", client, err)
				}
				mu.Lock()
				longest = max(longest, time.Since(began))
				mu.Unlock()
			}
		})
	}
	running.Wait()
	return longest
}

func TestMoreClientsRaiseThroughput(t *testing.T) {
	for name, keys := range map[string]func(client int) []string{
		"one key":  func(int) []string { return []string{"a"} },
		"two keys": func(int) []string { return []string{"a", "b"} },
		"own key":  func(c int) []string { return []string{fmt.Sprint("own", c), "a"} },
		"ring":     func(c int) []string { return []string{fmt.Sprint(c % 5), fmt.Sprint((c + 1) % 5)} },
	} {
		onVirtualTime(t, func(t *testing.T, n *nodes) {
			const clients, times = 48, 50
			n.connect("")
			work := func(u *Txn, client int) error { return increment(u, keys(client)...) }
			began := time.Now()
			longest := n.contend(clients, times, work)
			together := time.Since(began) / (clients * times)
			counts := map[string]int{}
			for client := range clients {
				for _, key := range keys(client) {
					counts[key] += times
				}
			}
			for key, count := range counts {
				n.expect(key, strconv.Itoa(count))
			}
			time.Sleep(contendedFor)
			if alone := n.contend(1, 1, work); together > alone/3 || longest > 50*alone {
				t.Errorf("%s: a write every %v and a wait of %v, want at most a third and 50 times one client's %v",
					name, together, longest, alone)
			}
		})
	}
}

func TestWritesSucceedWithoutPermits(t *testing.T) {
	for _, lost := range []string{contendedMethod.Name, beginPermitMethod.Name, endPermitMethod.Name} {
		onVirtualTime(t, func(t *testing.T, n *nodes) {
			n.connect(lost)
			n.contend(12, 10, func(u *Txn, _ int) error { return increment(u, "a", "b") })
			n.expect("a", "120")
		})
	}
}

func TestSlowWritesDoNotTimeOutTogether(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.connect("")
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		var running sync.WaitGroup
		for range 60 {
			running.Go(func() {
				_ = n.all[0].Do(ctx, func(u *Txn) error {
					time.Sleep(200 * time.Millisecond)
					return increment(u, "a")
				})
			})
		}
		running.Wait()
		n.expect("a", "60")
	})
}

func TestSlowWriteKeepsItsPermit(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.connect("")
		var running sync.WaitGroup
		var done atomic.Bool
		running.Go(func() {
			for !done.Load() {
				n.contend(1, 1, func(u *Txn, _ int) error { return increment(u, "a") })
				time.Sleep(70 * time.Millisecond)
			}
		})
		err := n.all[1].Do(t.Context(), func(u *Txn) error {
			defer time.Sleep(maxPermit * 3 / 2)
			return increment(u, "a")
		})
		done.Store(true)
		running.Wait()
		if err != nil {
			t.Errorf("Do() = %v, want nil", err)
		}
	})
}

func TestBatchRetainsFewLargeRecords(t *testing.T) {
	for _, blind := range []bool{false, true} {
		onVirtualTime(t, func(t *testing.T, n *nodes) {
			const clients, size = 20, maxBatchBytes / 4
			for _, m := range n.all {
				m.opts.MaxBytes = int(m.records.MaxBytes) / 2
			}
			for client := range clients {
				n.set(1, fmt.Sprint(client), text(strings.Repeat("x", size)))
			}
			n.connect("")
			var running sync.WaitGroup
			for client := range clients {
				running.Go(func() {
					n.contend(1, 1, func(u *Txn, _ int) (err error) {
						if blind {
							err = u.Put(0, fmt.Append(nil, client), text("x"))
						} else {
							_, err = u.Get(0, fmt.Append(nil, client))
						}
						retained := 0
						for _, v := range u.order {
							if v.base != nil {
								retained++
							}
						}
						if got := max(retained, len(u.snapshot)); got > 8 {
							t.Errorf("blind %t: a batch retains %d records, want at most 8", blind, got)
						}
						return errors.Join(err, increment(u, "a"))
					})
				})
			}
			running.Wait()
			n.expect("a", fmt.Sprint(clients))
		})
	}
}

// smallTransactions is a store with a low limit on the size of a transaction.
type smallTransactions struct{ store.Store }

func (s smallTransactions) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	if len(changes) > 5 {
		return nil, store.ErrTooLarge
	}
	return s.Store.Transact(ctx, changes)
}

func TestBatchShrinksToFitTheStore(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		inner := n.store.Store
		n.store.Store = smallTransactions{inner}
		defer func() { n.store.Store = inner }()
		n.connect("")
		n.contend(60, 3, func(u *Txn, client int) error { return increment(u, "a", fmt.Sprint(client)) })
		n.expect("a", "180")
	})
}

func TestFailedWorkLeavesNoTraceInItsBatch(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.connect("")
		n.expect("a", "none")
		var running sync.WaitGroup
		var effects atomic.Int32
		for client := range 10 {
			running.Go(func() {
				var result, want error
				if client%2 == 1 { // including the leader of the batch
					want = errors.New("failed")
				}
				err := n.all[0].Do(t.Context(), func(u *Txn) error {
					defer func() { result = want }() // the first run precedes the queue
					u.AfterCommit(0, func() { effects.Add(1) })
					return errors.Join(increment(u, "a"), u.Put(0, fmt.Append(nil, client), text("x")), result)
				})
				if !errors.Is(err, want) {
					t.Errorf("client %d: Do() = %v, want %v", client, err, want)
				}
				n.expect(fmt.Sprint(client), []string{"x", "none"}[client%2])
			})
			synctest.Wait()
		}
		running.Wait()
		n.expect("a", "5")
		if got, writes := effects.Load(), n.store.Calls(writeMethods); got != 5 || writes != 2 {
			t.Errorf("got %d effects of %d commits, want 5 of 2", got, writes)
		}
	})
}

func TestTimeFollowsTheValuesRead(t *testing.T) {
	for _, readFirst := range []bool{false, true} {
		onVirtualTime(t, func(t *testing.T, n *nodes) {
			var seen, written time.Time
			err := n.all[0].Do(t.Context(), func(u *Txn) (err error) {
				seen = u.Time()
				if readFirst {
					_, err = u.Get(0, []byte("a"))
				}
				if written.IsZero() {
					time.Sleep(time.Microsecond)
					written = time.Now()
					n.set(1, "a", text("1"))
				}
				return errors.Join(err, increment(u, "a"))
			})
			n.expect("a", "2")
			if err != nil || seen.Before(written) {
				t.Errorf("Do() = %v at %v, want nil at %v or later", err, seen, written)
			}
		})
	}
}

func TestFlushCoversConcurrentWrites(t *testing.T) {
	for _, lost := range []string{"", flushingMethod.Name} {
		for offset := range 10 {
			onVirtualTime(t, func(t *testing.T, n *nodes) {
				n.connect(lost)
				n.set(0, "a", text("1000"))
				var running sync.WaitGroup
				running.Go(func() { n.contend(3, 10, func(u *Txn, _ int) error { return increment(u, "a") }) })
				time.Sleep(time.Duration(offset) * time.Millisecond)
				err := n.all[offset%3].Flush(t.Context(), 0)
				running.Wait()
				v, _ := n.all[0].Get(t.Context(), 0, []byte("a"))
				if err != nil || v == nil || len(v.Members[0]) > 2 {
					t.Errorf("Flush() = %v and left %+v, want a counter that has started over", err, v)
				}
			})
		}
	}
}

func TestFlushCoversWriteInFlightFromFastClock(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.connect("")
		n.store.Inject(fake.Transact, fake.Delay(time.Second))
		n.all[0].records.Clock.Observe(proto.VersionAt(time.Now().Add(time.Second / 2)))
		var running sync.WaitGroup
		running.Go(func() { n.contend(1, 1, func(u *Txn, _ int) error { return increment(u, "a", "b") }) })
		time.Sleep(10 * time.Millisecond)
		if err := n.all[1].Flush(t.Context(), 0); err != nil {
			t.Error(err)
		}
		running.Wait()
		n.expect("a", "none")
	})
}

func TestWriteCompletesAbandonedFlush(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.set(0, "a", text("1000"))
		mark := func(u *Txn) error { return u.changeHeader(0, func(h *header) { h.flushing = true }) }
		if err := n.all[1].Do(t.Context(), mark); err != nil {
			t.Fatal(err)
		}
		n.contend(6, 1, func(u *Txn, _ int) error { return increment(u, "a") })
		n.expect("a", "6")
	})
}

func TestSweepYieldsToLargeWrite(t *testing.T) {
	for flusher := range 2 {
		onVirtualTime(t, func(t *testing.T, n *nodes) {
			n.connect("")
			setAll := func(u *Txn, _ int) (err error) {
				for i := range 500 {
					err = errors.Join(err, u.Put(0, fmt.Append(nil, i), text("x")))
				}
				return err
			}
			fresh := n.contend(1, 1, setAll)
			if err := n.all[flusher].Flush(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
			if got := n.contend(1, 1, setAll); got > 10*fresh {
				t.Errorf("the write took %v during the sweep, want at most 10 times the %v before", got, fresh)
			}
			time.Sleep(time.Minute)
			n.expect("499", "x")
		})
	}
}
