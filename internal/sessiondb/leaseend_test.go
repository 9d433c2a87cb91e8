package sessiondb

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

func TestLeaseFailedCommitWakesNextWaiter(t *testing.T) {
	for _, sticky := range []bool{false, true} {
		onVirtualTime(t, func(o *Options) { o.Sticky = sticky }, func(t *testing.T, n *nodes) {
			id := n.create(0, nil).ID()
			l := n.acquire(0, id)
			next := make(chan *Locked)
			go func() { next <- n.acquire(1, id) }()
			synctest.Wait()
			if err := n.commit(l, strings.Repeat("n", maxAttributeName+1), "1"); !errors.Is(err, rules.ErrInvalid) {
				t.Fatal(err)
			}
			ended := time.Now()
			n.release(l)
			n.release(<-next)
			if waited := time.Since(ended); waited > handOver {
				t.Errorf("sticky = %v: the next waiter was delayed by %s, want no delay", sticky, waited)
			}
		})
	}
}

// The store may apply a save after its request has timed out. The next request must not read the old state and then
// overwrite that save.
func TestLeaseLateWriteIsNotOverwritten(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Sticky = true }, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		first := n.acquire(0, id)
		late := make(chan error, 1)
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			n.store.Inject(fake.Put, nil)
			time.AfterFunc(renewEvery/2, func() {
				err := op.Apply()
				late <- err
			})
			return store.ErrAmbiguous
		})
		short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		first.Session.Set("x", Bytes([]byte("1")))
		if err := n.all[0].Commit(short, first.Session, Request{}); !errors.Is(err, ErrOutcomeUnknown) {
			t.Fatal(err)
		}
		n.release(first)

		next := n.acquire(0, id)
		seen, _ := next.Session.Get("x")
		applied := <-late == nil
		if err := n.commit(next, "x", "2"); err != nil {
			t.Fatal(err)
		}
		if applied && string(seen.Data) == "0" {
			t.Error("the next request overwrote a change that it had not seen")
		}
	})
}

// A store outage keeps a node from releasing its lease, and a peer takes it over. The first node must not reuse the old
// lease.
func TestAcquireDoesNotReuseLostLease(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Sticky = true }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		n.release(n.acquire(0, id)) // sticky, so the node keeps the lease
		var calls atomic.Int64
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			if calls.Add(1) <= int64(rules.OwnLease/pollEvery) {
				return store.ErrUnavailable
			}
			return op.Apply()
		})
		begun := time.Now()
		next := n.acquire(1, id)
		if took := time.Since(begun); took != rules.OwnLease {
			t.Errorf("lease taken over after %s, want %s", took, rules.OwnLease)
		}
		_, err := n.all[0].Acquire(t.Context(), id, locks.Options{Wait: -1})
		if !errors.Is(err, rules.ErrLocked) {
			t.Errorf("Acquire() after the takeover = %v, want ErrLocked", err)
		}
		n.release(next)
	})
}

// Update calls its function again after waiting for the lease. A panic in that call must release the lease, or the
// session would stay locked forever once the server recovers.
func TestLeaseReleasedOnPanic(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		holder := n.acquire(1, id)
		begun := time.Now()
		time.AfterFunc(time.Millisecond, func() { n.release(holder) })
		func() {
			defer func() {
				if recover() == nil {
					t.Error("Update() did not panic")
				}
			}()
			_, _ = n.all[0].Update(t.Context(), id, LoadOptions{}, Request{}, func(s *Session) error {
				if time.Since(begun) > 0 { // the call after the wait
					panic("application panic")
				}
				s.Set("x", Bytes([]byte("1")))
				return nil
			})
		}()
		n.release(n.acquire(2, id))
	})
}

func TestAcquireFailsPromptlyAfterDelete(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		holder := n.acquire(0, id)
		waits := make(chan time.Duration)
		for node := 1; node < 3; node++ {
			go func() {
				begun := time.Now()
				_, err := n.all[node].Acquire(t.Context(), id, locks.Options{})
				if !errors.Is(err, rules.ErrGone) {
					t.Error(err)
				}
				waits <- time.Since(begun)
			}()
		}
		time.Sleep(100 * time.Millisecond)
		if _, err := n.all[1].Delete(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if waited := <-waits; waited > 100*time.Millisecond+handOver {
				t.Errorf("Acquire() failed after %s, want 100ms", waited)
			}
		}
		n.release(holder)
	})
}

func TestLeaseIsRenewedWhileAllPoolsAreFull(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		m, id := n.all[0], n.create(0, nil).ID()
		lease := n.acquire(0, id)
		for _, p := range []*table.Pool{m.Sessions.Touches.Writers, m.Sessions.Cleanups, m.locks.HandOffs} {
			for range poolSize {
				p.Try(time.Minute, func(ctx context.Context) { <-ctx.Done() })
			}
		}
		_, err := n.all[1].Acquire(t.Context(), id, locks.Options{Wait: 5 * rules.OwnLease})
		if !errors.Is(err, rules.ErrLocked) {
			t.Errorf("Acquire() on another node = %v, want ErrLocked", err)
		}
		if err := n.commit(lease, "a", "1"); err != nil {
			t.Errorf("Commit() = %v, want nil", err)
		}
	})
}
