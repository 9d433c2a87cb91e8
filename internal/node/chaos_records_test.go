package node_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"klatch/internal/testkit/history"
	"klatch/proto"
)

// recordWorkload runs useRecords under all faults.
func recordWorkload(s *simulation) {
	s.sticky = s.random.IntN(2) == 0
	s.disturbReplicas(s.seed)
	s.begin()
	s.useRecords(slices.Concat(commonFaults, []fault{startNamesake, jumpClock})...)
	s.wantReplicasUsed()
}

// useRecords uses sessions, locks, documents and registers, and checks the history against every guarantee. Meanwhile,
// visitors log in and out, and editors update documents that expire.
func (s *simulation) useRecords(faults ...fault) {
	recorder := history.NewRecorder(time.Now)
	var clients uint64
	client := func(prefix string) *chaosClient {
		clients++
		return &chaosClient{
			rig: s.rig, name: fmt.Sprint(prefix, clients), rand: rand.New(rand.NewPCG(s.seed, clients)),
			recorder: recorder, tokens: map[string]proto.Version{},
		}
	}
	const busy, calm = 60 * time.Millisecond, 400 * time.Millisecond // the longest pauses between requests
	pool := new(sessionPool)
	for range 6 {
		c := &sessionClient{client("c"), pool}
		c.create(s.nodes[0])
		s.clients.Go(func() { c.repeat(s.until, busy, c.step) })
	}
	for i := range 3 {
		c := &documentClient{client("d"), map[string]proto.Version{}}
		if i == 0 {
			c.create()
		}
		s.clients.Go(func() { c.repeat(s.until, busy, c.step) })
	}
	for range 2 {
		c := &registerClient{client("r")}
		s.clients.Go(func() { c.repeat(s.until, busy, c.step) })
	}
	var visitors []*visitor
	for _, at := range sites {
		for _, user := range []string{"ann", "bob"} {
			v := &visitor{owner: owner{client("v"), s, at}, user: user}
			visitors = append(visitors, v)
			s.clients.Go(func() { v.repeat(s.until, calm, v.step) })
		}
		e := &editor{owner: owner{client("e"), s, at}}
		s.clients.Go(func() { e.repeat(s.until, calm, e.step) })
	}
	s.inject(faults...)
	time.Sleep(2 * time.Second)

	logins := 0
	for _, v := range visitors {
		logins += len(v.browsers)
		for _, b := range v.browsers {
			v.look(b)
		}
	}
	if logins == 0 {
		s.t.Error("no login has succeeded, want some")
	}
	h := recorder.History()
	s.check(h, pool)
	if s.t.Failed() {
		dump(s.t, h)
	}
}

// check compares the caches with the store, and the history with the guarantees.
func (r *rig) check(h history.History, pool *sessionPool) {
	final := map[string]history.Final{}
	for _, s := range slices.Concat(pool.living, pool.dead) {
		final[s.key] = r.agreeOn(s.key, s.final)
	}
	for _, d := range sharedDocuments {
		final[d.key()] = r.agreeOn(d.key(), d.final)
	}
	for _, key := range chaosRegisters {
		final[key] = r.agreeOn(key, finalRegister(key))
	}
	var broken history.Violations
	if err := history.Check(h, chaosCheckers(final)...); errors.As(err, &broken) {
		for _, v := range broken {
			r.t.Errorf("found by %s", v)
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

// A finalReader reads one record after the run, at a level of package history.
type finalReader func(p *process, level string) (history.Final, error)

func finalOf(read history.Response, err error) (history.Final, error) {
	return history.Final{Found: read.Outcome == history.OK, Version: read.Version, Value: read.Value}, err
}

// agreeOn returns the state of a record in the store, and fails the test if a node would serve another version.
func (r *rig) agreeOn(key string, read finalReader) (stored history.Final) {
	for _, n := range r.nodes {
		served, err := read(n.running(), history.Local)
		if err == nil {
			stored, err = read(n.running(), history.Latest)
		}
		if err != nil {
			r.t.Fatalf("found by comparison: at the end %s cannot read %s: %v", n.name, key, err)
		}
		if served.Version != stored.Version {
			r.t.Errorf("found by comparison: at the end %s serves version %s of %s, the store has %s",
				n.name, served.Version, key, stored.Version)
		}
	}
	return stored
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
