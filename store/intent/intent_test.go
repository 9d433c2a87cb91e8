package intent_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"klatch/proto"
	"klatch/store"
	"klatch/store/intent"
	"klatch/store/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestConformance(t *testing.T) {
	t.Parallel()
	storetest.Run(t, storetest.Harness{Open: func(t *testing.T) store.Store { return open(t) }})
}

func key(id string) proto.Key { return proto.NewKey("t", proto.KindDocument, id) }

func hourly(cas store.CAS) store.PutOptions { return store.PutOptions{CAS: cas, TTL: time.Hour} }

// contents returns the values of the records, as a reader sees them.
func contents(t *testing.T, s *intent.Store, ids ...string) string {
	t.Helper()
	all := ""
	for _, id := range ids {
		record, err := s.Get(t.Context(), key(id))
		switch {
		case errors.Is(err, store.ErrNotFound):
			all += "- "
		case err != nil:
			t.Fatal(err)
		default:
			all += string(record.Value) + " "
		}
	}
	return all
}

// TestTransactRecoversFromCrash crashes the coordinator after each step of a transaction in turn.
func TestTransactRecoversFromCrash(t *testing.T) {
	ids := []string{"changed", "created", "deleted", "checked", "absent"}
	const before, after = "1 - 3 4 - ", "new new - 4 - "
	outcomes := map[string]int{}
	for steps, done := int64(0), false; !done; steps++ {
		synctest.Test(t, func(t *testing.T) {
			b := newBase()
			survivor := intent.New(b, nil)
			cas := map[string]store.CAS{}
			for _, r := range [][2]string{{"changed", "1"}, {"deleted", "3"}, {"checked", "4"}} {
				written, err := survivor.Put(t.Context(), key(r[0]), []byte(r[1]), hourly(store.Absent))
				if err != nil {
					t.Fatal(err)
				}
				cas[r[0]] = written
			}
			var count atomic.Int64
			dying := intent.New(&link{base: b, next: func() fate {
				if count.Add(1) > steps {
					return dead
				}
				return fine
			}}, nil)
			written, err := dying.Transact(t.Context(), []store.Change{
				{Verb: store.Put, Key: key("changed"), Value: []byte("new"), PutOptions: hourly(cas["changed"])},
				{Verb: store.Put, Key: key("created"), Value: []byte("new"), PutOptions: hourly(store.Absent)},
				{Verb: store.Delete, Key: key("deleted"), PutOptions: store.PutOptions{CAS: cas["deleted"]}},
				{Verb: store.Check, Key: key("checked"), PutOptions: store.PutOptions{CAS: cas["checked"]}},
				{Verb: store.Check, Key: key("absent"), PutOptions: store.PutOptions{CAS: store.Absent}},
			})
			dying.Close()
			done = count.Load() <= steps

			seen := contents(t, survivor, ids...)
			outcomes[seen]++
			if seen != before && seen != after || err == nil && seen != after {
				t.Errorf("crash after %d steps: records = %q, Transact = %v, want all or nothing", steps, seen, err)
			}
			if record, err := survivor.Get(t.Context(), key("checked")); err != nil || record.CAS != cas["checked"] {
				t.Errorf("crash after %d steps: Get(checked) = CAS %d, %v, want CAS %d",
					steps, record.CAS, err, cas["checked"])
			}
			// Writing one record resolves the whole transaction. The old CAS is still a valid precondition.
			if _, err := survivor.Put(t.Context(), key("checked"), []byte("4"), hourly(cas["checked"])); err != nil {
				t.Errorf("crash after %d steps: Put = %v, want nil", steps, err)
			}
			if again := contents(t, survivor, ids...); again != seen {
				t.Errorf("crash after %d steps: recovery changed %q to %q", steps, seen, again)
			}
			time.Sleep(time.Minute) // the survivor replaces the other intents
			if err == nil {
				if _, err := survivor.Put(t.Context(), key("changed"), nil, hourly(written[0])); err != nil {
					t.Errorf("crash after %d steps: Put with the CAS from Transact = %v, want nil", steps, err)
				}
			}
			time.Sleep(2 * time.Hour)
			if left := b.left(); left > 0 {
				t.Errorf("crash after %d steps: %d records never expired, want 0", steps, left)
			}
		})
	}
	t.Logf("outcomes: %v", outcomes)
	if outcomes[before] == 0 || outcomes[after] == 0 {
		t.Errorf("outcomes = %v, want both rollbacks and commits", outcomes)
	}
}

