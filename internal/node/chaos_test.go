package node

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/session"
	"klatch/internal/testkit"
	"klatch/internal/testkit/history"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
)

var (
	chaosRuns = flag.Int("chaos.runs", 4,
		"how many seeds TestChaos tries, and TestPurgeUnderFaults half as many; make chaos tries many")
	chaosSeed = flag.Uint64("chaos.seed", 1, "the first seed that they try")
	chaosDump = flag.String("chaos.dump", "", "where TestChaos writes the history of a run that failed")
)

const (
	// lag is the staleness bound, which must hold even under faults.
	lag = 3 * time.Second
	// chaosTime is the duration of a run in virtual time.
	chaosTime = 20 * time.Second
)

// TestChaos runs clients against a cluster under random faults and checks the recorded history against every guarantee.
// To replay a failure, use -chaos.seed N -chaos.runs 1. The seed determines the faults, the fate of each packet and the
// client operations, but not the order of goroutines that wake at the same instant.
func TestChaos(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	var total chaosTotals
	for seed := *chaosSeed; seed < *chaosSeed+uint64(*chaosRuns); seed++ {
		if !t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { chaos(t, seed, &total) })
		}) {
			t.Fatalf("seed %d broke a promise, the first of %d", seed, seed-*chaosSeed+1)
		}
	}
	t.Logf("%d runs, %d operations checked; %d replicas accepted, %d used, %d dropped; %d records revalidated",
		*chaosRuns, total.operations, total.accepted, total.used, total.dropped, total.revalidated)
}

// chaosTotals counts what the runs have exercised.
type chaosTotals struct {
	operations              int
	accepted, used, dropped uint64 // replicas
	revalidated             uint64
}

// chaos runs one seed and adds its counts to total.
func chaos(t *testing.T, seed uint64, total *chaosTotals) {
	random := rand.New(rand.NewPCG(seed, 0))
	conditions := someConditions(random)
	r := makeRig(t, 3+random.IntN(3), netsim.Options{
		Seed: seed, Conditions: netsim.Conditions{Delay: 200 * time.Microsecond},
	})
	r.sticky = random.IntN(2) == 0
	r.disturbReplicas(seed)
	redis := &redisWrites{}
	r.onPut = redis.noteStored
	r.start()
	r.network.SetConditions(conditions)
	var log strings.Builder
	fmt.Fprintf(&log, "seed %d: %d nodes, sticky %t, %+v\n", seed, len(r.nodes), r.sticky, conditions)

	recorder := history.NewRecorder(time.Now)
	keys := &keys{ids: map[string]string{}}
	begin := time.Now()
	until := begin.Add(chaosTime)
	var clients sync.WaitGroup
	client := func(name string, number int) *chaosClient {
		return &chaosClient{
			rig: r, name: fmt.Sprint(name, number), rand: rand.New(rand.NewPCG(seed, uint64(number+1))),
			recorder: recorder, keys: keys, tokens: map[string]proto.Version{},
		}
	}
	for i := range 6 {
		c := client("c", i)
		c.create(r.nodes[0])
		clients.Go(func() { c.run(until) })
	}
	for i := range 3 {
		c := &documentClient{client("d", 6+i), map[string]proto.Version{}}
		if i == 0 {
			c.create()
		}
		clients.Go(func() { c.run(until) })
	}
	for i := range 2 {
		c := &redisClient{client("r", 9+i), redis}
		clients.Go(func() { c.run(until) })
	}
	for time.Now().Before(until) {
		fmt.Fprintf(&log, "%8.3fs ", time.Since(begin).Seconds())
		r.fault(random, &log)
		time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
	}
	clients.Wait()
	r.network.SetConditions(netsim.Conditions{Delay: 200 * time.Microsecond})
	r.awaitWhole(time.Minute)
	time.Sleep(2 * time.Second)

	h := recorder.History()
	total.operations += len(h)
	r.wantReplicasUsed(total)
	r.check(h, keys)
	if t.Failed() {
		t.Log(log.String())
		dump(t, h)
	}
}

