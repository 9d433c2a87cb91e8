package record

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestGetServesSecondReadFromCache(t *testing.T) {
	run(t, func(f *fixture) {
		for range 5 {
			f.expect("read", f.get(Want{}), "one")
		}
		f.expectReads(1)
	})
}

func TestGetCachesAbsenceUntilCreated(t *testing.T) {
	run(t, func(f *fixture) {
		f.cache.kind.Missing = func() *note { return &note{} }
		f.key = proto.NewKey("t", proto.KindDocument, "missing")
		missing := func() {
			f.t.Helper()
			if entry, err := f.cache.Get(f.t.Context(), f.key, Want{}); entry != nil ||
				!errors.Is(err, store.ErrNotFound) {
				f.t.Errorf("Get() = %v, %v; want ErrNotFound", entry, err)
			}
		}
		missing()
		missing()
		f.expectReads(1)
		f.cache.Invalidate(proto.Invalidate{Key: f.key, Version: 1})
		release := f.holdReads()
		waiting := f.goGet(Want{})
		f.storeWrite(at(2, "two"))
		f.cache.Invalidate(proto.Invalidate{Key: f.key, Version: 2})
		release()
		f.expect("a reader that came before the record", <-waiting, "error: "+store.ErrNotFound.Error())
		f.expect("a reader that came after the invalidation", f.get(Want{}), "two")
		if err := f.store.Delete(f.t.Context(), f.key, store.Any); err != nil {
			f.t.Fatal(err)
		}
		time.Sleep(2 * time.Minute) // exceed MaxAge
		missing()
		missing()
		f.expectReads(4)
	})
}

func TestGetCoalescesConcurrentMisses(t *testing.T) {
	run(t, func(f *fixture) {
		release := f.holdReads()
		var results []<-chan string
		for range 200 {
			results = append(results, f.goGet(Want{}))
		}
		release()
		for _, result := range results {
			f.expect("reader", <-result, "one")
		}
		f.expectReads(1)
	})
}

func TestInvalidationDuringReadDiscardsResult(t *testing.T) {
	run(t, func(f *fixture) {
		release := f.holdReads()
		waiting := f.goGet(Want{})
		f.storeWrite(at(2, "two"))
		f.cache.Invalidate(proto.Invalidate{Key: f.key, Version: 2})
		f.store.Inject(fake.Get, nil)

		f.expect("a reader that came after the invalidation", f.get(Want{}), "two")
		release()
		f.expect("the reader that was waiting", <-waiting, "one")
		f.expect("a later reader", f.get(Want{}), "two")
	})
}

func TestFillAtInvalidatedVersionIsCached(t *testing.T) {
	run(t, func(f *fixture) {
		f.storeWrite(at(2, "two"))
		release := f.holdReads()
		waiting := f.goGet(Want{})
		f.cache.Invalidate(proto.Invalidate{Key: f.key, Version: 2})
		release()
		f.expect("the waiting reader", <-waiting, "two")
		f.expect("a later reader", f.get(Want{}), "two")
		f.expectReads(1)
	})
}

func TestDeleteDuringReadDiscardsResult(t *testing.T) {
	run(t, func(f *fixture) {
		release := f.holdReads()
		waiting := f.goGet(Want{})
		if err := f.cache.Delete(f.t.Context(), f.key, store.Any, nil); err != nil {
			t.Fatal(err)
		}
		release()
		<-waiting
		if _, err := f.cache.Get(f.t.Context(), f.key, Want{}); !errors.Is(err, store.ErrNotFound) {
			t.Errorf("Get() after Delete = %v, want ErrNotFound", err)
		}
	})
}

func TestReadDoesNotOverwriteConcurrentPut(t *testing.T) {
	run(t, func(f *fixture) {
		release := f.holdReads()
		waiting := f.goGet(Want{})
		if err := f.put(at(2, "two"), store.Any); err != nil {
			t.Fatal(err)
		}
		release()
		f.expect("the waiting reader", <-waiting, "one")
		f.expect("a later reader", f.get(Want{}), "two")
	})
}

