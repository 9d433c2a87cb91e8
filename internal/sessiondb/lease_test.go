package sessiondb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/proto"
)

func (n *nodes) acquire(node int, id string) *Locked {
	n.t.Helper()
	l, err := n.all[node].Acquire(n.t.Context(), id, locks.Options{})
	if err != nil {
		n.t.Fatal(err)
	}
	n.authenticate(l.Session)
	return l
}

func (n *nodes) release(l *Locked) {
	n.t.Helper()
	if err := l.Release(n.t.Context()); err != nil {
		n.t.Error(err)
	}
}

// commit saves the session of a lease and releases the lease.
func (n *nodes) commit(l *Locked, name, value string) error {
	l.Session.Set(name, Bytes([]byte(value)))
	return n.all[l.Session.Lease().Writer-1].Commit(n.t.Context(), l.Session, Request{Release: true})
}

func (n *nodes) value(id, name string) string {
	n.t.Helper()
	s, err := n.all[0].Load(n.t.Context(), id, LoadOptions{Level: record.Latest, Passive: true})
	if err != nil {
		n.t.Fatal(err)
	}
	v, _ := s.Get(name)
	return string(v.Data)
}

// handOver is the maximum time allowed for a lease handoff. Messages are instantaneous in these tests.
const handOver = time.Millisecond

// Concurrent requests increment a counter under exclusive locking. No update may be lost.
func TestLeaseSerializesIncrements(t *testing.T) {
	const increments = 200
	for _, sticky := range []bool{false, true} {
		t.Run(fmt.Sprint("sticky ", sticky), func(t *testing.T) {
			onVirtualTime(t, func(o *Options) { o.Sticky = sticky }, func(t *testing.T, n *nodes) {
				id := n.create(0, map[string]string{"n": "0"}).ID()
				before := n.store.Succeeded(fake.Put)
				var writers sync.WaitGroup
				for i := range increments {
					writers.Go(func() {
						l := n.acquire(i%3, id)
						v, _ := l.Session.Get("n")
						count, _ := strconv.Atoi(string(v.Data))
						time.Sleep(time.Millisecond) // simulate work
						if err := n.commit(l, "n", strconv.Itoa(count+1)); err != nil {
							t.Error(err)
						}
					})
				}
				writers.Wait()
				if got := n.value(id, "n"); got != strconv.Itoa(increments) {
					t.Errorf("counter = %s, want %d", got, increments)
				}
				if writes := n.store.Succeeded(fake.Put) - before; writes > 2*increments {
					t.Errorf("got %d writes for %d locked requests, want at most two each", writes, increments)
				}
			})
		})
	}
}

// A client lease expires unless renewed, after which the client's saves are rejected.
func TestLeaseFencesLateHolder(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		token, _, err := n.all[0].AcquireForClient(t.Context(), id, locks.Options{TTL: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		b := n.acquire(1, id)
		if waited := time.Since(begun); waited < time.Second || waited > 1100*time.Millisecond {
			t.Errorf("lease taken over after %s, want 1s", waited)
		}
		if err := n.commit(b, "x", "2"); err != nil {
			t.Fatal(err)
		}
		late := n.load(0, id)
		late.Set("x", Bytes([]byte("1")))
		err = n.all[0].Commit(t.Context(), late, Request{Lease: token, Release: true})
		if !errors.Is(err, rules.ErrLockLost) {
			t.Errorf("late Commit() = %v, want ErrLockLost", err)
		}
		if err := n.all[0].Locker().Release(t.Context(), id, token); !errors.Is(err, rules.ErrLockLost) {
			t.Errorf("late Release() = %v, want ErrLockLost", err)
		}
		if got := n.value(id, "x"); got != "2" {
			t.Errorf("x = %s, want 2", got)
		}
	})
}

