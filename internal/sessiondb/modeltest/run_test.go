package modeltest

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"klatch/internal/testkit"
)

var (
	firstSeed = flag.Uint64("model.seed", 0, "the first seed")
	runs      = flag.Uint64("model.runs", 300, "the number of seeds")
)

func TestSessionsAgreeWithTheModel(t *testing.T) {
	playSeeds(t, generate)
}

// Few random scenarios have a late login that repeats the first, so these begin with one.
func TestTwinSessionsAgreeWithTheModel(t *testing.T) {
	visit := func(request int, browser string, does step) []step {
		does.request = request
		return []step{
			{op: begin, request: request, browser: browser, entry: plainAPI}, does,
			{op: respond, request: request}, {op: deliver, request: request},
		}
	}
	logIn := step{op: login, user: users[0]}
	doubleClick := slices.Concat(
		visit(101, browsers[0], step{op: save, change: change{values: map[string]int{"a": 1}}}),
		[]step{{op: steal, browser: browsers[0]}}, visit(102, browsers[0], logIn), visit(103, attacker, logIn))
	playSeeds(t, func(seed uint64) scenario {
		s := generate(seed)
		s.sticky = false // the node would keep a lease after its request, so that the session counts as locked
		// During a wait, the middleware reads the sessions of slow requests, in no particular order.
		s.steps = slices.Concat(doubleClick, slices.DeleteFunc(s.steps, func(s step) bool { return s.op == wait }))
		return s
	})
}

// playSeeds plays the scenario of each seed, and shrinks the first that fails.
func playSeeds(t *testing.T, generate func(seed uint64) scenario) {
	testkit.Exhaustive(t)
	for seed := *firstSeed; seed < *firstSeed+*runs; seed++ {
		s := generate(seed)
		trace, err := play(t, s)
		if err != nil {
			shrink(s, func(smaller scenario) bool {
				shorter, failure := play(t, smaller)
				if failure != nil {
					trace = shorter
					err = failure
				}
				return failure != nil
			})
			t.Fatalf("-model.seed %d: %s\n%s\n%v", seed, s, trace, err)
		}
		if *runs == 1 {
			t.Logf("%s\n%s", s, trace)
		}
	}
}

// play runs a scenario on new nodes, up to the first disagreement with the model.
func play(t *testing.T, s scenario) (trace string, err error) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, s)
		defer w.close()
		for _, next := range s.steps {
			if err = w.step(next); err != nil {
				break
			}
		}
		trace = strings.Join(w.trace, "\n")
	})
	return trace, err
}