func TestInvalidationDuringWriteDiscardsResult(t *testing.T) {
	run(t, func(f *fixture) {
		hold := make(chan struct{})
		f.store.Inject(fake.Put, func(op *fake.Op) error {
			err := op.Apply()
			<-hold
			return err
		})
		done := make(chan error, 1)
		go func() { done <- f.put(at(2, "two"), store.Any) }()
		synctest.Wait()
		f.storeWrite(at(3, "three"))
		f.cache.Invalidate(proto.Invalidate{Key: f.key, Version: 3})
		close(hold)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		f.expect("a later reader", f.get(Want{}), "three")
	})
}

func TestGetDoesNotJoinReadBeforeBarrier(t *testing.T) {
	run(t, func(f *fixture) {
		release := f.holdReads()
		waiting := f.goGet(Want{})
		time.Sleep(time.Millisecond)
		f.cache.engine.RaiseBarrier()
		time.Sleep(time.Millisecond)
		f.storeWrite(at(2, "two"))
		f.store.Inject(fake.Get, nil)
		f.expect("a reader that came after the barrier", f.get(Want{}), "two")
		release()
		f.expect("the reader that was waiting", <-waiting, "one")
		f.expect("a later reader", f.get(Want{}), "two")
	})
}

func TestEntryBehindBarrierIsRevalidatedOnce(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		f.storeWrite(at(2, "two")) // the invalidation is lost
		f.expect("before the barrier", f.get(Want{}), "one")
		time.Sleep(time.Millisecond)
		f.cache.engine.RaiseBarrier()
		time.Sleep(time.Millisecond)
		f.expect("after the barrier", f.get(Want{}), "two")
		f.get(Want{})
		f.expectReads(2)
	})
}

func TestNewerTokenForcesStoreRead(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		f.storeWrite(at(2, "two"))
		f.expect("local", f.get(Want{Level: Local, After: 2}), "one")
		f.expect("session", f.get(Want{Level: Session, After: 2}), "two")
	})
}

func TestForgedTokenCostsOneRead(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		f.expect("forged", f.get(Want{After: proto.MaxVersion}), "one")
		f.expectReads(2)
		f.expect("honest", f.get(Want{After: 1}), "one")
		f.expectReads(2)
	})
}

// A client may send forged tokens in many concurrent requests.
// The reader may be one of an application's few workers, so a pause would fail the requests of other visitors.
func TestForgedTokensNeverHoldTheReader(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		const requests = 50
		for range requests {
			time.Sleep(100 * time.Millisecond)
			began := time.Now()
			f.expect("forged", f.get(Want{After: proto.MaxVersion}), "one")
			if took := time.Since(began); took != 0 {
				f.t.Fatalf("a read with a forged token took %s, want no delay", took)
			}
		}
		if reads := int(f.store.Calls(fake.Get)) - 1; reads > requests {
			t.Errorf("got %d store reads for %d requests, want at most one each", reads, requests)
		}
		f.storeWrite(at(1000, "two")) // the invalidation is lost
		f.expect("token now valid", f.get(Want{After: 1000}), "two")
	})
}

func TestForgedTokensDuringReadCostOneMoreRead(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		release := f.holdReads()
		var results []<-chan string
		for range 50 {
			results = append(results, f.goGet(Want{After: 100}))
			time.Sleep(time.Millisecond)
		}
		release()
		for _, result := range results {
			f.expect("forged", <-result, "one")
		}
		if reads := int(f.store.Calls(fake.Get)); reads > 3 {
			t.Errorf("got %d store reads, want at most 3", reads)
		}
	})
}

func TestJoinedReadBelowTokenIsRepeated(t *testing.T) {
	run(t, func(f *fixture) {
		release := f.holdReads()
		first := f.goGet(Want{})
		f.storeWrite(at(2, "two")) // the invalidation has not arrived yet
		second := f.goGet(Want{After: 2})
		release()
		f.expect("without a token", <-first, "one")
		f.expect("with the token", <-second, "two")
	})
}