// A write without a lease must clear an expired one, or its former holder could still overwrite the change.
func TestCommitClearsExpiredLease(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		token, _, err := n.all[0].AcquireForClient(t.Context(), id, locks.Options{TTL: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		s := n.load(1, id)
		s.Set("x", Bytes([]byte("2")))
		if err := n.all[1].Commit(t.Context(), s, Request{}); err != nil { // blocks until the lease expires
			t.Fatal(err)
		}
		late := n.load(0, id)
		late.Set("x", Bytes([]byte("1")))
		if err := n.all[0].Commit(t.Context(), late, Request{Lease: token}); !errors.Is(err, rules.ErrLockLost) {
			t.Errorf("late Commit() = %v, want ErrLockLost", err)
		}
	})
}

// Waiters are woken by notifications rather than polling, and each node serves its own in FIFO order.
func TestLockerWakesWaitersInOrder(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		const waiters = 20
		id := n.create(0, nil).ID()
		holder := n.acquire(0, id)
		var mu sync.Mutex // guards served
		served := make([][]int, 3)
		var waiting sync.WaitGroup
		for i := range waiters {
			waiting.Go(func() {
				l := n.acquire(i%3, id)
				mu.Lock()
				served[i%3] = append(served[i%3], i)
				mu.Unlock()
				n.release(l)
			})
			synctest.Wait() // enqueue this request before starting the next
		}
		reads := n.store.Calls(fake.Get)
		time.Sleep(300 * time.Millisecond)
		if polls := n.store.Calls(fake.Get) - reads; polls > 0 {
			t.Errorf("got %d store reads while idle, want 0", polls)
		}
		released := time.Now()
		n.release(holder)
		waiting.Wait()
		if took := time.Since(released); took > 10*handOver {
			t.Errorf("%d handoffs took %s, want no delay", waiters, took)
		}
		for node, order := range served {
			if !slices.IsSorted(order) || len(order) < waiters/3 {
				t.Errorf("n%d served %v, want all its waiters in order", node+1, order)
			}
		}
	})
}

// Handlers often call Release with the request context, which is canceled when the client disconnects. The lease must
// still be released.
func TestReleaseCompletesAfterCancellation(t *testing.T) {
	for name, test := range map[string]struct{ renewal, timeout time.Duration }{
		"cancelled before": {0, 0},
		"during a renewal": {500 * time.Millisecond, 10 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				id := n.create(0, nil).ID()
				l := n.acquire(0, id)
				n.store.Inject(fake.Put, fake.Delay(test.renewal))
				time.Sleep(renewEvery)
				synctest.Wait()
				begun := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
				defer cancel()
				if err := l.Release(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Release() = %v, want DeadlineExceeded", err)
				}
				if took := time.Since(begun); took != test.timeout {
					t.Errorf("Release() took %s, want %s", took, test.timeout)
				}
				n.acquire(1, id)
				if took := time.Since(begun); took > 4*test.renewal+handOver {
					t.Errorf("the next Acquire() returned after %s, want a prompt handoff", took)
				}
			})
		})
	}
}

// The lease holder crashes while other requests are waiting.
func TestLeaseOfDeadHolderIsTakenOverOnce(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		dead := n.acquire(0, id)
		n.all[0].locks.Close() // stops the renewals
		begun := time.Now()
		var holding int
		var mu sync.Mutex // guards holding
		var waiting sync.WaitGroup
		for node := 1; node < 3; node++ {
			waiting.Go(func() {
				l := n.acquire(node, id)
				mu.Lock()
				if holding++; holding > 1 {
					t.Error("two requests hold the lease")
				}
				mu.Unlock()
				took := time.Since(begun)
				if took < rules.OwnLease || took > rules.OwnLease+time.Second+50*time.Millisecond {
					t.Errorf("lease taken over after %s, want about %s", took, rules.OwnLease)
				}
				time.Sleep(20 * time.Millisecond)
				mu.Lock()
				holding--
				mu.Unlock()
				n.release(l)
			})
		}
		waiting.Wait()
		if err := n.commit(dead, "x", "late"); !errors.Is(err, rules.ErrLockLost) {
			t.Errorf("Commit() by the former holder = %v, want ErrLockLost", err)
		}
	})
}

