package monitor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// broken is a memory store with injectable latency and outages. All fields are safe for concurrent use.
type broken struct {
	*memory.Store
	out     atomic.Bool           // fail all operations
	refuses atomic.Pointer[error] // returned by all writes
	full    atomic.Bool           // only small records fit
	slow    atomic.Int64          // latency of each operation
	reads   atomic.Int64          // number of reads
	running atomic.Int64
	most    atomic.Int64 // peak concurrency
}

func (b *broken) begin(ctx context.Context) (end func(), err error) {
	for n := b.running.Add(1); ; {
		if most := b.most.Load(); n <= most || b.most.CompareAndSwap(most, n) {
			break
		}
	}
	end = func() { b.running.Add(-1) }
	if clock.Sleep(ctx, time.Duration(b.slow.Load())) != nil {
		return end, fmt.Errorf("%w: %w", store.ErrAmbiguous, ctx.Err())
	}
	if b.out.Load() {
		return end, fmt.Errorf("%w: test", store.ErrUnavailable)
	}
	return end, nil
}

func (b *broken) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	b.reads.Add(1)
	end, err := b.begin(ctx)
	defer end()
	if err != nil {
		return store.Record{}, fmt.Errorf("%w: %v", store.ErrUnavailable, err)
	}
	return b.Store.Get(ctx, key)
}

var errFull = &store.RefusedError{Reason: "the disk of the store is full: make room on it", Cause: store.ErrNoSpace}

func (b *broken) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	end, err := b.begin(ctx)
	defer end()
	if err != nil {
		return 0, err
	}
	if refused := b.refuses.Load(); refused != nil {
		return 0, *refused
	}
	if b.full.Load() && len(value) > 100 {
		return 0, errFull
	}
	return b.Store.Put(ctx, key, value, opts)
}

var key = proto.NewKey("t", proto.KindSession, "a")

func observed(t *testing.T, test func(t *testing.T, backing *broken, s *Store)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		backing := &broken{Store: memory.New(memory.Options{})}
		s := New(Options{Store: backing, Probe: proto.NodeKey("t", "#probe"), Problems: health.New(zap.NewNop())})
		defer s.Close()
		synctest.Wait()
		test(t, backing, s)
	})
}

// problem returns the text of an active problem, or "".
func (s *Store) problem(kind health.Kind) string {
	for _, p := range s.opts.Problems.Now() {
		if p.Kind == kind {
			return p.Text
		}
	}
	return ""
}

func put(t *testing.T, s *Store, size int) error {
	_, err := s.Put(t.Context(), key, make([]byte, size), store.PutOptions{TTL: time.Hour})
	return err
}

func TestStoreIsDownUntilFirstResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := &broken{Store: memory.New(memory.Options{})}
		backing.out.Store(true)
		s := New(Options{Store: backing, Probe: key})
		defer s.Close()
		time.Sleep(5 * time.Second)
		if !s.Down() {
			t.Error("Down() before the first response = false, want true")
		}
		backing.out.Store(false)
		begin := time.Now()
		<-s.Up()
		if took := time.Since(begin); took > 250*time.Millisecond || s.Down() {
			t.Errorf("recovery detected after %s, want the store up within 250ms", took)
		}
	})
}

func TestStoreDetectsOutageWhileIdle(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		synctest.Wait()
		backing.out.Store(true)
		time.Sleep(2*time.Second + time.Millisecond)
		if !s.Down() {
			t.Error("Down() after two seconds = false, want true")
		}
	})
}

func TestBreakerLimitsProbes(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		synctest.Wait()
		backing.out.Store(true)
		reads, own := backing.reads.Load(), int64(0)
		for range 1000 {
			_, _ = s.Get(t.Context(), key)
			own++
			time.Sleep(time.Millisecond)
		}
		if n := backing.reads.Load() - reads - own; n > 5 {
			t.Errorf("got %d probes in a second, want at most 5", n)
		}
	})
}

func TestBreakerProbesAfterFailure(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		synctest.Wait()
		backing.out.Store(true)
		if _, err := s.Get(t.Context(), key); err == nil {
			t.Fatal("Get during the outage = nil, want an error")
		}
		time.Sleep(250 * time.Millisecond)
		synctest.Wait()
		if !s.Down() {
			t.Error("Down() = false, want true")
		}
	})
}

