package session

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
)

// slowNews delays messages as a cluster does. If no node waits for a message, it is sent later, together with others.
type slowNews struct{ record.Publisher }

func (s slowNews) Publish(items ...proto.Notification) {
	for _, item := range items {
		delay := 300 * time.Microsecond
		if freed, ok := item.(proto.LeaseFreed); ok && !freed.Awaited {
			delay = 20 * time.Millisecond
		}
		time.AfterFunc(delay, func() { s.Publisher.Publish(item) })
	}
}

// A request may ask for the lease while the holder does its last save. The request must get the lease when this save ends.
func TestLockerWakesWaiterArrivingDuringCommit(t *testing.T) {
	for _, sticky := range []bool{false, true} {
		t.Run(fmt.Sprint("sticky ", sticky), func(t *testing.T) {
			onVirtualTime(t, func(o *Options) { o.Records.Publisher, o.Sticky = slowNews{o.Records.Publisher}, sticky }, func(t *testing.T, n *nodes) {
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
				// The limit allows for the rest of the save, a write that releases the lease (in sticky mode), a write that
				// acquires the lease, and messages.
				if waited := time.Since(begun); waited > 7*time.Millisecond {
					t.Errorf("waited %s", waited)
				}
				n.release(next)
				saving.Wait()
				time.Sleep(time.Second) // for the last news
			})
		})
	}
}

// A client of node 0 sends each request right after the last one. A request that waits on node 1 must still get the lease soon,
// although the message that wakes it takes longer than the pause of the client.
func TestLockerIsFairToClients(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Records.Publisher = slowNews{o.Records.Publisher} }, func(t *testing.T, n *nodes) {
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
			// 3 ms are enough for the running request, the messages, and one more request that begins before the message arrives.
			if waited := time.Since(begun); waited > 3*time.Millisecond {
				t.Errorf("waited %s where a request takes 1ms", waited)
			}
			time.Sleep(time.Millisecond)
			n.release(l)
		}
		busy.Wait()
		time.Sleep(time.Second) // for the last news
	})
}

// A node is cut off from the news of the others, and cannot tell them that it waits. Its requests must get their turns all the same.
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
							l, err := n.all[node].Locker().Acquire(t.Context(), id, LeaseOptions{})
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
					t.Errorf("of %d turns, the node that is cut off got %d", sum, counts[2])
				}
			})
		})
	}
}

// Two nodes change a session in turn. Each change must cost only one write.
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
			t.Errorf("%d writes for %d changes", writes, 2*changes)
		}
	})
}

func TestStopWaitingFailsWaiters(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		if _, _, err := n.all[1].Locker().AcquireForClient(t.Context(), id, LeaseOptions{TTL: MaxLease}); err != nil {
			t.Fatal(err)
		}
		leaving := n.all[0]
		var waiting sync.WaitGroup
		begin := time.Now()
		for name, wait := range map[string]func() error{
			"for another node": func() error {
				_, err := leaving.Locker().Acquire(t.Context(), id, LeaseOptions{Wait: MaxLeaseWait})
				return err
			},
			"for the turn": func() error {
				time.Sleep(time.Second)
				_, _, err := leaving.Locker().AcquireForClient(t.Context(), id, LeaseOptions{Wait: MaxLeaseWait})
				return err
			},
			"afterwards": func() error {
				time.Sleep(4 * time.Second)
				_, err := leaving.Update(t.Context(), id, LoadOptions{}, CommitOptions{}, func(s *Session) error {
					s.Set("x", Bytes(nil))
					return nil
				})
				return err
			},
		} {
			waiting.Go(func() {
				if err := wait(); !errors.Is(err, ErrLocked) {
					t.Errorf("%s: %v, want ErrLocked", name, err)
				}
			})
		}
		time.Sleep(3 * time.Second)
		leaving.Locker().StopWaiting()
		waiting.Wait()
		if took := time.Since(begin); took != 4*time.Second {
			t.Errorf("the last has given up after %s", took)
		}
		free := n.create(0, nil)
		if _, err := leaving.Locker().Acquire(t.Context(), free.ID(), LeaseOptions{}); err != nil {
			t.Errorf("a lease that is free: %v", err)
		}
	})
}
