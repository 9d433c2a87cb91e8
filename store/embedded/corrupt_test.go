package embedded

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	"go.uber.org/zap"

	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/internal/remote"
)

// bbolt must be able to open whatever inspect accepts for writing, which traverses all pages and panics on an error.
func TestInspectSurvivesCorruption(t *testing.T) {
	testkit.Integration(t)
	ParallelBusy(t)
	dir := t.TempDir()
	s := openAlone(t, dir, zap.NewNop())
	for _, size := range []int{10, 300, 5000} {
		saveEach(t, s, 30, size)
	}
	for i := range 10 {
		if err := s.Delete(t.Context(), session(i), store.Any); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	data := memberDir(dir)
	segments, _ := filepath.Glob(filepath.Join(data, "member", "wal", "*.wal"))
	for _, path := range append(segments, recordsFile(data)) {
		intact, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		intact = intact[:min(len(intact), len(bytes.TrimRight(intact, "\x00"))+64<<10)] // drop the preallocated tail
		write := func(content []byte) {
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		for _, way := range []string{"emptied", "truncated", "zeroed block", "flipped bits", "flipped header"} {
			refused := 0
			for seed := range uint64(40) {
				write(Corrupt(slices.Clone(intact), way, rand.New(rand.NewPCG(seed, 0))))
				if _, _, err := inspect(data); errors.Is(err, errCorrupt) {
					refused++
					continue
				} else if err != nil {
					t.Fatalf("%s, %s, seed %d: inspect = %v, want nil or errCorrupt", path, way, seed, err)
				}
				db, err := bbolt.Open(recordsFile(data), 0o600, &bbolt.Options{NoFreelistSync: true})
				if err != nil {
					t.Fatalf("%s, %s, seed %d: inspect accepts what bbolt refuses: %v", path, way, seed, err)
				}
				db.Close()
			}
			if t.Logf("%s, %s: %d of 40 refused", filepath.Base(path), way, refused); refused == 0 {
				t.Errorf("%s, %s: inspect refused nothing", path, way)
			}
		}
		write(intact)
		if _, _, err := inspect(data); err != nil {
			t.Fatalf("inspect of intact data = %v, want nil", err)
		}
	}
}

func savedMembers(voters, learners int) (found saved) {
	for i := range voters + learners {
		found.members = append(found.members, peer{
			ID: uint64(i + 1), Name: fmt.Sprint("n", i+1), Address: fmt.Sprint(i + 1), Learner: i >= voters,
		})
	}
	return found
}

func TestFindRollbackNeedsProof(t *testing.T) {
	for name, c := range map[string]struct {
		voters       int
		reconfigured uint64
		other        state
		want         bool
	}{
		"seen further":             {3, 0, state{Seen: map[uint64]uint64{1: 11}}, true},
		"seen as far":              {3, 0, state{Seen: map[uint64]uint64{1: 10, 2: 99}}, false},
		"merely behind":            {3, 0, state{Saved: 2, Applied: 99}, false},
		"only voter, learner runs": {1, 0, state{Saved: 2, Applied: 11}, true},
		"only voter, both restart": {1, 0, state{Saved: 2, Log: remote.Log{Committed: 11}}, true},
		"only voter, replaced":     {1, 0, state{Member: 77, Saved: 77, Cluster: 5, Applied: 11}, true},
		"only voter, uncommitted":  {1, 0, state{Saved: 2, Log: remote.Log{Index: 11, Committed: 10}}, false},
		"only voter, promoting":    {1, 10, state{Saved: 2, Applied: 11}, false},
		"only voter, other store":  {1, 0, state{Saved: 77, Applied: 11}, false},
	} {
		log := &raftLog{member: 1, cluster: 5, last: 10, reconfigured: c.reconfigured}
		if err := findRollback(savedMembers(c.voters, 1), log, map[string]state{"": c.other}); (err != nil) != c.want {
			t.Errorf("%s: findRollback = %v, want an error: %t", name, err, c.want)
		}
	}
}

// For any set of logs, the members that start form a bare quorum that includes the longest log, so the winner needs
// that member's vote.
func TestShouldAbstainLeavesQuorumWithLongestLog(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		voters := 1 + random.IntN(5)
		states, longest := map[string]state{}, uint64(0)
		for i := range voters {
			index := random.Uint64N(3)
			longest = max(longest, index)
			states[fmt.Sprint(i)] = state{Saved: uint64(i + 1), Log: remote.Log{Index: index, Waiting: true}}
		}
		started, best := 0, uint64(0)
		for _, own := range states {
			log := &raftLog{member: own.Saved, last: own.Log.Index}
			if !shouldAbstain(savedMembers(voters, 0), log, states) {
				started, best = started+1, max(best, own.Log.Index)
			}
		}
		if started != voters/2+1 || best != longest {
			t.Fatalf("%+v: %d start with up to entry %d, want %d with entry %d",
				states, started, best, voters/2+1, longest)
		}
	}
}

func TestSupersededKeepsBestCopiesAndIsBounded(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var kept, all []oldCopy
	for i := range 300 {
		c := oldCopy{path: fmt.Sprint(i), cluster: 1 + random.Uint64N(2), revision: random.Int64N(int64(i + 1))}
		c.intact = c.revision > 0 && random.IntN(2) == 0
		kept, all = append(kept, c), append(all, c)
		redundant := superseded(kept)
		kept = slices.DeleteFunc(kept, func(c oldCopy) bool { return slices.Contains(redundant, c.path) })
		if len(kept) > 4 {
			t.Fatalf("kept = %+v, want at most an intact and a corrupt copy of each of two stores", kept)
		}
		for _, c := range all {
			if !slices.ContainsFunc(kept, func(k oldCopy) bool {
				return k.cluster == c.cluster && k.revision >= c.revision && (k.intact || !c.intact)
			}) {
				t.Fatalf("kept = %+v, want a copy as good as %+v", kept, c)
			}
		}
	}
}
