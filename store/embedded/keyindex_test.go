package embedded

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/lease"
	"go.uber.org/zap"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/embedding"
	"klatch/store/internal/remote"
)

func TestKeyIndexEstimateCoversHeap(t *testing.T) {
	// The members of earlier tests release their memory late, so measure in a new process.
	const inside = "KLATCH_TEST_OWN_HEAP"
	if os.Getenv(inside) == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
		child.Env = append(os.Environ(), inside+"=1")
		if out, err := child.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	const keys = 30_500
	d := openDatabase(t, nil)
	before := int64(heap())
	for range 2 { // a rewritten key has a longer list of revisions
		for i := range keys {
			d.kv.Put(fmt.Appendf(nil, "%040d", i), nil, lease.NoLease)
			if i%100 == 0 {
				d.data.ForceCommit() // keeps etcd's write buffer small
			}
		}
	}
	done, err := d.kv.Compact(traceutil.TODO(), d.kv.Rev())
	if err != nil {
		t.Fatal(err)
	}
	<-done
	actual := int64(heap()) - before
	got, err := measureKeyIndex(t.Context(), d.kv)
	if want := int64(keys * (keyOverhead + 40)); got != want || err != nil {
		t.Errorf("measureKeyIndex() = %d, %v, want %d", got, err, want)
	}
	if got < actual || got > 2*actual {
		t.Errorf("estimated %d bytes per key, but the heap has grown by %d", got/keys, actual/keys)
	}
}

func TestKeyIndexFillsStore(t *testing.T) {
	testkit.Integration(t)
	const sessions = 600
	s := openAlone(t, t.TempDir(), zap.NewNop(), func(p *embedding.Peering) {
		p.MaxIndexBytes = sessions * 2 * keyOverhead // each has an entry in the expiry index
	})
	defer s.Close()
	create := func(i int) error {
		_, err := s.Put(t.Context(), session(i), nil, store.PutOptions{CAS: store.Absent, TTL: time.Hour})
		return err
	}

	saveEach(t, s, sessions, 1)
	testkit.WaitFor(t, time.Minute, "a full store", s.Full)
	if err := create(sessions); !errors.Is(err, store.ErrFull) {
		t.Errorf("Put(new session) = %v, want ErrFull", err)
	}
	if got, _ := s.Measure(); got.IndexBytes < s.peering.MaxIndexBytes {
		t.Errorf("Measure().IndexBytes = %d, want at least %d", got.IndexBytes, s.peering.MaxIndexBytes)
	}
	saveEach(t, s, 1, 1)

	for i := range sessions / 3 {
		if err := s.Delete(t.Context(), session(i), store.Any); err != nil {
			t.Fatal(err)
		}
	}
	testkit.WaitFor(t, time.Minute, "room for a new session", func() bool { return create(sessions) == nil })

	// The database has hardly grown, but the deleted keys take memory.
	u := maintenance{store: s, member: s.progress.get().member, minGrowth: minGrowth}
	for range keptIntervals + 1 {
		if err := u.work(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if u.member.etcd.Server.KV().FirstRev() <= 0 {
		t.Error("the deleted keys were not compacted")
	}
}

func TestObserveNamesMemberThatLacksMemory(t *testing.T) {
	s := newStore(t.TempDir(), &embedding.Peering{Problems: health.New(zap.NewNop())}, store.OpenOptions{})
	defer s.Store.Close()
	for _, step := range []struct {
		index, want float64
		named       bool
	}{{0, 0.5, false}, {0.79, 0.79, false}, {0.8, 0.8, true}, {1, 1, true}, {0.4, 0.5, false}} {
		s.Observe(map[string]state{
			"a": {Node: "large", Member: 1, Leader: 1, Used: remote.Capacity / 2, IndexFullness: step.index / 2},
			"b": {Node: "small", Member: 2, Leader: 1, IndexFullness: step.index},
		})
		if got, err := s.Fullness(t.Context()); got != step.want || err != nil {
			t.Errorf("index at %v: Fullness() = %v, %v, want %v", step.index, got, err, step.want)
		}
		problems := fmt.Sprint(s.peering.Problems.Now())
		if strings.Contains(problems, "starting with small") != step.named {
			t.Errorf("index at %v: problems = %s, want the small node named: %t", step.index, problems, step.named)
		}
	}
}
