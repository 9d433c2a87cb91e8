package intent_test

import (
	"context"
	"errors"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/intent"
)

var errPartial = &store.RefusedError{Reason: "the server is down", Cause: store.ErrPartial}

func onShards(t *testing.T, test func(*testing.T, *fake.Shards, *intent.Store)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		shards := new(fake.Shards)
		s := intent.New(shards, nil)
		defer s.Close()
		test(t, shards, s)
	})
}

// putAll sets the records to value in one transaction.
func putAll(t *testing.T, s *intent.Store, value string, ids ...string) error {
	var changes []store.Change
	for _, id := range ids {
		changes = append(changes, store.Change{
			Verb: store.Put, Key: key(id), Value: []byte(value), PutOptions: store.PutOptions{TTL: store.Forever},
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	_, err := s.Transact(ctx, changes)
	return err
}

// Two of three servers refuse commit records: from the start, or once the transaction has written one.
func TestTransactAvoidsUnavailableShards(t *testing.T) {
	for _, failsLater := range []bool{false, true} {
		onShards(t, func(t *testing.T, shards *fake.Shards, s *intent.Store) {
			var down atomic.Bool
			shards.Refuse = func(method fake.Method, k proto.Key) error {
				if k == key("a") && method == fake.Put {
					down.Store(true)
				}
				if k.Kind == proto.KindCommit && down.Load() && shards.Shard(k)%3 != 0 {
					return errPartial
				}
				return nil
			}
			began, goroutines := time.Now(), runtime.NumGoroutine()
			for i := range 200 {
				down.Store(!failsLater)
				if err := putAll(t, s, strconv.Itoa(i), "a", "b"); err != nil {
					t.Fatalf("Transact() = %v, want nil", err)
				}
			}
			if got := contents(t, s, "a", "b"); got != "199 199 " || time.Since(began) >= time.Second {
				t.Errorf("records = %q after %s, want 199 without waiting for a lock", got, time.Since(began))
			}
			time.Sleep(time.Minute)
			if added := runtime.NumGoroutine() - goroutines; added > 10 {
				t.Errorf("%d goroutines wait for the shards, want a constant number", added)
			}
			down.Store(false)
			time.Sleep(3 * time.Second)
			if left := shards.Keys(); len(left) != 2 {
				t.Errorf("keys after the recovery = %v, want a and b", left)
			}
		})
	}
}

// The shard of one record fails at each step of a transaction in turn.
func TestUnavailableRecordDoesNotLockOthers(t *testing.T) {
	for steps, want := range []string{"- later ", "- later ", "new later "} {
		onShards(t, func(t *testing.T, shards *fake.Shards, s *intent.Store) {
			var count atomic.Int64
			recovery := time.Now().Add(time.Minute)
			shards.Refuse = func(_ fake.Method, k proto.Key) error {
				if k == key("a") && count.Add(1) > int64(steps) && time.Now().Before(recovery) {
					return errPartial
				}
				return nil
			}
			if err := putAll(t, s, "new", "a", "b"); errors.Is(err, store.ErrPartial) != (steps < 2) {
				t.Errorf("after %d steps: Transact() = %v, want ErrPartial unless it has committed", steps, err)
			}
			err := putAll(t, s, "later", "b")
			if waited := time.Minute - time.Until(recovery); err != nil || waited > 0 {
				t.Errorf("after %d steps: Transact(b) = %v after %s, want nil at once", steps, err, waited)
			}
			time.Sleep(2 * time.Minute)
			if got := contents(t, s, "a", "b"); got != want || len(shards.Keys()) > 2 {
				t.Errorf("after %d steps: records = %q in %v, want only %q", steps, got, shards.Keys(), want)
			}
		})
	}
}

// A writer replaces an intent between the commit point and the cleanup. If that write were lost, the intent would come
// back without its commit record.
func TestLostUpdateDoesNotUndoTransaction(t *testing.T) {
	onShards(t, func(t *testing.T, shards *fake.Shards, s *intent.Store) {
		other := intent.New(shards, nil)
		defer other.Close()
		var puts atomic.Int64
		shards.Refuse = func(method fake.Method, k proto.Key) error {
			if method != fake.Put || k != key("a") || puts.Add(1) != 2 {
				return nil
			}
			record, err := other.Get(t.Context(), k)
			if err == nil {
				opts := store.PutOptions{CAS: record.CAS, TTL: time.Hour, Durability: store.Relaxed}
				_, err = other.Put(t.Context(), k, []byte("later"), opts)
			}
			return err
		}
		if err := putAll(t, s, "new", "a", "b"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		shards.Crash(func(n int) int { return n })
		if got := contents(t, s, "a", "b"); got != "later new " {
			t.Errorf("records = %q, want later and new", got)
		}
	})
}

// Locking their records one by one would take so long that the transactions would keep rolling each other back.
func TestLargeTransactionsContendOnSlowDisks(t *testing.T) {
	onShards(t, func(t *testing.T, shards *fake.Shards, s *intent.Store) {
		var writes atomic.Int64
		shards.Refuse = func(method fake.Method, _ proto.Key) error {
			if method != fake.Get {
				time.Sleep(time.Duration(10+writes.Add(1)%11) * time.Millisecond)
			}
			return nil
		}
		var ids []string
		for i := range 200 {
			ids = append(ids, strconv.Itoa(i))
		}
		var writers sync.WaitGroup
		for range 2 {
			writers.Go(func() {
				if err := putAll(t, s, "new", ids...); err != nil {
					t.Errorf("Transact() = %v, want nil", err)
				}
			})
		}
		writers.Wait()
	})
}
