package etcd_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/etcd"
)

func TestPrunerLeavesOneEntryPerSession(t *testing.T) {
	// A node knows the old deadline only if it has made the previous write.
	for _, nodes := range []int{1, 2} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			server, clock := start(t), newClock()
			var stores []*etcd.Store
			for range nodes {
				stores = append(stores, server.open(t, etcd.Options{Prefix: "p/", Now: clock.Now}))
			}
			opts := store.PutOptions{CAS: store.Absent, TTL: 14 * 24 * time.Hour}
			for save := range 13 * 8 {
				clock.Advance(3 * time.Hour)
				var err error
				if opts.CAS, err = stores[save%nodes].Put(t.Context(), key("a"), nil, opts); err != nil {
					t.Fatal(err)
				}
			}
			testkit.WaitFor(t, maxWait, "one index entry is left", func() bool { return server.count(t, "p/e/") == 1 })
			if err := stores[0].Delete(t.Context(), key("a"), opts.CAS); err != nil {
				t.Fatal(err)
			}
			testkit.WaitFor(t, maxWait, "no index entry is left", func() bool { return server.count(t, "p/e/") == 0 })
		})
	}
}

// Eviction deletes a key to make room in the store, however soon the key would expire.
func TestPrunerDeletesEntryOfDeletedRecord(t *testing.T) {
	t.Parallel()
	server := start(t)
	s := server.open(t, etcd.Options{Now: newClock().Now})
	put(t, s, "a", time.Minute)
	if err := s.Delete(t.Context(), key("a"), store.Any); err != nil {
		t.Fatal(err)
	}
	testkit.WaitFor(t, maxWait, "no index entry is left", func() bool { return server.count(t, "e/") == 0 })
}

// 0.1.0 kept the index entries of a record's earlier deadlines, even after a delete.
func TestFullStorePrunesEntriesOfOldRelease(t *testing.T) {
	t.Parallel()
	server, clock := start(t), newClock()
	put(t, server.open(t, etcd.Options{Now: clock.Now, SweepInterval: time.Hour}), "live", 7*24*time.Hour)
	for day := range 14 {
		deadline := clock.Now().Add(time.Duration(day+1) * 24 * time.Hour)
		bucket := binary.BigEndian.AppendUint32([]byte("e/"), uint32(deadline.Unix()/(15*60)))
		for _, id := range []string{"live", "deleted"} {
			if _, err := server.client.Put(t.Context(), string(bucket)+key(id).Wire(), ""); err != nil {
				t.Fatal(err)
			}
		}
	}
	server.open(t, etcd.Options{
		Now: clock.Now, SweepInterval: 10 * time.Millisecond,
		Fullness: func(context.Context) (float64, error) { return 1, nil },
	})
	testkit.WaitFor(t, maxWait, "one index entry is left", func() bool { return server.count(t, "e/") == 1 })
	server.checkIndex(t)
}

// Two nodes move deadlines back and forth across the edges of buckets, while their pruners and sweepers run.
func TestPrunerKeepsEveryRecordIndexed(t *testing.T) {
	t.Parallel()
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	server, clock := start(t), newClock()
	opts := etcd.Options{Now: clock.Now, SweepInterval: 3 * time.Millisecond}
	stores := []*etcd.Store{server.open(t, opts), server.open(t, opts)}
	for range 1500 {
		s := stores[random.IntN(len(stores))]
		change := store.Change{Verb: store.Put, Key: key(fmt.Sprint(random.IntN(4)))}
		change.TTL = time.Duration(2+random.IntN(3))*15*time.Minute - time.Duration(random.IntN(2))*time.Millisecond
		if found, err := stores[0].Get(t.Context(), change.Key); err == nil && random.IntN(4) > 0 {
			change.CAS = found.CAS
		}
		switch random.IntN(12) {
		case 0:
			change.Verb = store.Delete
		case 1:
			change.TTL = store.Forever
		case 2:
			change.CAS = store.Absent
		case 3:
			clock.Advance(15 * time.Minute)
		}
		if _, err := s.Transact(t.Context(), []store.Change{change}); err != nil && !errors.Is(err, store.ErrConflict) {
			t.Fatal(err)
		}
		server.checkIndex(t)
	}
}

// checkIndex checks that each expiring record has the index entry by which the sweeper finds it.
func (s *server) checkIndex(t *testing.T) {
	t.Helper()
	all, err := s.client.Get(t.Context(), "", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, kv := range all.Kvs { // the index sorts before the records
		seen[string(kv.Key)] = true
		name, isRecord := strings.CutPrefix(string(kv.Key), "r/")
		if !isRecord {
			continue
		}
		const never, bucketMillis = 1<<56 - 1, 15 * 60 * 1000
		deadline := binary.BigEndian.Uint64(kv.Value) >> 8
		entry := string(binary.BigEndian.AppendUint32([]byte("e/"), uint32(deadline/bucketMillis))) + name
		if deadline != never && !seen[entry] {
			t.Fatalf("record %s lacks the index entry %q", name, entry)
		}
	}
}
