//go:build e2e && linux

package lifecycle

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"
)

var (
	seeds     = flag.String("seeds", "0", "seeds to run, such as 7 or 0-99 or 3,10-12")
	steps     = flag.Int("actions", 15, "number of actions for each seed")
	only      = flag.String("only", "", "draw only the actions whose names match this regular expression")
	realSizes = flag.Bool("real-sizes", false, "use the release's WAL segment size, snapshot interval and quota")
	binDir    = flag.String("bin", "../../bin", "directory with the programs that make faults builds")
)

// profile is one way to run the driver: a kind of site, its clients, and the actions to draw from.
type profile struct {
	name      string
	stores    []storeKind // indexed by the seed, modulo their number
	boot      func(*site) // configures the site and starts its first nodes
	workloads []workload
	actions   []action
	duration  time.Duration // if set, actions are drawn for this long, regardless of -actions
	finish    func(*site)   // if set, runs after the last action, before the clients stop

	adapt func(profile, *site) profile // if set, returns the profile to run on the site
}

// allStores maps the last digit of a seed to its store. Seeds 0 to 4 cover all stores.
var allStores = []storeKind{
	onCluster, onPostgres, onSQLite, onCluster, onCouchbase, onCluster, onCluster, onPostgres, onCluster, onCluster,
}

// action is one step taken by the simulated operator.
type action struct {
	name   string
	stores storeKind        // the stores to which it applies; 0 means all
	when   func(*site) bool // nil means always. It must not depend on timing, or seeds would not replay
	run    func(*site)

	betweenNodes bool // it affects only the packets that nodes send to each other
}

// named returns the actions whose names match a regular expression.
func named(pattern string, actions ...action) []action {
	expression := regexp.MustCompile(pattern)
	return slices.DeleteFunc(slices.Clone(actions), func(a action) bool { return !expression.MatchString(a.name) })
}

// wrapped returns actions that call wrapper, which must run the original.
func wrapped(wrapper func(*site, action), actions ...action) []action {
	result := slices.Clone(actions)
	for i, original := range actions {
		result[i].run = func(s *site) { wrapper(s, original) }
	}
	return result
}

// firstViolations maps the name of each failed test to its first violation.
var firstViolations sync.Map

// TestMain repeats the violations at the end of the output, where parallel tests do not bury them.
func TestMain(m *testing.M) {
	m.Run()
	for name, violation := range firstViolations.Range {
		fmt.Printf("%s: %s\n", name, violation)
	}
}

// The checks have time bounds that cannot be met on an overloaded machine, so each site reserves CPU time, in quarters
// of a CPU.
var (
	totalQuarters = int64(runtime.GOMAXPROCS(0)) * 7 / 2
	freeQuarters  = semaphore.NewWeighted(totalQuarters)
)

// reserveCPU waits until the machine has room. The reservation lasts until release is called or the test ends.
func reserveCPU(t *testing.T, quarters int64) (release func()) {
	quarters = min(quarters, totalQuarters)
	if err := freeQuarters.Acquire(t.Context(), quarters); err != nil {
		t.Fatal(err)
	}
	release = sync.OnceFunc(func() { freeQuarters.Release(quarters) })
	t.Cleanup(release)
	return release
}

// quarters returns the CPU time that a site on this store needs.
func (k storeKind) quarters() int64 {
	if k == onCluster {
		return 2
	}
	return 1
}

func (p profile) storeOf(seed uint64) storeKind { return p.stores[seed%uint64(len(p.stores))] }

// run runs the profile once for each of -seeds.
func (p profile) run(t *testing.T) {
	for _, seed := range parseSeeds(t, *seeds) {
		t.Run(fmt.Sprintf("seed=%d,%s", seed, p.storeOf(seed)), func(t *testing.T) {
			t.Parallel()
			reserveCPU(t, p.storeOf(seed).quarters())
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("to replay: make faults PROFILE=%s SEEDS=%d ACTIONS=%d ONLY='%s'",
						p.name, seed, *steps, *only)
				}
			})
			p.runSeed(t, seed)
		})
	}
}

func (p profile) runSeed(t *testing.T, seed uint64) {
	s := newSite(t, p.storeOf(seed), seed)
	if p.adapt != nil {
		p = p.adapt(p, s)
	}
	actions := deck{all: p.actions}
	p.boot(s)
	s.clients.start(p.workloads...)
	for began := time.Now(); !p.done(s.step, time.Since(began)); {
		s.perform(actions.draw(s))
	}
	if p.finish != nil {
		p.finish(s)
	}
	s.clients.finish()
}

func (p profile) done(performed int, elapsed time.Duration) bool {
	if p.duration > 0 {
		return elapsed >= p.duration
	}
	return performed >= *steps
}

// perform runs an action, waits until the cluster has healed, and checks the data.
func (s *site) perform(next action) {
	s.step++
	s.random = rand.New(rand.NewPCG(s.seed, uint64(s.step))) // independent random stream per action
	s.logf("action %d: %s", s.step, next.name)
	next.run(s)
	s.settle()
	s.clients.verify()
	s.sleep(time.Second)
}

// allowed reports whether an action applies to the site and matches -only.
func (s *site) allowed(a action) bool {
	matches, err := regexp.MatchString(*only, a.name)
	s.check(err)
	return matches && (a.stores == 0 || a.stores&s.kind != 0) && (a.when == nil || a.when(s))
}

// deck deals actions in random order, so that a seed repeats an action only after the others.
type deck struct{ all, left []action }

// shuffle starts a round. It orders the actions by a hash, so that a new action leaves the order of the others alone.
func (d *deck) shuffle(seed uint64, step int) {
	rank := func(a action) []byte {
		sum := sha256.Sum256(fmt.Appendf(nil, "%d %d %s", seed, step, a.name))
		return sum[:]
	}
	d.left = slices.Clone(d.all)
	slices.SortFunc(d.left, func(a, b action) int { return bytes.Compare(rank(a), rank(b)) })
}

// draw takes the next allowed action.
func (d *deck) draw(s *site) action {
	if !slices.ContainsFunc(d.left, s.allowed) {
		d.shuffle(s.seed, s.step)
	}
	i := slices.IndexFunc(d.left, s.allowed)
	if i < 0 {
		s.t.Fatalf("no action that matches %q applies to %s with %d servers", *only, s.kind, len(s.servers()))
	}
	next := d.left[i]
	d.left = slices.Delete(d.left, i, i+1)
	return next
}

func parseSeeds(t *testing.T, text string) (all []uint64) {
	for part := range strings.SplitSeq(text, ",") {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		first, err1 := strconv.ParseUint(from, 10, 32)
		last, err2 := strconv.ParseUint(to, 10, 32)
		if err1 != nil || err2 != nil || last < first {
			t.Fatalf("-seeds: %q is not a number or a range such as 0-99", part)
		}
		for seed := first; seed <= last; seed++ {
			all = append(all, seed)
		}
	}
	return all
}

func pick[T any](s *site, options ...T) T { return options[s.random.IntN(len(options))] }

func shuffled[T any](s *site, list []T) []T {
	list = slices.Clone(list)
	s.random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

func without[T comparable](list []T, unwanted ...T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(item T) bool { return slices.Contains(unwanted, item) })
}
