package session

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/store"
)

func TestLeaseFailedCommitWakesNextWaiter(t *testing.T) {
	for _, sticky := range []bool{false, true} {
		onVirtualTime(t, func(o *Options) { o.Sticky = sticky }, func(t *testing.T, n *nodes) {
			id := n.create(0, nil).ID()
			l := n.acquire(0, id)
			next := make(chan *Lease)
			go func() { next <- n.acquire(1, id) }()
			synctest.Wait()
			if err := n.commit(l, strings.Repeat("n", maxAttributeName+1), "1"); !errors.Is(err, ErrInvalid) {
				t.Fatal(err)
			}
			ended := time.Now()
			n.release(l)
			n.release(<-next)
			if waited := time.Since(ended); waited > handOver {
				t.Errorf("sticky %v: the next one waited for %s", sticky, waited)
			}
		})
	}
}

// The store may apply a save after its request has given up. The next request must not read the old state and then undo this
// save.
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
		impatient, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		first.Session().Set("x", Bytes([]byte("1")))
		if err := n.all[0].Commit(impatient, first.Session(), CommitOptions{}); !errors.Is(err, ErrOutcomeUnknown) {
			t.Fatal(err)
		}
		n.release(first)

		next := n.acquire(0, id)
		seen, _ := next.Session().Get("x")
		applied := <-late == nil
		if err := n.commit(next, "x", "2"); err != nil {
			t.Fatal(err)
		}
		if applied && string(seen.Data) == "0" {
			t.Error("the next request has undone a change that it had not seen")
		}
	})
}

// A node could not release its lease, because the store did not answer. Then another node takes over the lease. The first node
// must not use its old lease for further requests.
func TestAcquireDoesNotReuseLostLease(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Sticky = true }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		n.release(n.acquire(0, id)) // the node keeps the lease, because it is sticky
		var asked atomic.Int64
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			if asked.Add(1) <= int64(ownLease/pollEvery) {
				return store.ErrUnavailable
			}
			return op.Apply()
		})
		begun := time.Now()
		next := n.acquire(1, id)
		if took := time.Since(begun); took != ownLease {
			t.Errorf("taken over after %s", took)
		}
		if _, err := n.all[0].Locker().Acquire(t.Context(), id, LeaseOptions{Wait: -1}); !errors.Is(err, ErrLocked) {
			t.Errorf("while another node has the lease: %v", err)
		}
		n.release(next)
	})
}

// Update waits for a lease and calls its function again. If the function panics then, the lease must end. Otherwise the session
// stays locked for ever after the server has recovered from the panic.
func TestLeaseReleasedOnPanic(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		holder := n.acquire(1, id)
		begun := time.Now()
		time.AfterFunc(time.Millisecond, func() { n.release(holder) })
		func() {
			defer func() {
				if recover() == nil {
					t.Error("no panic")
				}
			}()
			_, _ = n.all[0].Update(t.Context(), id, LoadOptions{}, CommitOptions{}, func(s *Session) error {
				if time.Since(begun) > 0 { // this is the call after the wait
					panic("as the application does")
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
		told := make(chan time.Duration)
		for node := 1; node < 3; node++ {
			go func() {
				begun := time.Now()
				if _, err := n.all[node].Locker().Acquire(t.Context(), id, LeaseOptions{}); !errors.Is(err, ErrNotFound) {
					t.Error(err)
				}
				told <- time.Since(begun)
			}()
		}
		time.Sleep(100 * time.Millisecond)
		if _, err := n.all[1].Delete(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if waited := <-told; waited > 100*time.Millisecond+handOver {
				t.Errorf("told after %s", waited)
			}
		}
		n.release(holder)
	})
}
