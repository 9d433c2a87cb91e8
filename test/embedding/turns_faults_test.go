package embedding

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	. "klatch"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/turns"
	"klatch/internal/testkit"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/nodetest"
)

// siteFault befalls the node with the index i.
type siteFault struct {
	name   string
	inject func(s *site, i int)
}

var siteFaults = []siteFault{
	{"crash", func(s *site, i int) { s.network.Crash(netsim.Addr(i + 1)) }},
	{"freeze", func(s *site, i int) { s.network.Freeze(netsim.Addr(i + 1)) }},
	{"partition", func(s *site, i int) { s.network.Partition([]netip.AddrPort{netsim.Addr(i + 1)}) }},
	{"removal", func(s *site, i int) {
		s.delist(s.nodes[i])
		report(s.t, s.nodes[i].Close())
	}},
	{"addition", func(s *site, _ int) {
		added := nodetest.OpenSimulated(s.t, s.network, s.config, len(s.nodes)+1)
		s.t.Cleanup(func() { report(s.t, added.Close()) })
		s.enlist(added)
	}},
}

// owner returns the index of the node that owns the turn of a session of the middleware.
func (b *shopper) owner() int {
	db := nodetest.Inner(b.nodes[0]).Sessions()
	token, _ := sessiondb.ParseToken(b.cookie.Value)
	s, err := db.LoadCookie(b.t.Context(), new(sessiondb.Session), token, sessiondb.LoadOptions{})
	if err != nil {
		b.t.Fatal(err)
	}
	action := turns.New(db, actions.Request{ID: "probe", Method: http.MethodPost, Path: "/probe"}, token.Secret, "")
	defer action.Return("")
	action.Take(b.t.Context(), s, db.Settings.Sticky)
	return slices.IndexFunc(b.nodes, func(n *Node) bool { return n.Name() == action.Ticket() })
}

// The fault comes while one click has the turn, and another waits for it.
func TestTurnsSurviveTheirOwner(t *testing.T) {
	testkit.Exhaustive(t)
	for _, fault := range siteFaults {
		onSites(t, fault.name, withMiddleware, "on", func(s *site) {
			b := s.newShopper()
			owner := b.owner()
			time.Sleep(slack)
			if s.config.Settings["session.mode"] != "sticky" {
				s.delist(s.nodes[owner])
			}
			keys := []string{"cart", "cart", "wishes", "notes"}
			statuses, _ := together(len(keys)+1, func(i int) int {
				if i == len(keys) {
					time.Sleep(quarter)
					s.delist(s.nodes[owner])
					fault.inject(s, owner)
					return http.StatusOK
				}
				if keys[i] == "notes" {
					time.Sleep(2 * quarter)
				}
				return b.post("/"+keys[i], func(v visit) { v.add(keys[i], fmt.Sprint(i), time.Second) })
			})
			time.Sleep(5 * time.Second)
			got := fmt.Sprint(statuses[:len(keys)], b.stored("cart"), b.stored("wishes"), b.stored("notes"))
			want := []string{"[200 200 200 200] [0 1] [2] [3]", "[200 409 200 200] [0] [2] [3]"}
			if !slices.Contains(want, got) {
				s.t.Errorf("got the statuses and lists %s, want one of %q", got, want)
			}

			time.Sleep(30 * time.Second)
			statuses, _ = together(2, func(i int) int {
				return b.post("/later", func(v visit) { v.add("later", fmt.Sprint(i), time.Second) })
			})
			if later := b.stored("later"); !allOK(statuses) || len(later) != 2 {
				s.t.Errorf("after the fault, two clicks got %v and left %v, want 200 and two items", statuses, later)
			}
		})
	}
}

// historyRoutes have different habits. A request that does not append stamps the time.
var historyRoutes = []struct {
	method, path, list string
	appends            float64 // the share of requests that do
	work               time.Duration
}{
	{http.MethodPost, "/cart", "cart", 1, quarter},
	{http.MethodPut, "/upload", "cart", 0.9, 2 * time.Second},
	{http.MethodPatch, "/wishes", "wishes", 0.5, quarter},
	{http.MethodPost, "/graphql", "cart", 0.1, quarter},
	{http.MethodPost, "/poll", "wishes", 0, 10 * time.Second},
	{http.MethodGet, "/page", "cart", 0, time.Second},
}

func TestGeneratedActionsLoseNoChange(t *testing.T) {
	testkit.Exhaustive(t)
	// A node that closes waits only for the requests in its middleware, so gorilla does not run alone.
	for name, faults := range map[string][]siteFault{
		"middleware": siteFaults, "scs": siteFaults[:2], "gorilla": siteFaults[2:4],
	} {
		library := sessionLibraries[name]
		refusals := map[string]int{}
		for _, turns := range []string{"on", "off"} {
			for seed, fault := range faults {
				onSites(t, name+"/"+turns+"/"+fault.name, library, turns, func(s *site) {
					random := rand.New(rand.NewPCG(uint64(seed), 0))
					var all sync.WaitGroup
					for range 3 {
						b, own := s.newShopper(), rand.New(rand.NewPCG(random.Uint64(), 0))
						all.Go(func() {
							refused := b.checkHistory(own)
							s.mu.Lock()
							defer s.mu.Unlock()
							refusals[turns] += refused
						})
					}
					time.Sleep(time.Duration(random.Int64N(int64(15 * time.Second))))
					fault.inject(s, random.IntN(len(s.nodes)))
					all.Wait()
				})
			}
		}
		t.Logf("%s: %d refusals with turns, and %d without", name, refusals["on"], refusals["off"])
	}
}

// checkHistory sends 40 random requests within 20 seconds. The session must then have exactly the items of those that
// have succeeded.
func (b *shopper) checkHistory(random *rand.Rand) (refused int) {
	var mu sync.Mutex
	want := map[string][]string{}
	var all sync.WaitGroup
	for i := range 40 {
		route := historyRoutes[random.IntN(len(historyRoutes))]
		appends := random.Float64() < route.appends
		work := time.Duration(random.Int64N(int64(route.work)))
		start := time.Duration(random.Int64N(int64(20 * time.Second)))
		all.Go(func() {
			time.Sleep(start)
			status := b.send(b.t.Context(), route.method, route.path, func(v visit) {
				if appends {
					v.add(route.list, fmt.Sprint(i), work)
					return
				}
				v.list(route.list)
				time.Sleep(work)
				v.set("seen", time.Now())
			})
			mu.Lock()
			defer mu.Unlock()
			switch {
			case status == http.StatusConflict && appends:
				refused++
			case status != http.StatusOK:
				b.t.Errorf("%s %s got status %d, want 200", route.method, route.path, status)
			case appends:
				want[route.list] = append(want[route.list], fmt.Sprint(i))
			}
		})
	}
	all.Wait()
	time.Sleep(5 * time.Second)
	for _, list := range []string{"cart", "wishes"} {
		got := b.stored(list)
		slices.Sort(got)
		slices.Sort(want[list])
		if !slices.Equal(got, want[list]) {
			b.t.Errorf("%s = %v, want %v", list, got, want[list])
		}
	}
	return refused
}