func TestJoinedMissIsRepeatedForToken(t *testing.T) {
	run(t, func(f *fixture) {
		if err := f.store.Store.Delete(f.t.Context(), f.key, store.Any); err != nil {
			t.Fatal(err)
		}
		release := f.holdReads()
		f.goGet(Want{})
		f.storeWrite(at(2, "two"))
		second := f.goGet(Want{After: 2})
		release()
		f.expect("with the token", <-second, "two")
	})
}

func TestOutOfSyncGetJoinsOnlyRecentRead(t *testing.T) {
	for _, tt := range []struct {
		outOfSync bool
		after     time.Duration
		inFlight  int
		reads     int
	}{
		{false, readTimeout - 1, 1, 1}, // in sync, so any open read may be joined
		{true, joinWithin, 1, 2},       // the joined read may predate a write, so another follows
		{true, joinWithin + 1, 2, 2},
	} {
		run(t, func(f *fixture) {
			f.outOfSync.Store(tt.outOfSync)
			release := f.holdReads()
			f.goGet(Want{})
			time.Sleep(tt.after)
			f.goGet(Want{Level: Local})
			f.expectReads(tt.inFlight)
			release()
			synctest.Wait()
			f.expectReads(tt.reads)
		})
	}
}

func TestLatestAlwaysReadsTheStore(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		release := f.holdReads()
		first := f.goGet(Want{Level: Latest})
		second := f.goGet(Want{Level: Latest})
		release()
		<-first
		<-second
		f.expectReads(3)
	})
}

func TestEntryOverMaxAgeIsRevalidated(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		time.Sleep(time.Minute)
		f.get(Want{})
		f.expectReads(1)
		time.Sleep(time.Millisecond)
		f.get(Want{})
		f.expectReads(2)
	})
}

func TestStaleIfErrorIsBounded(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		f.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		time.Sleep(time.Minute + 4*time.Minute)
		f.expect("in the outage", f.get(Want{After: 1}), "one")
		for what, want := range map[string]Want{"a newer token": {After: 2}, "latest": {Level: Latest}} {
			if _, err := f.cache.Get(f.t.Context(), f.key, want); !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("Get() with %s = %v, want ErrUnavailable", what, err)
			}
		}
		other := proto.NewKey("t", proto.KindDocument, "unknown")
		if _, err := f.cache.Get(f.t.Context(), other, Want{}); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("Get() of an uncached record = %v, want ErrUnavailable", err)
		}
		time.Sleep(time.Minute + time.Millisecond)
		if _, err := f.cache.Get(f.t.Context(), f.key, Want{}); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("Get() after StaleIfError = %v, want ErrUnavailable", err)
		}
	})
}

func TestSuspectEntryRequiresServeStale(t *testing.T) {
	for name, uninformed := range map[string]func(f *fixture){
		"behind the barrier": func(f *fixture) { f.cache.engine.RaiseBarrier() },
		"out of sync":        func(f *fixture) { f.outOfSync.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.get(Want{})
				f.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
				time.Sleep(time.Millisecond)
				uninformed(f)
				refused := func(what string, want Want) {
					t.Helper()
					if _, err := f.cache.Get(f.t.Context(), f.key, want); !errors.Is(err, store.ErrUnavailable) {
						t.Errorf("%s: Get() = %v, want ErrUnavailable", what, err)
					}
				}
				refused("a read that failed", Want{})
				f.down.Store(true)
				f.expect("in the outage", f.get(Want{After: 1}), "one")
				refused("a newer token", Want{After: 2})
				f.cache.Invalidate(proto.Invalidate{Key: f.key, Dead: true})
				refused("a record known to be deleted", Want{})
			})
		})
	}
}

func TestEntryAgeCountsFromStartOfRead(t *testing.T) {
	run(t, func(f *fixture) {
		release := f.holdReads()
		waiting := f.goGet(Want{})
		time.Sleep(2 * time.Second)
		release()
		<-waiting
		time.Sleep(time.Minute - time.Second)
		f.store.Inject(fake.Get, nil)
		f.get(Want{})
		f.expectReads(2)
	})
}

