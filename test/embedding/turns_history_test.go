package embedding

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// valueKinds are the values that a generated action reads and replaces. Each action that succeeds must have read the
// value of another that has, so that they form one chain.
var valueKinds = []struct {
	name string
	next func(old any) any
}{
	{"counter", func(old any) any { return atoi(old) + 1 }},
	{"list", func(old any) any { return slices.Repeat([]string{"tea"}, 1+strings.Count(fmt.Sprint(old), "tea")) }},
	{"address", func(any) any { return rand.Text() }},
	{"seats", func(any) any { return "row-" + rand.Text()[:16] }},
	{"delivery", func(any) any { return time.Now().Add(time.Hour + mathrand.N(time.Hour)).Format(time.RFC3339Nano) }},
}

func atoi(value any) int {
	n, _ := strconv.Atoi(fmt.Sprint(value))
	return n
}

// step is what a successful action has done with one value.
type step struct{ from, to string }

// tally counts what has become of the actions.
type tally struct {
	sent, lost, refused, waits int
	waited                     time.Duration
}

// generatedRoute is the behavior of one path.
type generatedRoute struct {
	path    string
	kind    int
	changes float64 // the share of its requests that do
	takes   time.Duration
	stamps  bool // it also replaces the time and a token, as middleware does
}

// Visitors send bursts to random routes, and so teach the nodes random habits. No successful action loses a change.
func TestGeneratedActionsKeepTheirChanges(t *testing.T) {
	testkit.Exhaustive(t)
	for _, name := range []string{"middleware", "scs"} {
		onSites(t, name, sessionLibraries[name], "on", func(s *site) {
			var got tally
			for seed := range uint64(12) {
				random := mathrand.New(mathrand.NewPCG(seed, 0))
				routes := generateRoutes(random, seed)
				for range 12 {
					s.sendBurst(random, routes, &got)
				}
			}
			s.t.Logf("%d actions: %d lost, %d refused, %d waits of %s in all",
				got.sent, got.lost, got.refused, got.waits, got.waited.Round(time.Second))
			if got.lost > 0 || got.refused == 0 || got.waits == 0 {
				s.t.Error("want no loss, and some refusals and waits")
			}
		})
	}
}

func generateRoutes(random *mathrand.Rand, seed uint64) (routes []generatedRoute) {
	for i := range 4 {
		routes = append(routes, generatedRoute{
			path:    fmt.Sprintf("/%ca%co", 'b'+seed, 'b'+i),
			kind:    random.IntN(len(valueKinds)),
			changes: []float64{0, 0.15, 0.6, 1}[random.IntN(4)],
			takes:   []time.Duration{50 * time.Millisecond, quarter, time.Second, 3 * time.Second}[random.IntN(4)],
			stamps:  random.IntN(4) == 0,
		})
	}
	return routes
}

// sendBurst sends a new visitor's overlapping actions.
func (s *site) sendBurst(random *mathrand.Rand, routes []generatedRoute, got *tally) {
	b := s.newShopper()
	b.send(s.t.Context(), http.MethodGet, "/", func(v visit) {
		for _, kind := range valueKinds {
			v.set(kind.name, kind.next(nil))
		}
	})
	var chosen []generatedRoute
	for range 2 + random.IntN(7) {
		route := routes[min(random.IntN(len(routes)), random.IntN(len(routes)))]
		if random.Float64() >= route.changes {
			route.changes = 0
		}
		chosen = append(chosen, route)
	}
	var mu sync.Mutex
	steps := make([][]step, len(valueKinds))
	together(len(chosen), func(i int) int {
		route, kind := chosen[i], valueKinds[chosen[i].kind]
		var done step
		var waited time.Duration
		began := time.Now()
		status := b.post(route.path, func(v visit) {
			old := v.get(kind.name)
			waited = time.Since(began)
			time.Sleep(route.takes)
			if route.changes > 0 {
				next := kind.next(old)
				v.set(kind.name, next)
				done = step{fmt.Sprint(old), fmt.Sprint(next)}
			}
			if route.stamps {
				v.set("seen", time.Now())
				v.set("oauth", newOAuthToken(i))
			}
		})
		mu.Lock()
		defer mu.Unlock()
		got.sent++
		if waited > 20*time.Millisecond {
			got.waits, got.waited = got.waits+1, got.waited+waited
		}
		if status != http.StatusOK {
			got.refused++
		} else if route.changes > 0 {
			steps[route.kind] = append(steps[route.kind], done)
		}
		return status
	})
	time.Sleep(slack)
	b.send(s.t.Context(), http.MethodGet, "/", func(v visit) {
		for i, kind := range valueKinds {
			got.lost += outsideChain(steps[i], fmt.Sprint(v.get(kind.name)))
		}
	})
}

// outsideChain counts the steps that do not lead to the last value.
func outsideChain(steps []step, last string) int {
	i := slices.IndexFunc(steps, func(s step) bool { return s.to == last })
	if i < 0 {
		return len(steps)
	}
	from := steps[i].from
	return outsideChain(slices.Delete(steps, i, i+1), from)
}
