package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"

	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/etcd"
)

// faulty is a client that drops and delays proposals and their responses.
type faulty struct {
	clientv3.KV
	slow time.Duration  // latency of each proposal; if 0, inject random faults instead
	late sync.WaitGroup // proposals delivered after their timeout
}

type faultyTxn struct {
	clientv3.Txn
	on *faulty
}

func (f *faulty) Txn(context.Context) clientv3.Txn {
	// Canceling the context does not stop a proposal that has already left the client.
	return faultyTxn{f.KV.Txn(context.Background()), f}
}

func (t faultyTxn) If(cs ...clientv3.Cmp) clientv3.Txn   { return faultyTxn{t.Txn.If(cs...), t.on} }
func (t faultyTxn) Then(ops ...clientv3.Op) clientv3.Txn { return faultyTxn{t.Txn.Then(ops...), t.on} }
func (t faultyTxn) Else(ops ...clientv3.Op) clientv3.Txn { return faultyTxn{t.Txn.Else(ops...), t.on} }

func (t faultyTxn) Commit() (*clientv3.TxnResponse, error) {
	if t.on.slow > 0 {
		time.Sleep(t.on.slow)
		return t.Txn.Commit()
	}
	switch rand.IntN(10) {
	case 0: // the response is lost
		_, _ = t.Txn.Commit()
		return nil, rpctypes.ErrTimeout
	case 1: // the proposal arrives late, possibly after its retries
		t.on.late.Go(func() {
			time.Sleep(rand.N(100 * time.Millisecond))
			_, _ = t.Txn.Commit()
		})
		return nil, rpctypes.ErrTimeout
	case 2: // the proposal is lost
		return nil, rpctypes.ErrTimeoutDueToLeaderFail
	case 3:
		return nil, rpctypes.ErrTooManyRequests
	}
	return t.Txn.Commit()
}

// openFaulty returns a store on top of a faulty client.
func (s *server) openFaulty(t testing.TB, slow time.Duration) *etcd.Store {
	client := clientv3.NewCtxClient(context.Background())
	faults := &faulty{KV: s.client.KV, slow: slow}
	client.KV = faults
	t.Cleanup(faults.late.Wait)
	opened := etcd.New(etcd.Options{})
	opened.Use(client, nil)
	t.Cleanup(func() {
		if err := opened.Close(); err != nil {
			t.Error(err)
		}
	})
	return opened
}

