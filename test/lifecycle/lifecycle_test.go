//go:build e2e && linux

package lifecycle

import (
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
	seeds     = flag.String("seeds", "0-4", "seeds to run, such as 7 or 0-99 or 3,10-12")
	steps     = flag.Int("actions", 15, "number of actions for each seed")
	only      = flag.String("only", "", "draw only the actions whose names match this regular expression")
	realSizes = flag.Bool("real-sizes", false, "use the release's WAL segment size, snapshot interval and quota")
	binDir    = flag.String("bin", "../../bin", "directory with the programs that make lifecycle builds")
)

// storeOf maps the last digit of a seed to its store. Seeds 0 to 4 cover all stores.
var storeOf = [10]storeKind{
	onCluster, onPostgres, onSQLite, onCluster, onCouchbase, onCluster, onCluster, onPostgres, onCluster, onCluster,
}

// action is one step taken by the simulated operator.
type action struct {
	name   string
	stores storeKind        // the stores to which it applies; 0 means all
	when   func(*site) bool // nil means always. It must not depend on timing, or seeds would not replay
	run    func(*site)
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

func TestLifecycle(t *testing.T) {
	pattern := regexp.MustCompile(*only)
	all := parseSeeds(t, *seeds)
	var aged *image
	if slices.ContainsFunc(all, func(seed uint64) bool { return storeOf[seed%10] == onCluster }) {
		aged = agedCluster(t)
	}
	// The checks have time bounds that cannot be met on an overloaded machine. A cluster: site needs about half a CPU,
	// and any other site a quarter.
	quarters := semaphore.NewWeighted(int64(runtime.GOMAXPROCS(0)) * 7 / 2)
	for _, seed := range all {
		kind := storeOf[seed%10]
		t.Run(fmt.Sprintf("seed=%d,%s", seed, kind), func(t *testing.T) {
			t.Parallel()
			cost := int64(1)
			if kind == onCluster {
				cost = 2
			}
			if err := quarters.Acquire(t.Context(), cost); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { quarters.Release(cost) })
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("to replay: make lifecycle SEEDS=%d ACTIONS=%d ONLY='%s'", seed, *steps, *only)
				}
			})
			random := rand.New(rand.NewPCG(seed, 0))
			s := newSite(t, kind, random)
			s.configureAtRandom()
			if kind == onCluster {
				s.bootFrom(aged)
			} else {
				s.boot()
				s.ageDatabase()
			}
			s.clients = startClients(s)
			var deck []action
			for step := 1; step <= *steps; step++ {
				s.perform(s.draw(&deck, random, pattern), seed, step)
			}
			if kind == onCluster {
				s.awaitTolerance()
				if seed%3 == 0 && pattern.MatchString(moveToPostgres.name) {
					s.perform(moveToPostgres, seed, *steps+1)
				}
			}
			s.clients.finish()
		})
	}
}

// perform runs an action, waits until the cluster has healed, and checks the data.
func (s *site) perform(next action, seed uint64, step int) {
	s.random = rand.New(rand.NewPCG(seed, uint64(step))) // independent random stream per action
	s.logf("action %d: %s", step, next.name)
	next.run(s)
	s.settle()
	s.clients.verify()
	s.sleep(time.Second)
}

// draw takes the next applicable action from a shuffled deck, so that a seed repeats an action only after the others.
func (s *site) draw(deck *[]action, random *rand.Rand, pattern *regexp.Regexp) action {
	applies := func(a action) bool {
		return (a.stores == 0 || a.stores&s.kind != 0) && pattern.MatchString(a.name) && (a.when == nil || a.when(s))
	}
	if !slices.ContainsFunc(*deck, applies) {
		*deck = slices.Concat(operations, faults)
		random.Shuffle(len(*deck), func(i, j int) { (*deck)[i], (*deck)[j] = (*deck)[j], (*deck)[i] })
	}
	i := slices.IndexFunc(*deck, applies)
	if i < 0 {
		s.t.Fatalf("no action that matches %q applies to %s with %d servers", pattern, s.kind, len(s.servers()))
	}
	next := (*deck)[i]
	*deck = slices.Delete(*deck, i, i+1)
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
