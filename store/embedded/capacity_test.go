package embedded

import (
	"errors"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/embedding"
	"klatch/store/internal/remote"
)

func TestFullStoreRejectsNewSessions(t *testing.T) {
	testkit.Integration(t)
	defer func(old int64) { remote.Capacity = old }(remote.Capacity)
	remote.Capacity = 4 << 20
	s := openAlone(t, t.TempDir(), zap.NewNop())
	defer s.Close()
	u := maintenance{store: s, member: s.progress.get().member, minGrowth: 1 << 20}
	settle := func() {
		t.Helper()
		for range 2 * max(keptIntervals, maxPause) {
			u.member.etcd.Server.Backend().ForceCommit() // updates the size
			if err := u.work(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	await := func(full bool) {
		t.Helper()
		for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
			if s.Full() == full && s.peering.Problems.Has(health.StoreFull) == full {
				break
			}
			if time.Since(began) > 20*time.Second {
				t.Fatalf("want Full() = %t; problems = %+v, used = %d",
					full, s.peering.Problems.Now(), s.storage.compacted.Load())
			}
		}
	}
	added := proto.NewKey("t", proto.KindSession, "new")
	hourly := store.PutOptions{CAS: store.Absent, TTL: time.Hour}

	for range 5 {
		saveEach(t, s, 100, 10<<10) // 1 MB of live data, plus old revisions
	}
	settle()
	await(false)
	if _, err := s.Put(t.Context(), session(1000), nil, hourly); err != nil {
		t.Errorf("Put(new session) before the store is full = %v, want nil", err)
	}

	saveEach(t, s, 500, 10<<10)
	settle()
	await(true)
	var refused *store.RefusedError
	if _, err := s.Put(t.Context(), added, nil, hourly); !errors.Is(err, store.ErrFull) || !errors.As(err, &refused) {
		t.Errorf("Put(new session) = %v, want ErrFull", err)
	}
	if _, err := s.Put(t.Context(), proto.NewKey("t", 'k', "a"), nil, hourly); !errors.Is(err, store.ErrFull) {
		t.Errorf("Put(record of a new kind) = %v, want ErrFull", err)
	}
	saveEach(t, s, 1, 10<<10)
	if _, err := s.Put(t.Context(), proto.NewKey("t", proto.KindUser, "a"), nil, hourly); err != nil {
		t.Errorf("Put(user record) = %v, want nil", err)
	}
	old, err := s.Get(t.Context(), session(1))
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.Transact(t.Context(), []store.Change{
		{Verb: store.Put, Key: added, PutOptions: hourly},
		{Verb: store.Put, Key: session(1), PutOptions: store.PutOptions{CAS: old.CAS, TTL: time.Second}},
	})
	if err != nil {
		t.Errorf("Transact(session ID rotation) = %v, want nil", err)
	}

	for i := range 450 {
		if i == 1 {
			continue // it expires by itself
		}
		if err := s.Delete(t.Context(), session(i), store.Any); err != nil {
			t.Fatal(err)
		}
	}
	settle()
	await(false)
	if _, err := s.Put(t.Context(), session(0), nil, hourly); err != nil {
		t.Errorf("Put(new session) after deletes = %v, want nil", err)
	}
}

func TestObserveWarnsBeforeFull(t *testing.T) {
	s := newStore(t.TempDir(), &embedding.Peering{Problems: health.New(zap.NewNop())}, store.OpenOptions{})
	defer s.Store.Close()
	for _, step := range []struct {
		percent       int64
		problem, full bool
	}{{79, false, false}, {80, true, false}, {99, true, false}, {100, true, true}, {96, true, true}, {94, true, false},
		{99, true, false}, {10, false, false}} {
		s.Observe(map[string]state{
			"n1": {Member: 1, Leader: 1, Used: remote.Capacity/100*step.percent + 100}, "n2": {Member: 2, Leader: 1},
		})
		if full, problem := s.Full(), s.peering.Problems.Has(health.StoreFull); full != step.full ||
			problem != step.problem {
			t.Errorf("at %d%%: full, problem = %t, %t, want %t, %t",
				step.percent, full, problem, step.full, step.problem)
		}
		if got, err := s.Fullness(t.Context()); err != nil || int64(100*got) != step.percent {
			t.Errorf("at %d%%: Fullness() = %v, %v", step.percent, got, err)
		}
	}
}

func TestStorageUsed(t *testing.T) {
	percent := remote.Capacity / 100
	for _, c := range []struct {
		name                   string
		compacted, inUse, want int64 // in percent
	}{
		{"growth counts at once", 20, 72, 72},
		{"also before the first compaction", 0, 72, 72},
		{"old revisions cannot fill the store", 20, 150, 75},
		{"in a crowded store they stop documents, but not logins", 80, 150, 88},
		{"records can", 101, 150, 101},
		{"a running compaction frees space", 101, 30, 30},
		{"a new leader cannot tell them apart", 0, 150, 0},
	} {
		var storage storageState
		storage.compacted.Store(c.compacted * percent)
		if got := storage.used(c.inUse*percent) / percent; got != c.want {
			t.Errorf("%s: used = %d%%, want %d%%", c.name, got, c.want)
		}
	}
}

// Rewriting records that fit must trigger a compaction before the old revisions stop cache writes.
func TestMaintenanceCompactsBeforeCrowded(t *testing.T) {
	u, percent := maintenance{store: &nodeStore{}, minGrowth: minGrowth, pause: 1}, remote.Capacity/100
	for live := int64(1); live <= 65; live++ {
		u.store.storage.compacted.Store(live * percent)
		if u.isDue(live*percent+minGrowth-1) || !u.isDue((crowdedPercent-1)*percent) {
			t.Errorf("with %d%% of records: want a compaction after minGrowth, and before %d%%", live, crowdedPercent)
		}
	}
}

// A crowded store refuses cache writes, so it does not grow. Deletes must free space all the same.
func TestMaintenanceCompactsCrowdedStoreWithoutGrowth(t *testing.T) {
	testkit.Integration(t)
	defer func(old int64) { remote.Capacity = old }(remote.Capacity)
	remote.Capacity = 4 << 20
	s := openAlone(t, t.TempDir(), zap.NewNop())
	defer s.Close()
	u := maintenance{store: s, member: s.progress.get().member, minGrowth: minGrowth}
	settle := func() (percent int64) {
		for range keptIntervals + maxPause + 1 {
			u.member.etcd.Server.Backend().ForceCommit() // updates the size
			if err := u.work(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		return 100 * s.storage.used(u.member.etcd.Server.Backend().SizeInUse()) / remote.Capacity
	}
	const records = 32
	saveEach(t, s, records, 100<<10)
	if got := settle(); got < crowdedPercent {
		t.Fatalf("used = %d%%, want at least %d%%", got, crowdedPercent)
	}
	for i := range records {
		if err := s.Delete(t.Context(), session(i), store.Any); err != nil {
			t.Fatal(err)
		}
	}
	if got := settle(); got >= crowdedPercent {
		t.Errorf("used after the deletes = %d%%, want less than %d%%", got, crowdedPercent)
	}
}