// TestProposerAppliesWritesOnce increments counters while proposals and responses are dropped or delayed. Every
// increment must be applied exactly once, and no deleted record may reappear.
func TestProposerAppliesWritesOnce(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	server := start(t)
	stores := []*etcd.Store{server.openFaulty(t, 0), server.openFaulty(t, 0), server.openFaulty(t, 0)}
	const workers, each, counters = 24, 30, 4
	for i := range counters {
		_, err := stores[0].Put(t.Context(), key(fmt.Sprint("counter ", i)), []byte("0"),
			store.PutOptions{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
	}
	var running sync.WaitGroup
	for w := range workers {
		running.Go(func() {
			s := stores[w%len(stores)]
			for n := range each {
				if err := increment(t.Context(), s, key(fmt.Sprint("counter ", n%counters))); err != nil {
					t.Error(err)
				}
				if err := createAndDelete(t.Context(), s, key(fmt.Sprint("short ", w, " ", n))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	running.Wait()
	time.Sleep(200 * time.Millisecond) // let the last delayed proposals arrive
	sum := 0
	for i := range counters {
		sum += value(t, stores[0], key(fmt.Sprint("counter ", i)))
	}
	if sum != workers*each {
		t.Errorf("sum of the counters = %d, want %d", sum, workers*each)
	}
	if n := server.count(t, "r/t/d/short"); n != 0 {
		t.Errorf("%d deleted records reappeared, want 0", n)
	}
}

// TestProposerChecksEachPin sends writes with a matching pin, another pin and none at the same time, while proposals
// and responses are dropped or delayed. Only those with the other pin must be refused.
func TestProposerChecksEachPin(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	server := start(t)
	s := server.openFaulty(t, 0)
	pins := []store.Pin{{Tenant: "t", ID: "current"}, {Tenant: "t", ID: "former"}, {}}
	_, err := s.Put(t.Context(), pins[0].Key(), []byte("current"), store.PutOptions{TTL: store.Forever})
	if err != nil {
		t.Fatal(err)
	}
	const workers, each = 12, 15
	var running sync.WaitGroup
	for w := range workers {
		running.Go(func() {
			pin := pins[w%len(pins)]
			var want error
			if pin.ID == "former" {
				want = store.ErrReplaced
			}
			for n := range each {
				_, err := s.Put(store.WithPin(t.Context(), pin), key(fmt.Sprint("pinned ", w, " ", n)), nil,
					store.PutOptions{CAS: store.Absent, TTL: time.Hour})
				if !errors.Is(err, want) {
					t.Errorf("Put with pin %q = %v, want %v", pin.ID, err, want)
				}
			}
		})
	}
	running.Wait()
	if got, want := server.count(t, "r/t/d/pinned"), workers*each*2/3; int(got) != want {
		t.Errorf("records written = %d, want %d", got, want)
	}
}

// TestWriterFillsBatchesWithinLimits checks that full batches of pinned writes stay within etcd's default limit on
// operations, and that the writer survives a batch whose writes were all withdrawn.
func TestWriterFillsBatchesWithinLimits(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	s := start(t).openFaulty(t, 20*time.Millisecond)
	pin, forever := store.Pin{Tenant: "t", ID: "current"}, store.PutOptions{TTL: store.Forever}
	if _, err := s.Put(t.Context(), pin.Key(), []byte(pin.ID), forever); err != nil {
		t.Fatal(err)
	}
	ctx := store.WithPin(t.Context(), pin)
	for range 3 {
		brief, cancel := context.WithTimeout(ctx, 2*time.Millisecond)
		_, _ = s.Put(brief, key("abandoned"), nil, forever) // the first is in flight; the others are withdrawn
		cancel()
	}
	time.Sleep(100 * time.Millisecond) // let the writer find them
	var running sync.WaitGroup
	for i := range 400 {
		running.Go(func() {
			if _, err := s.Put(ctx, key(strconv.Itoa(i)), nil, store.PutOptions{TTL: time.Hour}); err != nil {
				t.Errorf("Put = %v, want nil", err)
			}
		})
	}
	running.Wait()
	largest := make([]store.Change, store.PortableChanges)
	for i := range largest {
		largest[i] = store.Change{Verb: store.Put, Key: key(fmt.Sprint("part ", i))}
		largest[i].TTL = time.Hour
	}
	if _, err := s.Transact(ctx, largest); err != nil {
		t.Errorf("Transact of %d changes = %v, want nil", len(largest), err)
	}
}

// TestProposerToleratesSlowServer checks writes that take longer than the resend timeout.
func TestProposerToleratesSlowServer(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	s := start(t).openFaulty(t, 1500*time.Millisecond)
	put(t, s, "counter", time.Hour)
	_, err := s.Put(t.Context(), key("counter"), nil, store.PutOptions{CAS: store.Absent, TTL: time.Hour})
	if !errors.Is(err, store.ErrConflict) {
		t.Errorf("Put(Absent) of an existing key = %v, want ErrConflict", err)
	}
}

func increment(ctx context.Context, s store.Store, key proto.Key) error {
	for {
		rec, err := s.Get(ctx, key)
		if err != nil {
			return err
		}
		n, _ := strconv.Atoi(string(rec.Value))
		_, err = s.Put(ctx, key, []byte(strconv.Itoa(n+1)), store.PutOptions{CAS: rec.CAS, TTL: time.Hour})
		if !errors.Is(err, store.ErrConflict) {
			return err
		}
	}
}

func createAndDelete(ctx context.Context, s store.Store, key proto.Key) error {
	cas, err := s.Put(ctx, key, []byte("v"), store.PutOptions{CAS: store.Absent, TTL: time.Hour})
	if err != nil {
		return err
	}
	return s.Delete(ctx, key, cas)
}

func value(t testing.TB, s store.Store, key proto.Key) int {
	t.Helper()
	rec, err := s.Get(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(string(rec.Value))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// kindOf returns the store error that err wraps.
func kindOf(err error) error {
	for _, kind := range []error{store.ErrAmbiguous, store.ErrUnavailable, store.ErrConflict, store.ErrNotFound} {
		if errors.Is(err, kind) {
			return kind
		}
	}
	return err
}

func TestFullServerAllowsReadsAndDeletes(t *testing.T) {
	t.Parallel()
	server, _ := startWith(t, func(config *embed.Config) { config.QuotaBackendBytes = 2 << 20 })
	s := server.open(t, etcd.Options{})
	var written []proto.Key
	var err error
	for i := 0; err == nil; i++ {
		next := key(fmt.Sprint(i))
		if _, err = s.Put(t.Context(), next, make([]byte, 100<<10), store.PutOptions{TTL: time.Hour}); err == nil {
			written = append(written, next)
		}
	}
	var refused *store.RefusedError
	if !errors.As(err, &refused) || !strings.Contains(refused.Reason, "full") || !errors.Is(err, store.ErrNoSpace) {
		t.Fatalf("Put after %d records = %v, want a RefusedError for a full store", len(written), err)
	}
	if _, err := s.Get(t.Context(), written[0]); err != nil {
		t.Error(err)
	}
	if err := s.Delete(t.Context(), written[0], store.Any); err != nil {
		t.Error(err)
	}
	if err := s.Delete(t.Context(), written[0], store.Any); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("second Delete = %v, want ErrNotFound", err)
	}
	if _, err := s.Get(t.Context(), written[0]); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("Get after Delete = %v, want ErrNotFound", err)
	}
	for _, key := range written[1:] { // acknowledged writes must survive
		if _, err := s.Get(t.Context(), key); err != nil {
			t.Error(err)
		}
	}
}
