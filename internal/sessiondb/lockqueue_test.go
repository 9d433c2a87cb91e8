package sessiondb

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/proto"
)

// slowPublisher simulates cluster latency, including the batching delay of messages that no node is waiting for.
type slowPublisher struct{ record.Publisher }

func (s slowPublisher) Publish(items ...proto.Notification) {
	for _, item := range items {
		delay := 300 * time.Microsecond
		if freed, ok := item.(proto.LeaseFreed); ok && !freed.Awaited {
			delay = 20 * time.Millisecond
		}
		time.AfterFunc(delay, func() { s.Publisher.Publish(item) })
	}
}

// A request that arrives during the holder's final save must get the lease as soon as that save completes.
func TestLockerWakesWaiterArrivingDuringCommit(t *testing.T) {
	for _, sticky := range []bool{false, true} {
		t.Run(fmt.Sprint("sticky ", sticky), func(t *testing.T) {
			configure := func(o *Options) { o.Records.Publisher, o.Sticky = slowPublisher{o.Records.Publisher}, sticky }
			onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
				id := n.create(0, nil).ID()
				holder := n.acquire(0, id)
				n.store.Inject(fake.Put, fake.Delay(2*time.Millisecond))
				var saving sync.WaitGroup
				saving.Go(func() {
					if err := n.commit(holder, "x", "1"); err != nil {
						t.Error(err)
					}
				})
				time.Sleep(time.Millisecond)
				begun := time.Now()
				next := n.acquire(1, id)
				// Allow for the rest of the save, a write to release the lease (if sticky), a write to acquire it, and
				// message latency.
				if waited := time.Since(begun); waited > 7*time.Millisecond {
					t.Errorf("Acquire() waited %s, want at most 7ms", waited)
				}
				n.release(next)
				saving.Wait()
				time.Sleep(time.Second) // drain pending notifications
			})
		})
	}
}

// A client of node 0 sends back-to-back requests. A waiter on node 1 must not starve, even though its wakeup takes
// longer than the gap between those requests.
func TestLockerIsFairToClients(t *testing.T) {
	onVirtualTime(t, func(o *Options) {
		o.Records.Publisher = slowPublisher{o.Records.Publisher}
	}, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		stop := time.Now().Add(time.Second)
		var busy sync.WaitGroup
		busy.Go(func() {
			for time.Now().Before(stop) {
				l := n.acquire(0, id)
				time.Sleep(time.Millisecond)
				n.release(l)
				time.Sleep(100 * time.Microsecond)
			}
		})
		time.Sleep(100*time.Millisecond + 500*time.Microsecond) // in the middle of a request
		for range 5 {
			begun := time.Now()
			l := n.acquire(1, id)
			// 3 ms covers the running request, the messages, and one more request that starts before the message
			// arrives.
			if waited := time.Since(begun); waited > 3*time.Millisecond {
				t.Errorf("Acquire() waited %s, want at most 3ms", waited)
			}
			time.Sleep(time.Millisecond)
			n.release(l)
		}
		busy.Wait()
		time.Sleep(time.Second) // drain pending notifications
	})
}

// A partitioned node cannot tell its peers that it is waiting, but must still get its share of the lease.
func TestLockerServesPartitionedNode(t *testing.T) {
	for _, sticky := range []bool{false, true} {
		t.Run(fmt.Sprint("sticky ", sticky), func(t *testing.T) {
			var apart func() bool
			onVirtualTime(t, func(o *Options) {
				o.Sticky, o.Records.InSync = sticky, func(time.Time) bool { return !apart() }
			}, func(t *testing.T, n *nodes) {
				apart = n.apart.Load
				id := n.create(0, nil).ID()
				n.apart.Store(true)
				n.store.Inject(fake.Put, fake.Delay(200*time.Microsecond))
				var turns, refused [3]atomic.Int32
				var running sync.WaitGroup
				end := time.Now().Add(20 * time.Second)
				for client := range 9 {
					running.Go(func() {
						node := client % 3
						for time.Now().Before(end) {
							l, err := n.all[node].Acquire(t.Context(), id, locks.Options{})
							if err != nil {
								refused[node].Add(1)
								continue
							}
							time.Sleep(2 * time.Millisecond)
							if err := n.commit(l, fmt.Sprint("x", client), time.Now().String()); err != nil {
								t.Error(err)
							}
							turns[node].Add(1)
						}
					})
				}
				running.Wait()
				n.apart.Store(false)
				counts := []int32{turns[0].Load(), turns[1].Load(), turns[2].Load()}
				t.Logf("turns %v, refused %d %d %d", counts, refused[0].Load(), refused[1].Load(), refused[2].Load())
				if sum := counts[0] + counts[1] + counts[2]; counts[2] < sum/10 || refused[2].Load() > 0 {
					t.Errorf("of %d acquisitions the partitioned node got %d, want at least a tenth and no timeouts",
						sum, counts[2])
				}
			})
		})
	}
}

// Two nodes take turns modifying a session. Each change must cost only one write.
func TestCommitHandsOffLease(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		const changes = 100
		id := n.create(0, nil).ID()
		before := n.store.Succeeded(fake.Put)
		var clients sync.WaitGroup
		for node := range 2 {
			clients.Go(func() {
				for i := range changes {
					l := n.acquire(node, id)
					time.Sleep(time.Millisecond)
					if err := n.commit(l, fmt.Sprint("x", node), fmt.Sprint(i)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		clients.Wait()
		if writes := n.store.Succeeded(fake.Put) - before; writes > 2*changes+10 {
			t.Errorf("got %d writes for %d changes, want about one each", writes, 2*changes)
		}
	})
}

func TestStopWaitingFailsWaiters(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		if _, _, err := n.all[1].AcquireForClient(t.Context(), id, locks.Options{TTL: locks.MaxTTL}); err != nil {
			t.Fatal(err)
		}
		leaving := n.all[0]
		var waiting sync.WaitGroup
		begin := time.Now()
		for name, wait := range map[string]func() error{
			"for another node": func() error {
				_, err := leaving.Acquire(t.Context(), id, locks.Options{Wait: locks.MaxWait})
				return err
			},
			"in the local queue": func() error {
				time.Sleep(time.Second)
				_, _, err := leaving.AcquireForClient(t.Context(), id, locks.Options{Wait: locks.MaxWait})
				return err
			},
			"afterwards": func() error {
				time.Sleep(4 * time.Second)
				_, err := leaving.Update(t.Context(), id, LoadOptions{}, Request{}, func(s *Session) error {
					s.Set("x", Bytes(nil))
					return nil
				})
				return err
			},
		} {
			waiting.Go(func() {
				if err := wait(); !errors.Is(err, rules.ErrLocked) {
					t.Errorf("%s: %v, want ErrLocked", name, err)
				}
			})
		}
		time.Sleep(3 * time.Second)
		leaving.Locker().StopWaiting()
		waiting.Wait()
		if took := time.Since(begin); took != 4*time.Second {
			t.Errorf("the last waiter returned after %s, want 4s", took)
		}
		free := n.create(0, nil)
		if _, err := leaving.Acquire(t.Context(), free.ID(), locks.Options{}); err != nil {
			t.Errorf("Acquire() of a free lease = %v, want nil", err)
		}
	})
}