func TestBreakerDoesNotProbeBusyStore(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		synctest.Wait()
		reads := backing.reads.Load()
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			if err := put(t, s, 1); err != nil {
				t.Fatal(err)
			}
			if _, err := s.Get(t.Context(), key); err != nil {
				t.Fatal(err)
			}
		}
		if n := backing.reads.Load() - reads - 100; n > 0 {
			t.Errorf("got %d probes of a busy store, want 0", n)
		}
	})
}

func TestStoreIsReadOnlyWhileWritesAreRefused(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		refusal := error(errFull)
		backing.refuses.Store(&refusal)
		time.Sleep(writeIdle + checkInterval) // detected without any request
		synctest.Wait()
		if text := s.problem(health.StoreReadOnly); !strings.Contains(text, "the disk of the store is full") ||
			s.Down() {
			t.Errorf("problem = %q, Down() = %v, want a full disk and false", text, s.Down())
		}
		var refused *store.RefusedError
		if err := put(t, s, 1); !errors.As(err, &refused) || !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("Put = %v, want a RefusedError", err)
		}
		if _, err := s.Get(t.Context(), key); !errors.Is(err, store.ErrNotFound) {
			t.Errorf("Get = %v, want ErrNotFound", err)
		}
		backing.refuses.Store(nil)
		time.Sleep(retryInterval)
		synctest.Wait()
		if err := put(t, s, 1); err != nil || len(s.opts.Problems.Now()) > 0 {
			t.Errorf("Put after recovery = %v with problems %v, want nil and none", err, s.opts.Problems.Now())
		}
	})
}

func TestBreakerRejectionIsNotAmbiguous(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		lost := fmt.Errorf("%w: test", store.ErrAmbiguous)
		backing.refuses.Store(&lost)
		if err := put(t, s, 1); !errors.Is(err, store.ErrAmbiguous) {
			t.Errorf("first Put = %v, want ErrAmbiguous", err)
		}
		synctest.Wait()
		if err := put(t, s, 1); !errors.Is(err, store.ErrUnavailable) || errors.Is(err, store.ErrAmbiguous) {
			t.Errorf("second Put = %v, want an unambiguous ErrUnavailable", err)
		}
	})
}

// A nearly full disk may still have room for the small probe records.
func TestStoreReportsRefusalsDespiteProbes(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		backing.full.Store(true)
		for range 3 {
			if err := put(t, s, 1000); !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("large Put = %v, want ErrUnavailable", err)
			}
			synctest.Wait()
			if text := s.problem(health.StoreReadOnly); !strings.Contains(text, "full") {
				t.Errorf("problem = %q, want a full disk", text)
			}
			if err := put(t, s, 1); err != nil {
				t.Errorf("small Put = %v, want nil", err)
			}
			time.Sleep(time.Second)
		}
		time.Sleep(writeIdle)
		synctest.Wait()
		if text := s.problem(health.StoreReadOnly); text != "" {
			t.Errorf("problem after the refusals stopped = %q, want none", text)
		}
	})
}

// A full store still saves existing sessions, so it is not read-only.
func TestFullStoreIsNotReadOnly(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		var full error = &store.RefusedError{Reason: "the store is full", Cause: store.ErrFull}
		backing.refuses.Store(&full)
		if err := put(t, s, 1); !errors.Is(err, store.ErrFull) {
			t.Errorf("Put = %v, want ErrFull", err)
		}
		synctest.Wait()
		if text := s.problem(health.StoreReadOnly); text != "" {
			t.Errorf("problem = %q, want none", text)
		}
	})
}

