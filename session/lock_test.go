package session

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"testing"
	"time"
)

func TestWithLockLosesNoUpdates(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"n": "0"})
		twice := func(ctx context.Context, block func(context.Context) error) error {
			done := make(chan error)
			go func() { done <- FromContext(ctx).WithLock(ctx, block) }()
			return errors.Join(FromContext(ctx).WithLock(ctx, block), <-done)
		}
		increment := func(ctx context.Context) error {
			next := FromContext(ctx).Int("n") + 1
			time.Sleep(10 * time.Millisecond)
			return FromContext(ctx).Set("n", next)
		}
		var running sync.WaitGroup
		for i := range 6 {
			running.Go(func() {
				visit(n.all[i%2], s.Token().Cookie(), func(_ http.ResponseWriter, r *http.Request) {
					nested := func(ctx context.Context) error { return twice(ctx, increment) }
					if err := twice(r.Context(), nested); err != nil {
						t.Error(err)
					}
				})
			})
		}
		running.Wait()
		if got := n.value(s.ID(), "n"); got != "24" {
			t.Errorf("counter = %s, want 24", got)
		}
	})
}

func TestWithLockSavesAndReleasesOnlyItsOwnLock(t *testing.T) {
	for _, heldBefore := range []bool{false, true} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			s := n.create(0, map[string]string{"x": "0"})
			failed := errors.New("wrong code")
			visit(n.all[0], s.Token().Cookie(), func(_ http.ResponseWriter, r *http.Request) {
				cur := From(r)
				if heldBefore {
					_ = cur.Lock(r.Context())
				}
				err := cur.WithLock(r.Context(), func(ctx context.Context) error {
					if err := errors.Join(cur.Set("x", 1), cur.Save(ctx)); err != nil || n.isUnlocked(s.ID()) {
						t.Errorf("Save() in a block = %v, or has released the lock", err)
					}
					return errors.Join(cur.Set("x", 2), failed)
				})
				if got := n.value(s.ID(), "x"); !errors.Is(err, failed) || got != "2" {
					t.Errorf("got %v and x = %s, want the block's error and 2", err, got)
				}
				if locked := !n.isUnlocked(s.ID()); locked != heldBefore {
					t.Errorf("after the block: locked = %t, want %t", locked, heldBefore)
				}
			})
		})
	}
}

func TestWithLockReleasesAfterPanic(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"x": "0"})
		visit(n.all[0], s.Token().Cookie(), func(_ http.ResponseWriter, r *http.Request) {
			defer func() {
				if recover() == nil || !n.isUnlocked(s.ID()) {
					t.Error("want a panic, and an unlocked session")
				}
			}()
			_ = From(r).WithLock(r.Context(), func(context.Context) error { panic("a bug") })
		})
	})
}

func TestHungHandlerLosesItsLock(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"x": "0"})
		resp := visit(n.all[0], s.Token().Cookie(), func(_ http.ResponseWriter, r *http.Request) {
			_ = From(r).Lock(r.Context())
			time.Sleep(maxHold - time.Second)
			if n.isUnlocked(s.ID()) {
				t.Error("the lock ended early")
			}
			time.Sleep(3 * time.Second)
			if !n.isUnlocked(s.ID()) {
				t.Error("the lock is still renewed")
			}
			if err := From(r).Lock(r.Context()); !errors.Is(err, ErrLockLost) {
				t.Errorf("Lock() = %v, want ErrLockLost", err)
			}
			_ = From(r).Set("x", 1)
		})
		if got := n.value(s.ID(), "x"); resp.StatusCode != http.StatusConflict || got != "0" {
			t.Errorf("got status %d and x = %s, want 409 and 0", resp.StatusCode, got)
		}
	})
}