// TestTransactIsAtomicUnderFaults transfers amounts between accounts from several nodes while injecting every kind of
// fault. A transactional read of all accounts must always see the same total.
func TestTransactIsAtomicUnderFaults(t *testing.T) {
	for seed := range uint64(6) {
		synctest.Test(t, func(t *testing.T) { sumStays(t, seed) })
	}
}

const accounts, opening = 4, 100

func sumStays(t *testing.T, seed uint64) {
	b := newBase()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var running sync.WaitGroup
	var moved, seen atomic.Int64
	for i := range accounts {
		_, err := intent.New(b, nil).Put(ctx, key(strconv.Itoa(i)), []byte(strconv.Itoa(opening)), hourly(store.Absent))
		if err != nil {
			t.Fatal(err)
		}
	}
	var links []*link
	for node := range uint64(4) {
		var mu sync.Mutex
		random := rand.New(rand.NewPCG(seed, node))
		l := &link{base: b, next: func() fate {
			mu.Lock()
			delay, fault, kind := random.IntN(1000), random.IntN(15) == 0, lost+fate(random.IntN(4))
			mu.Unlock()
			// Sleep outside the lock: the fake clock stalls while a goroutine waits for a mutex.
			time.Sleep(time.Duration(delay) * time.Microsecond)
			if !fault {
				return fine
			}
			return kind
		}}
		links = append(links, l)
		s := intent.New(l, nil)
		running.Go(func() {
			random := rand.New(rand.NewPCG(seed, node+100))
			for range 120 {
				from := random.IntN(accounts)
				to := (from + 1 + random.IntN(accounts-1)) % accounts
				err := store.ErrConflict
				for errors.Is(err, store.ErrConflict) || errors.Is(err, store.ErrUnavailable) && ctx.Err() == nil {
					err = transfer(ctx, s, strconv.Itoa(from), strconv.Itoa(to))
				}
				if err == nil {
					moved.Add(1)
				}
				if sum, ok := total(ctx, s); ok && sum != accounts*opening {
					t.Errorf("seed %d: total = %d, want %d", seed, sum, accounts*opening)
				} else if ok {
					seen.Add(1)
				}
			}
			s.Close()
		})
	}
	running.Wait()
	for _, l := range links {
		l.waiting.Wait()
	}
	s := intent.New(b, nil)
	for i := range accounts { // resolves any leftover transactions
		err := transfer(ctx, s, strconv.Itoa(i), strconv.Itoa((i+1)%accounts))
		if err != nil && !errors.Is(err, store.ErrConflict) {
			t.Errorf("seed %d: transfer: %v", seed, err)
		}
	}
	s.Close()
	if sum, ok := total(ctx, s); !ok || sum != accounts*opening {
		t.Errorf("seed %d: final total = %d, want %d", seed, sum, accounts*opening)
	}
	t.Logf("seed %d: %d transfers, %d sums, %d records are left", seed, moved.Load(), seen.Load(), b.left())
	if time.Sleep(2 * time.Hour); b.left() > 0 {
		t.Errorf("seed %d: %d records have not expired", seed, b.left())
	}
	if moved.Load() < 400 || seen.Load() < 20 {
		t.Errorf("seed %d: got %d transfers and %d totals, want at least 400 and 20", seed, moved.Load(), seen.Load())
	}
}

func amount(ctx context.Context, s *intent.Store, id string) (int, store.CAS, error) {
	record, err := s.Get(ctx, key(id))
	if err != nil {
		return 0, 0, err
	}
	n, err := strconv.Atoi(string(record.Value))
	return n, record.CAS, err
}

func transfer(ctx context.Context, s *intent.Store, from, to string) error {
	a, aCAS, err := amount(ctx, s, from)
	if err != nil {
		return err
	}
	b, bCAS, err := amount(ctx, s, to)
	if err != nil {
		return err
	}
	_, err = s.Transact(ctx, []store.Change{
		{Verb: store.Put, Key: key(from), Value: fmt.Append(nil, a-1), PutOptions: hourly(aCAS)},
		{Verb: store.Put, Key: key(to), Value: fmt.Append(nil, b+1), PutOptions: hourly(bCAS)},
	})
	return err
}

// total returns a consistent sum of all accounts, or false if one changed during the read.
func total(ctx context.Context, s *intent.Store) (int, bool) {
	sum, checks := 0, []store.Change(nil)
	for i := range accounts {
		n, cas, err := amount(ctx, s, strconv.Itoa(i))
		if err != nil {
			return 0, false
		}
		sum += n
		checks = append(checks, store.Change{
			Verb: store.Check, Key: key(strconv.Itoa(i)), PutOptions: store.PutOptions{CAS: cas},
		})
	}
	_, err := s.Transact(ctx, checks)
	return sum, err == nil
}
