package record

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func TestBusiestEstimatesRatesAmongColdKeys(t *testing.T) {
	run(t, func(f *fixture) {
		const seconds, hotReads, coldReads = 20, 3000, 6000 // per second
		for second := range seconds {
			f.get(Want{})
			for i := range coldReads {
				cold := proto.NewKey("other", proto.KindDocument, fmt.Sprint(second, "/", i))
				f.cache.engine.sampleRead(f.cache.engine.stats.misses.Add(1), cold, time.Now())
				switch i % 6 {
				case 0:
					f.get(Want{})
				case 2:
					f.cache.Hit(f.key, time.Now())
				case 4:
					f.cache.Hits(nil, []proto.Key{f.key}, time.Now())
				}
			}
			time.Sleep(time.Second)
		}
		got := f.cache.engine.Busiest("")
		if len(got) != 1 || got[0].Key != f.key || math.Abs(got[0].Reads-hotReads) > hotReads/5 {
			f.t.Errorf("Busiest() = %+v, want only %s, with about %d reads per second", got, f.key.ID, hotReads)
		}
		if got := f.cache.engine.Busiest("other"); len(got) != 0 {
			f.t.Errorf("Busiest(other) = %+v, want none", got)
		}
		time.Sleep(2 * time.Minute)
		if got := f.cache.engine.Busiest(""); len(got) != 0 {
			f.t.Errorf("two minutes later, Busiest() = %+v, want none", got)
		}
	})
}

func TestContendedCountsWaitsAndConflicts(t *testing.T) {
	run(t, func(f *fixture) {
		conflict := func() {
			if err := f.put(at(2, "two"), store.Absent); err == nil {
				f.t.Fatal("the write did not conflict")
			}
		}
		conflict()
		if got := f.cache.engine.Contended("t"); len(got) != 0 {
			f.t.Errorf("after one conflict, Contended() = %+v, want none", got)
		}
		conflict()
		f.cache.Waited(f.key, nil)
		want := []Ranked{{Key: f.key, Waits: 1, Conflicts: 2}}
		if got := f.cache.engine.Contended("t"); !slices.Equal(got, want) {
			f.t.Errorf("Contended() = %+v, want %+v", got, want)
		}
	})
}

// The records bypass the engine, as if they had been written before a restart.
func TestLargestMatchesTheStore(t *testing.T) {
	run(t, func(f *fixture) {
		e, backing := f.cache.engine, f.store.Store
		var want []Ranked
		for i, size := range rand.Perm(1000) {
			n := at(1, strings.Repeat("x", 10+size))
			if i%7 == 0 {
				n.Deadline = time.Now().Add(-time.Second)
			}
			key := proto.NewKey([]string{"a", "b"}[i%2], proto.KindDocument, fmt.Sprint(i))
			_, err := backing.Put(f.t.Context(), key, n.encode(), store.PutOptions{TTL: store.Forever})
			if err != nil {
				f.t.Fatal(err)
			}
			if i%7 != 0 {
				want = append(want, Ranked{Key: key, Bytes: int64(len(n.encode()))})
			}
		}
		for _, tenant := range []string{"", "b"} {
			want = slices.DeleteFunc(want, func(r Ranked) bool { return tenant != "" && r.Key.Tenant != tenant })
			got := e.Largest(f.t.Context(), backing, tenant, func() []string { return []string{"a", "b"} })
			if !slices.Equal(got.Records, Rank(want, MaxRanked)) || got.Pending || got.FromMemory || got.Error != "" {
				f.t.Errorf("Largest(%q) = %+v, want %+v", tenant, got, Rank(want, MaxRanked))
			}
		}
		if cached := e.Stats().Entries; cached != 0 {
			f.t.Errorf("the scans have cached %d records, want none", cached)
		}
	})
}

// slowLister takes a second for each listing.
type slowLister struct {
	store.Store
	calls int
}

func (s *slowLister) List(ctx context.Context, r store.Range, visit func(proto.Key, store.Record) error) error {
	s.calls++
	time.Sleep(time.Second)
	return store.ListRange(ctx, s.Store, r, visit)
}

func TestLargestRunsOneScanAtATimeAndReusesIt(t *testing.T) {
	run(t, func(f *fixture) {
		source := &slowLister{Store: f.store.Store}
		expect := func(tenant string, pending bool, records, scans int) {
			f.t.Helper()
			got := f.cache.engine.Largest(f.t.Context(), source, tenant, nil)
			synctest.Wait()
			if got.Pending != pending || len(got.Records) != records || source.calls != scans {
				f.t.Errorf("got %+v after %d scans, want pending = %t and %d records after %d",
					got, source.calls, pending, records, scans)
			}
		}
		expect("t", true, 0, 1)
		expect("other", true, 0, 1)
		time.Sleep(9 * time.Second)
		expect("t", false, 1, 1)
		time.Sleep(9 * time.Second)
		expect("t", true, 1, 2)
	})
}

func TestLargestFallsBackToMemory(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		got := f.cache.engine.Largest(f.t.Context(), struct{ store.Store }{f.store}, "t", nil)
		if !got.FromMemory || len(got.Records) != 1 || got.Error != "" {
			f.t.Errorf("Largest() = %+v, want the cached record, marked as such", got)
		}
		f.store.Inject(fake.Get, func(*fake.Op) error { return store.ErrUnavailable })
		time.Sleep(minScanReuse)
		if got := f.cache.engine.Largest(f.t.Context(), struct{ store.Store }{f.store}, "t", nil); got.Error == "" {
			f.t.Errorf("during an outage, Largest() = %+v, want an error", got)
		}
	})
}
