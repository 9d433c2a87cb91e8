package embedded

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/features"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.uber.org/zap"

	"klatch/internal/testkit"
)

// database is etcd's key-value store without a server.
type database struct {
	kv           mvcc.KV
	data         backend.Backend
	path         string
	sizes        []int64 // of the file, before each commit
	beforeCommit func()  // optional
}

// OnPreCommitUnsafe implements backend.Hooks.
func (d *database) OnPreCommitUnsafe(backend.UnsafeReadWriter) {
	d.sizes = append(d.sizes, d.data.Size())
	if d.beforeCommit != nil {
		d.beforeCommit()
	}
}

// openDatabase opens a file with the given content.
func openDatabase(t *testing.T, content []byte) *database {
	d := &database{path: filepath.Join(t.TempDir(), "db")}
	if err := os.WriteFile(d.path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	config := backend.DefaultBackendConfig(zap.NewNop())
	config.Path = d.path
	config.BatchInterval = time.Hour
	config.UnsafeNoFsync = true
	config.Hooks = d
	d.data = backend.New(config)
	d.kv = mvcc.New(zap.NewNop(), d.data, &lease.FakeLessor{}, mvcc.StoreConfig{})
	t.Cleanup(func() {
		_ = d.kv.Close()
		_ = d.data.Close()
	})
	return d
}

// newDatabase returns a database with a reproducible history of writes and deletes for each of the value sizes.
func newDatabase(t *testing.T, valueSizes ...int) *database {
	d := openDatabase(t, nil)
	random := rand.New(rand.NewPCG(1, 2))
	for _, size := range valueSizes {
		writes := min(2000, 10*stepBytes/size)
		value := make([]byte, size)
		for range writes {
			key := fmt.Append(nil, size, random.IntN(2*writes))
			d.kv.Put(key, value, lease.NoLease)
			d.kv.Put([]byte("receipt"), nil, lease.NoLease)
			if random.IntN(10) == 0 {
				d.kv.DeleteRange(key, nil)
			}
		}
	}
	d.data.ForceCommit()
	return d
}

func (d *database) pace(t *testing.T) {
	if err := paceCompactions(d.kv, new(writeCounts)); err != nil {
		t.Fatal(err)
	}
}

// compact discards all old revisions. It returns the bytes that each commit wrote, and a checksum of what remains.
func (d *database) compact(t *testing.T) (commits []int64, checksum uint32) {
	defer d.data.Snapshot().Close() // while a reader keeps pages from being reused, the file grows by what is written
	d.sizes = nil
	done, err := d.kv.Compact(traceutil.TODO(), d.kv.Rev())
	if err != nil {
		t.Fatal(err)
	}
	<-done
	d.data.ForceCommit()
	for i, size := range d.sizes[1:] {
		commits = append(commits, size-d.sizes[i])
	}
	if checksum, err = d.data.Hash(nil); err != nil {
		t.Fatal(err)
	}
	return commits, checksum
}

func TestCompactionBoundsTheBytesOfEachCommit(t *testing.T) {
	for _, sizes := range [][]int{{20_000}, {100, 100_000, 200}, {1_000_000}} {
		t.Run(fmt.Sprint(sizes), func(t *testing.T) {
			limit := int64(stepBytes*5/4 + 6*slices.Max(sizes)) // a step also rewrites the leaves at its ends
			commits, want := newDatabase(t, sizes...).compact(t)
			if largest := slices.Max(commits); largest <= limit {
				t.Fatalf("etcd's own largest commit has %d bytes, want over %d: is pacing obsolete?", largest, limit)
			}
			paced := newDatabase(t, sizes...)
			paced.pace(t)
			commits, got := paced.compact(t)
			if slices.Max(commits) > limit {
				t.Errorf("commits wrote %d bytes, want at most %d each", commits, limit)
			}
			if got != want {
				t.Errorf("checksum = %x, want %x as after etcd's own compaction", got, want)
			}
		})
	}
}

func TestCompactionOfSmallRecordsNeedsNoMoreCommits(t *testing.T) {
	want, _ := newDatabase(t, 1000).compact(t)
	paced := newDatabase(t, 1000)
	paced.pace(t)
	if got, _ := paced.compact(t); len(got) != len(want) {
		t.Errorf("got %d commits, want %d", len(got), len(want))
	}
}

// The file between two steps is what a crash leaves, and what a snapshot sends to another member.
func TestCompactionResumesAfterAnyStep(t *testing.T) {
	testkit.Integration(t)
	d := newDatabase(t, 100_000)
	d.pace(t)
	var files [][]byte
	d.beforeCommit = func() {
		content, err := os.ReadFile(d.path)
		if err != nil {
			t.Error(err)
		}
		files = append(files, content)
	}
	_, want := d.compact(t)
	if len(files) < 6 {
		t.Fatalf("got %d commits, want at least 6", len(files))
	}
	for step, content := range files[1:] { // the first predates the compaction
		resumed := openDatabase(t, content)
		testkit.WaitFor(t, time.Minute, "the end of the compaction", func() bool { return !isCompacting(resumed.data) })
		resumed.data.ForceCommit()
		if got, err := resumed.data.Hash(nil); got != want || err != nil {
			t.Errorf("checksum after a crash in step %d = %x, %v, want %x", step, got, err, want)
		}
	}
}

// The checksums of a paced compaction cover no values, so they differ from those of one that a start has resumed.
func TestMemberComparesNoChecksumsOfCompactions(t *testing.T) {
	testkit.Integration(t)
	s := openAlone(t, t.TempDir(), zap.NewNop())
	defer s.Close()
	server := s.progress.get().member.etcd.Server
	if server.FeatureEnabled(features.CompactHashCheck) || server.FeatureEnabled(features.InitialCorruptCheck) ||
		server.Cfg.CorruptCheckTime != 0 {
		t.Error("a corruption check of etcd is on, want only the comparison of digests")
	}
}

func TestMaintenancePacesARestoredDatabase(t *testing.T) {
	testkit.Integration(t)
	s := openAlone(t, t.TempDir(), zap.NewNop())
	defer s.Close()
	m := s.progress.get().member
	wantPaced := func(when string) {
		before := m.written.bytes.Load()
		saveEach(t, s, 1, 100)
		if m.written.bytes.Load() == before {
			t.Errorf("%s, writes bypass the pacedBackend", when)
		}
	}
	wantPaced("after the start")
	m.etcd.Server.Backend().ForceCommit()
	if err := m.etcd.Server.KV().Restore(m.etcd.Server.Backend()); err != nil {
		t.Fatal(err)
	}
	u := maintenance{store: s, member: m, minGrowth: minGrowth}
	if err := u.work(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantPaced("after a snapshot")
}

// Otherwise a long compaction under heavy writes would make the store look full.
func TestMaintenanceDiscountsWritesDuringCompaction(t *testing.T) {
	testkit.Integration(t)
	const sessions, size = 20, 100 << 10
	var s *nodeStore
	var began atomic.Bool
	ObservePrefetch(t, func([]byte) {
		if !began.Swap(true) {
			for range 10 {
				saveEach(t, s, sessions, size)
			}
		}
	})
	s = openAlone(t, t.TempDir(), zap.NewNop())
	defer s.Close()
	saveEach(t, s, sessions, size)
	m := s.progress.get().member
	u := maintenance{store: s, member: m, revisions: []int64{m.revision(0)}}
	if err := u.compact(t.Context(), 0); err != nil || !began.Load() {
		t.Fatalf("compact() = %v, with concurrent writes: %t; want nil, true", err, began.Load())
	}
	if got, live := s.storage.compacted.Load(), int64(sessions*size); got < live || got > 4*live {
		t.Errorf("compacted = %d bytes, want one to four times %d", got, live)
	}
}
