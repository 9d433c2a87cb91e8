package etcd_test

import (
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/etcd"
)

// Backing up a large store takes longer than etcd's compaction window.
func TestSnapshotSurvivesCompaction(t *testing.T) {
	testkit.Integration(t)
	server := start(t)
	s := server.open(t, etcd.Options{Prefix: "p/", SweepInterval: 5 * time.Millisecond, Compact: true})
	const all = 500 // several pages
	for i := range all {
		put(t, s, fmt.Sprintf("%03d", i), time.Hour)
	}
	began, err := server.client.Get(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	removed := func(revision int64) bool {
		if _, err := s.Put(t.Context(), key("499"), []byte("changed"), store.PutOptions{TTL: time.Hour}); err != nil {
			t.Fatal(err)
		}
		_, err := server.client.Get(t.Context(), "a", clientv3.WithRev(revision))
		return err != nil
	}
	found := 0
	err = store.Snapshot(t.Context(), s, func(_ proto.Key, value []byte, _ time.Time) error {
		if found++; found == 1 {
			testkit.WaitFor(t, maxWait, "old revisions are removed", func() bool {
				return removed(began.Header.Revision)
			})
			for range 100 {
				removed(0)
				time.Sleep(time.Millisecond)
			}
		}
		if string(value) != "value" {
			t.Errorf("Snapshot visited %q, want the value from before it began", value)
		}
		return nil
	})
	if err != nil || found != all {
		t.Errorf("Snapshot = %d records, %v, want %d", found, err, all)
	}
	now, err := server.client.Get(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	testkit.WaitFor(t, maxWait, "later revisions are removed after the snapshot", func() bool {
		return removed(now.Header.Revision)
	})
}