// check compares the caches with the store, and the history with the guarantees.
func (r *rig) check(h history.History, keys *keys) {
	t, givenUp := r.t, writesGivenUp(h)
	r.agree(keys, givenUp)
	final, err := keys.final(r.nodes[0])
	if err := errors.Join(err, r.finalDocuments(final, givenUp), r.finalRedisKeys(final, givenUp)); err != nil {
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

func someConditions(random *rand.Rand) netsim.Conditions {
	return netsim.Conditions{
		Loss:      []float64{0, 0.02, 0.1, 0.3}[random.IntN(4)],
		Duplicate: []float64{0, 0.1}[random.IntN(2)],
		Delay:     time.Duration(random.Int64N(int64(3 * time.Millisecond))),
		Jitter:    time.Duration(random.Int64N(int64(20 * time.Millisecond))),
	}
}

// fault injects one random fault and heals it after a while.
func (r *rig) fault(random *rand.Rand, log *strings.Builder) {
	some := func(most time.Duration) time.Duration { return time.Duration(random.Int64N(int64(most))) }
	shuffled := append([]*chaosNode(nil), r.nodes...)
	random.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	a, b := shuffled[0], shuffled[1]
	last := some(6 * time.Second)
	switch random.IntN(9) {
	case 0:
		fmt.Fprintf(log, "cut %s -> %s for %s\n", a.name, b.name, last)
		r.network.Cut(a.addr, b.addr)
		time.Sleep(last)
		r.network.Heal()
	case 1:
		half := 1 + random.IntN(len(shuffled)-1)
		fmt.Fprintf(log, "partition of %d from %d for %s\n", half, len(shuffled)-half, last)
		r.network.Partition(addrs(shuffled[:half]...), addrs(shuffled[half:]...))
		time.Sleep(last)
		r.network.Heal()
	case 2:
		fmt.Fprintf(log, "%s unreachable for %s\n", a.name, last)
		r.network.Freeze(a.addr)
		time.Sleep(last)
		r.network.Thaw(a.addr)
	case 3:
		pause := some(3 * time.Second)
		clock := some(2*maxClockError) - maxClockError
		fmt.Fprintf(log, "%s is killed, back after %s with its clock %s off\n", a.name, pause, clock)
		a.crash()
		time.Sleep(pause)
		a.clock = clock
		a.start()
	case 4:
		fmt.Fprintf(log, "%s leaves and comes back\n", a.name)
		a.leave()
		a.start()
	case 5:
		slow := some(500 * time.Millisecond)
		fmt.Fprintf(log, "the store is up to %s away from %s and %s, for %s\n", slow, a.name, b.name, last)
		a.faults.set(slow, 0, false)
		b.faults.set(slow, 0, false)
		time.Sleep(last)
		a.faults.set(0, 0, false)
		b.faults.set(0, 0, false)
	case 6:
		fmt.Fprintf(log, "responses to writes of %s are lost for %s\n", a.name, last)
		a.faults.set(5*time.Millisecond, 0.3, false)
		time.Sleep(last)
		a.faults.set(0, 0, false)
	case 7:
		fmt.Fprintf(log, "%s does not reach the store for %s\n", a.name, last)
		a.faults.set(0, 0, true)
		time.Sleep(last)
		a.faults.set(0, 0, false)
	case 8:
		worse := someConditions(random)
		fmt.Fprintf(log, "the network becomes %+v\n", worse)
		r.network.SetConditions(worse)
		time.Sleep(last)
	}
}

// writesGivenUp returns the keys that had a write with an unknown outcome. If such a write lands late, no node
// publishes an invalidation, so cache entries for these keys may be stale until they reach their maximum age.
func writesGivenUp(h history.History) map[string]bool {
	givenUp := map[string]bool{}
	for _, o := range h {
		givenUp[o.Key] = givenUp[o.Key] || o.Kind != history.Read && o.Outcome == history.Unknown && o.End > 0
	}
	return givenUp
}

// agree fails the test if a node would serve a session version that differs from the store's. It skips the sessions in
// givenUp.
func (r *rig) agree(keys *keys, givenUp map[string]bool) {
	r.t.Helper()
	for key, id := range keys.ids {
		if givenUp[key] {
			continue
		}
		for _, n := range r.nodes {
			load := func(level record.Level) (proto.Version, error) {
				s, err := n.running().sessions.Load(context.Background(), id,
					session.LoadOptions{Level: level, Passive: true})
				if errors.Is(err, session.ErrNotFound) {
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