func TestLeaseOfDepartedNodeIsFree(t *testing.T) {
	left := false
	onVirtualTime(t, func(o *Options) {
		o.Sticky = true
		o.Gone = func(incarnation proto.Sender) bool {
			return left && incarnation == proto.Sender{Node: "n1", Incarnation: 1}
		}
	}, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		n.release(n.acquire(0, id)) // sticky, so the node keeps the lease
		n.cut.Store(true)
		left = true
		begun := time.Now()
		n.release(n.acquire(1, id))
		if waited := time.Since(begun); waited > 0 {
			t.Errorf("Acquire() waited %s, want 0", waited)
		}
	})
}

func TestLoadDoesNotWaitForLease(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		for node := range n.all {
			n.load(node, id)
		}
		holder := n.acquire(0, id)
		holder.Session.Set("x", Bytes([]byte("1")))
		reads, writes, begun := n.store.Calls(fake.Get), n.store.Succeeded(fake.Put), time.Now()
		for i := range 50 {
			if v, _ := n.load(i%3, id).Get("x"); string(v.Data) != "0" {
				t.Errorf("x = %s, want 0", v.Data)
			}
		}
		if time.Since(begun) > 0 || n.store.Calls(fake.Get) != reads || n.store.Succeeded(fake.Put) != writes {
			t.Errorf("50 loads took %s, %d store reads and %d writes, want all zero",
				time.Since(begun), n.store.Calls(fake.Get)-reads, n.store.Succeeded(fake.Put)-writes)
		}
		n.release(holder)
	})
}

func TestCommitWaitsForLeaseHolder(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		holder := n.acquire(0, id)
		for node := range n.all {
			s := n.load(node, id)
			s.Set("x", Bytes([]byte("no")))
			begun := time.Now()
			err := n.all[node].Commit(t.Context(), s, Request{Wait: 2 * time.Second})
			if !errors.Is(err, rules.ErrLocked) {
				t.Errorf("n%d: Commit() = %v, want ErrLocked", node+1, err)
			}
			if waited := time.Since(begun); waited != 2*time.Second {
				t.Errorf("n%d gave up after %s, want 2s", node+1, waited)
			}
		}
		done := make(chan error)
		go func() {
			s := n.load(1, id)
			s.Set("y", Bytes([]byte("after")))
			done <- n.all[1].Commit(t.Context(), s, Request{})
		}()
		time.Sleep(time.Second)
		if err := n.commit(holder, "x", "held"); err != nil {
			t.Error(err)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
		if x, y := n.value(id, "x"), n.value(id, "y"); x != "held" || y != "after" {
			t.Errorf("x, y = %s, %s; want held, after", x, y)
		}
	})
}

// A session's owner accesses the store only to write changes, even with 50 concurrent requests.
func TestLeaseOwnerCommitsInOneWrite(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Sticky = true }, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		n.release(n.acquire(0, id))
		reads, writes := n.store.Calls(fake.Get), n.store.Succeeded(fake.Put)
		for range 1000 {
			n.release(n.acquire(0, id))
		}
		var requests sync.WaitGroup
		for i := range 50 {
			requests.Go(func() {
				if err := n.commit(n.acquire(0, id), "x", strconv.Itoa(i+1)); err != nil {
					t.Error(err)
				}
			})
		}
		requests.Wait()
		if reads, writes := n.store.Calls(fake.Get)-reads, n.store.Succeeded(fake.Put)-writes; reads != 0 ||
			writes != 50 {
			t.Errorf("got %d store reads and %d writes, want 0 and 50", reads, writes)
		}

		last := n.value(id, "x")
		begun := time.Now()
		other := n.acquire(1, id)
		if v, _ := other.Session.Get("x"); string(v.Data) != last || time.Since(begun) > 0 {
			t.Errorf("n2 got x = %s, want %s; waited %s, want 0", v.Data, last, time.Since(begun))
		}
		if other.Session.Route() != "n2" {
			t.Errorf("Route() = %s, want n2", other.Session.Route())
		}
		n.release(other)
	})
}