func TestExpiredEntryIsNotServed(t *testing.T) {
	run(t, func(f *fixture) {
		mortal := at(2, "two")
		mortal.Deadline = time.Now().Add(time.Second)
		f.storeWrite(mortal)
		f.get(Want{})
		time.Sleep(time.Second)
		f.storeWrite(at(3, "three"))
		f.expect("after the deadline", f.get(Want{}), "three")
	})
}

func TestInvalidateKeepsCurrentVersion(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		f.cache.Invalidate(proto.Invalidate{Key: f.key, Version: 1})
		f.get(Want{})
		f.expectReads(1)
	})
}

func TestCanceledReaderDoesNotCancelSharedRead(t *testing.T) {
	run(t, func(f *fixture) {
		release := f.holdReads()
		ctx, cancel := context.WithCancel(f.t.Context())
		left := make(chan error, 1)
		go func() {
			_, err := f.cache.Get(ctx, f.key, Want{})
			left <- err
		}()
		synctest.Wait()
		stays := f.goGet(Want{})
		cancel()
		if err := <-left; !errors.Is(err, store.ErrUnavailable) || !errors.Is(err, context.Canceled) {
			t.Errorf("canceled Get() = %v, want ErrUnavailable and context.Canceled", err)
		}
		release()
		f.expect("the reader that stayed", <-stays, "one")
	})
}

func TestCloseCancelsReadsInFlight(t *testing.T) {
	run(t, func(f *fixture) {
		f.holdReads()
		waiting := f.goGet(Want{})
		f.cache.engine.Close()
		if got := <-waiting; !strings.Contains(got, "unavailable") {
			t.Errorf("Get() = %q, want an unavailable error", got)
		}
	})
}

func TestMemoryIsBounded(t *testing.T) {
	const limit = 1 << 20
	backing := memory.New(memory.Options{})
	cache := newNotes(Options{Store: backing, Publisher: fake.Publisher{}, MaxBytes: limit})
	value := at(1, strings.Repeat("x", 1000))
	for i := range 10_000 {
		key := proto.NewKey("t", proto.KindDocument, fmt.Sprint(i))
		if _, err := cache.Put(t.Context(), value.write(key, store.Any)); err != nil {
			t.Fatal(err)
		}
	}
	cache.engine.memory.common.(*otterCache).CleanUp()
	if bytes := cache.engine.memory.common.WeightedSize(); bytes > limit {
		t.Errorf("%d bytes are kept, the limit is %d", bytes, limit)
	}
	cache.engine.Close()
	if err := backing.Close(); err != nil {
		t.Error(err)
	}
}

func TestResetDropsEntriesFromBeforeRollback(t *testing.T) {
	run(t, func(f *fixture) {
		f.storeWrite(at(3, "lost"))
		f.get(Want{})
		release := f.holdReads()
		waiting := f.goGet(Want{Level: Latest})
		time.Sleep(time.Millisecond)
		f.storeWrite(at(2, "restored"))
		f.cache.engine.Reset()
		f.store.Inject(fake.Get, nil)
		release()
		f.expect("the read in flight", <-waiting, "lost")
		f.expect("a later read", f.get(Want{}), "restored")
		f.expect("a cached read", f.get(Want{}), "restored")
		f.expectReads(3)
	})
}

func TestGetDropsEntryOfDeletedRecord(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		if err := f.store.Delete(f.t.Context(), f.key, store.Any); err != nil { // the invalidation is lost
			f.t.Fatal(err)
		}
		time.Sleep(f.cache.engine.MaxAge + time.Second)
		if _, err := f.cache.Get(f.t.Context(), f.key, Want{}); !errors.Is(err, store.ErrNotFound) {
			f.t.Fatalf("Get after the delete: error = %v, want ErrNotFound", err)
		}
		f.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		if _, err := f.cache.Get(f.t.Context(), f.key, Want{}); !errors.Is(err, store.ErrUnavailable) {
			f.t.Errorf("Get during a later outage: error = %v, want ErrUnavailable", err)
		}
	})
}