// Each operation takes 5 s. Clients send 100 requests per second, each a read and a write with a 2 s timeout.
func TestBreakerFailsFastAndRecoversQuickly(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		var clients sync.WaitGroup
		var waited, failed atomic.Int64 // since load was last called
		request := func() {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			_, read := s.Get(ctx, key)
			_, write := s.Put(ctx, key, nil, store.PutOptions{TTL: time.Hour})
			if write != nil || !errors.Is(read, store.ErrNotFound) && read != nil {
				failed.Add(1)
			}
			if time.Since(began) > 10*time.Millisecond {
				waited.Add(1)
			}
		}
		load := func(d time.Duration) (waiting, failing int64) {
			waited.Store(0)
			failed.Store(0)
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
				clients.Go(request)
			}
			return waited.Load(), failed.Load()
		}
		defer clients.Wait()

		load(time.Second)
		backing.slow.Store(int64(5 * time.Second))
		load(8 * time.Second) // long enough for the breakers to open and blocked requests to finish
		if waiting, failing := load(time.Minute); waiting > 0 || failing < 5900 {
			t.Errorf("%d requests waited and %d failed, want 0 and at least 5900", waiting, failing)
		}
		if s.problem(health.StoreDown) == "" {
			t.Error("got no store-down problem, want one")
		}
		backing.slow.Store(0)
		backing.most.Store(0)
		load(time.Second)
		if waiting, failing := load(time.Second); waiting+failing > 0 || len(s.opts.Problems.Now()) > 0 {
			t.Errorf("after recovery, %d requests waited and %d failed with problems %v, want none",
				waiting, failing, s.opts.Problems.Now())
		}
		if most := backing.most.Load(); most > 60 {
			t.Errorf("peak concurrency after recovery = %d, want at most 60", most)
		}
	})
}

func TestRecoveringCoversWritesThatLagBehindReads(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		check := func(when string, after time.Duration, want bool) {
			t.Helper()
			if time.Sleep(after); s.Recovering() != want {
				t.Errorf("Recovering() %s = %t, want %t", when, !want, want)
			}
		}
		check("at the start", time.Second, false)
		backing.out.Store(true)
		check("in an outage", 10*time.Second, false)
		backing.refuses.Store(new(store.ErrUnavailable))
		backing.out.Store(false)
		check("once reads work", 2*retryInterval, true)
		check("if writes keep failing", retryInterval+probeTimeout, false)
	})
}

func TestCounts(t *testing.T) {
	observed(t, func(t *testing.T, backing *broken, s *Store) {
		cas, _ := s.Put(t.Context(), key, nil, store.PutOptions{TTL: time.Hour, CAS: store.Absent})
		_, _ = s.Put(t.Context(), key, nil, store.PutOptions{TTL: time.Hour, CAS: store.Absent})
		_, _ = s.Put(t.Context(), key, nil, store.PutOptions{})
		_, _ = s.Get(t.Context(), key)
		_ = s.Delete(t.Context(), key, cas)
		_, _ = s.Get(t.Context(), key)
		document := proto.Key{Tenant: key.Tenant, Kind: proto.KindDocument, ID: "d"}
		_, _ = s.GetMany(t.Context(), []proto.Key{key, document, {Tenant: key.Tenant, Kind: key.Kind, ID: "other"}})
		backing.out.Store(true)
		_, _ = s.Get(t.Context(), key)
		want := map[string]uint64{
			"session get_many ok": 2, "document get_many ok": 1,
			"session put ok": 1, "session put conflict": 1, "session put refused": 1, "session get ok": 1,
			"session delete ok": 1, "session get not_found": 1, "session get unavailable": 1,
		}
		got := map[string]uint64{}
		for _, c := range s.Counts() {
			got[c.Kind+" "+c.Verb+" "+c.Outcome] = c.N
		}
		if !maps.Equal(got, want) {
			t.Errorf("Counts() = %v, want %v", got, want)
		}
	})
}

func TestStoreForwardsList(t *testing.T) {
	observed(t, func(t *testing.T, _ *broken, s *Store) {
		if _, err := s.Put(t.Context(), key, nil, store.PutOptions{TTL: time.Hour}); err != nil {
			t.Fatal(err)
		}
		var found []proto.Key
		err := store.List(t.Context(), s, proto.NewKey(key.Tenant, key.Kind, ""),
			func(key proto.Key, _ store.Record) error {
				found = append(found, key)
				return nil
			})
		if err != nil || len(found) != 1 || found[0] != key {
			t.Errorf("List = %v, %v, want only the stored key", found, err)
		}
	})
	without := New(Options{Store: struct{ store.Store }{memory.New(memory.Options{})}, Probe: key})
	defer without.Close()
	if err := store.List(t.Context(), without, key, nil); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("List on a store without List = %v, want ErrUnsupported", err)
	}
}
