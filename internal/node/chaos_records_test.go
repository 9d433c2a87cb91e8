package node_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/testkit/history"
	"klatch/proto"
)

// recordWorkload uses sessions, locks, documents and registers, and checks the history against every guarantee.
func recordWorkload(s *simulation) {
	s.sticky = s.random.IntN(2) == 0
	s.disturbReplicas(s.seed)
	s.begin()

	recorder := history.NewRecorder(time.Now)
	keys := &keys{ids: map[string]string{}}
	client := func(name string, number int) *chaosClient {
		return &chaosClient{
			rig: s.rig, name: fmt.Sprint(name, number), rand: rand.New(rand.NewPCG(s.seed, uint64(number+1))),
			recorder: recorder, keys: keys, tokens: map[string]proto.Version{},
		}
	}
	for i := range 6 {
		c := client("c", i)
		c.create(s.nodes[0])
		s.clients.Go(func() { c.run(s.until) })
	}
	for i := range 3 {
		c := &documentClient{client("d", 6+i), map[string]proto.Version{}}
		if i == 0 {
			c.create()
		}
		s.clients.Go(func() { c.run(s.until) })
	}
	for i := range 2 {
		c := &registerClient{client("r", 9+i)}
		s.clients.Go(func() { c.run(s.until) })
	}
	s.inject(commonFaults...)
	s.awaitWhole(time.Minute)
	time.Sleep(2 * time.Second)

	h := recorder.History()
	s.wantReplicasUsed()
	s.check(h, keys)
	if s.t.Failed() {
		dump(s.t, h)
	}
}

// check compares the caches with the store, and the history with the guarantees.
func (r *rig) check(h history.History, keys *keys) {
	t := r.t
	r.agree(keys)
	final, err := keys.final(r.nodes[0])
	if err := errors.Join(err, r.finalDocuments(final), r.finalRegisters(final)); err != nil {
		t.Fatal(err)
	}
	var broken history.Violations
	if err := history.Check(h, chaosCheckers(final)...); errors.As(err, &broken) {
		for _, v := range broken {
			t.Errorf("found by %s", v)
		}
	}
}

func chaosCheckers(final map[string]history.Final) []history.Checker {
	return []history.Checker{
		history.Linearizable{},
		history.ReadYourWrites{}, history.MonotonicReads{}, history.TokenHonoured{},
		history.NoResurrection{Grace: lag},
		history.BoundedStaleness{Bound: lag},
		history.NothingLost{Final: final},
		history.MutualExclusion{},
	}
}

// agree fails the test if a node would serve a session version that differs from the store's.
func (r *rig) agree(keys *keys) {
	r.t.Helper()
	for key, id := range keys.ids {
		for _, n := range r.nodes {
			load := func(level record.Level) (proto.Version, error) {
				s, err := n.running().sessions.Load(context.Background(), id,
					sessiondb.LoadOptions{Level: level, Passive: true})
				if errors.Is(err, sessiondb.ErrNotFound) {
					return 0, nil
				}
				if err != nil {
					return 0, err
				}
				return s.Version(), nil
			}
			copy, err := load(record.Local)
			truth, err2 := load(record.Latest)
			if err := errors.Join(err, err2); err != nil {
				r.t.Fatal(err)
			}
			if copy != truth {
				r.t.Errorf("found by comparison: at the end %s serves version %s of %s, the store has %s",
					n.name, copy, key, truth)
			}
		}
	}
}

func dump(t *testing.T, h history.History) {
	if *chaosDump == "" {
		return
	}
	file, err := os.Create(*chaosDump)
	if err != nil {
		t.Error(err)
		return
	}
	defer file.Close()
	if err := h.Dump(file); err != nil {
		t.Error(err)
	}
}