// A request that outlasts the lease TTL keeps its lease, even while others are waiting.
func TestLeaseRenewsDuringLongRequest(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.LeaseWait = 30 * time.Second }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		long := n.acquire(0, id)
		next := make(chan time.Time)
		go func() {
			l := n.acquire(1, id)
			at := time.Now()
			n.release(l)
			next <- at
		}()
		time.Sleep(4 * rules.OwnLease)
		ended := time.Now()
		if err := n.commit(long, "x", "1"); err != nil {
			t.Error(err)
		}
		if at := <-next; at.Before(ended) || at.Sub(ended) > handOver {
			t.Errorf("the waiter got the lease %s after its release, want immediately", at.Sub(ended))
		}
	})
}

// A node whose queue never drains must not starve other nodes.
func TestLockerIsFairToOtherNodes(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		stop := time.Now().Add(time.Second)
		var busy sync.WaitGroup
		for range 10 {
			busy.Go(func() {
				for time.Now().Before(stop) {
					l := n.acquire(0, id)
					time.Sleep(time.Millisecond)
					n.release(l)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		for range 5 {
			begun := time.Now()
			n.release(n.acquire(1, id))
			if waited := time.Since(begun); waited > maxServing {
				t.Errorf("Acquire() waited %s, want at most %s", waited, maxServing)
			}
		}
		busy.Wait()
	})
}

func TestLockerBoundsWaiters(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		holder := n.acquire(0, id)
		refused := make(chan error, maxWaiting)
		for range maxWaiting {
			go func() {
				_, err := n.all[0].Acquire(t.Context(), id, locks.Options{})
				refused <- err
			}()
		}
		synctest.Wait()
		if len(refused) != 1 {
			t.Errorf("%d waiters were rejected immediately, want 1", len(refused))
		}
		for range maxWaiting {
			if err := <-refused; !errors.Is(err, rules.ErrLocked) {
				t.Error(err)
			}
		}
		n.release(holder)
	})
}

func TestClientLeaseWorksOnAnyNode(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		token, _, err := n.all[0].AcquireForClient(t.Context(), id, locks.Options{TTL: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		next := make(chan *Locked)
		go func() { next <- n.acquire(2, id) }()
		for i := range 4 {
			time.Sleep(700 * time.Millisecond)
			if err := n.all[i%3].Locker().Renew(t.Context(), id, token, locks.Options{TTL: time.Second}); err != nil {
				t.Fatal(err)
			}
		}
		s := n.load(1, id)
		s.Set("x", Bytes([]byte("1")))
		if err := n.all[1].Commit(t.Context(), s, Request{Lease: token}); err != nil {
			t.Fatal(err)
		}
		if err := n.all[1].Locker().Release(t.Context(), id, token); err != nil {
			t.Fatal(err)
		}
		n.release(<-next)
		if got := n.value(id, "x"); got != "1" {
			t.Errorf("x = %s, want 1", got)
		}
	})
}

// Node 0 keeps the lease between requests without renewing it. Node 1 requested it earlier and may consider it expired,
// but must not take it over in the middle of a request.
func TestLeaseSurvivesAbandonedWait(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Sticky = true }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		n.release(n.acquire(0, id)) // the node keeps the lease
		_, err := n.all[1].Acquire(t.Context(), id, locks.Options{Wait: -1})
		if !errors.Is(err, rules.ErrLocked) {
			t.Fatal(err)
		}
		time.Sleep(2 * rules.OwnLease)
		l := n.acquire(0, id)
		next := make(chan *Locked)
		go func() { next <- n.acquire(1, id) }()
		time.Sleep(100 * time.Millisecond)
		if err := n.commit(l, "x", "1"); err != nil {
			t.Error(err)
		}
		n.release(<-next)
	})
}
