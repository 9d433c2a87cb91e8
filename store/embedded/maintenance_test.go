package embedded

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.uber.org/zap"

	"klatch/internal/secret"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/embedding"
)

// openAlone opens a single-node store, and waits until its member serves. On a slow disk, open returns before that.
func openAlone(t *testing.T, dir string, logger *zap.Logger, configure ...func(*embedding.Peering)) *nodeStore {
	t.Helper()
	if _, err := Bootstrap(dir, ""); err != nil {
		t.Fatal(err)
	}
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	secrets := []secret.Secret{secret.New()}
	peering := &embedding.Peering{
		Node: "n1", Listener: socket, Address: socket.Addr().String(),
		Secrets: func() []secret.Secret { return secrets }, Voters: 3,
		Problems: health.New(logger),
	}
	for _, change := range configure {
		change(peering)
	}
	s, err := open(t.Context(), dir, peering, store.OpenOptions{Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	testkit.WaitFor(t, time.Minute, "a serving member", func() bool { return s.progress.get().member != nil })
	return s
}

func TestStartRemovesSpareSegmentOfCrash(t *testing.T) {
	testkit.Integration(t)
	dir := t.TempDir()
	openAlone(t, dir, zap.NewNop()).Close()
	spare := filepath.Join(walDir(memberDir(dir)), "1.tmp")
	if err := os.WriteFile(spare, make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	defer openAlone(t, dir, zap.NewNop()).Close()
	if exists(spare) {
		t.Errorf("%s exists after a restart, want it removed", spare)
	}
}

// Old revisions of frequently saved sessions must not inflate disk usage, memory or restart time.
func TestMaintenanceBoundsFileSize(t *testing.T) {
	testkit.Integration(t)
	dir := t.TempDir()
	s := openAlone(t, dir, zap.NewNop())
	u := maintenance{store: s, member: s.progress.get().member, minGrowth: 1 << 20}
	var sizes []int64
	for range 50 {
		saveEach(t, s, 100, 10<<10)
		if err := u.work(t.Context()); err != nil {
			t.Fatal(err)
		}
		sizes = append(sizes, u.member.etcd.Server.Backend().Size()>>10)
	}
	if now, here := s.Measure(); !here || !now.Leads || now.Voters != 1 || now.UsedBytes == 0 ||
		now.FileBytes < now.UsedBytes {
		t.Errorf("Measure() = %+v, %t, want a sole leader with data", now, here)
	}
	if slices.Max(sizes) > 30<<10 {
		t.Errorf("file sizes = %d kB, want at most 30 MB", sizes)
	}
	t.Logf("1 MB was written 50 times; largest file: %d kB; heap: %d MB", slices.Max(sizes), heap()>>20)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	s = openAlone(t, dir, zap.NewNop())
	t.Logf("the next start took %s; heap: %d MB", time.Since(began), heap()>>20)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

func heap() uint64 {
	runtime.GC()
	var now runtime.MemStats
	runtime.ReadMemStats(&now)
	return now.HeapAlloc
}

func session(i int) proto.Key { return proto.NewKey("t", proto.KindSession, fmt.Sprint(i)) }

// saveEach saves the given number of sessions, using the same keys on every call.
func saveEach(t *testing.T, s store.Store, sessions, bytes int) {
	t.Helper()
	var saving sync.WaitGroup
	for i := range sessions {
		saving.Go(func() {
			value := make([]byte, bytes)
			value[rand.IntN(bytes)]++
			if _, err := s.Put(t.Context(), session(i), value, store.PutOptions{TTL: time.Hour}); err != nil {
				t.Error(err)
			}
		})
	}
	saving.Wait()
}

func TestSnapshotSurvivesCompaction(t *testing.T) {
	testkit.Integration(t)
	s := openAlone(t, t.TempDir(), zap.NewNop())
	defer s.Close()
	u := maintenance{store: s, member: s.progress.get().member, minGrowth: 1 << 20}
	const sessions = 100
	work := func() {
		for range 18 {
			saveEach(t, s, sessions, 10<<10)
			u.member.etcd.Server.Backend().ForceCommit() // updates the size
			if err := u.work(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	work()
	before, found := s.storage.compacted.Load(), 0
	err := store.Snapshot(t.Context(), s, func(proto.Key, []byte, time.Time) error {
		if found++; found == 1 {
			work()
		}
		return nil
	})
	if err != nil || found != sessions {
		t.Errorf("Snapshot = %d records, %v, want %d", found, err, sessions)
	}
	if used := s.storage.compacted.Load(); used > 3*before {
		t.Errorf("used bytes = %d, want at most three times %d", used, before)
	}
}

// A reader, such as the transfer of a snapshot, keeps the pages that a compaction frees in use. They must not count as
// records once it has finished, or the next compaction would be late and the file would grow.
func TestMaintenanceDiscountsPagesFreedAfterCompaction(t *testing.T) {
	testkit.Integration(t)
	s := openAlone(t, t.TempDir(), zap.NewNop())
	defer s.Close()
	u := maintenance{store: s, member: s.progress.get().member, minGrowth: 1 << 40}
	data := u.member.etcd.Server.Backend()
	work := func(intervals, sessions int) {
		for range intervals {
			saveEach(t, s, sessions, 10<<10)
			data.ForceCommit() // updates the size
			if err := u.work(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	work(20, 100)
	reader := data.Snapshot()
	u.minGrowth = 1 << 20
	work(1, 1)
	pinned := s.storage.compacted.Load()
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}
	work(3, 1)
	if got := s.storage.compacted.Load(); got == 0 || got > pinned/2 {
		t.Errorf("compacted = %d bytes, want at most half of the %d with the reader", got, pinned)
	}
}

// A member keeps running for a moment after it has applied its own removal, and maintenance may run in that time.
func TestMaintenanceSurvivesRemoval(t *testing.T) {
	testkit.Integration(t)
	s := openAlone(t, t.TempDir(), zap.NewNop())
	defer s.Close()
	m := s.progress.get().member
	members := m.etcd.Server.Cluster().(*membership.RaftCluster)
	self := members.Member(m.etcd.Server.MemberID())
	members.RemoveMember(self.ID, membership.ApplyBoth)
	u := maintenance{store: s, member: m, minGrowth: minGrowth}
	if err := m.do(func() error { return u.work(t.Context()) }); err != nil {
		t.Errorf("maintenance of a removed member = %v, want no error", err)
	}
}
