//go:build e2e && linux

package applications

import (
	"flag"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"klatch/internal/loadgen"
)

var (
	cacheSeed = flag.Uint64("caches.seed", 1, "the first seed of the generated histories of the caches")
	cacheRuns = flag.Uint64("caches.runs", 1, "how many of those histories each application runs")
)

const (
	historyRows = 16 // few, so that requests often meet at one row
	// Only some clients change rows, so that the others keep reading while invalidations wait for a fault to end.
	historyReaders, historyWriters = 7, 3

	// A check covers its request for up to three seconds. A node's lease on its role is shorter.
	longerThanTrust = 3500 * time.Millisecond
	// minHitPercent fails a cache that keeps the promise by keeping nothing.
	minHitPercent = 40
)

// cacheFault is a fault of a history. It calls endure while the fault lasts, and chooses its victim with random.
type cacheFault struct {
	name string
	run  func(t *testing.T, s *cacheSite, random *rand.Rand, endure func())
}

// nodeFaults returns the faults that hit one node. For each of them, role says which node that is.
func nodeFaults(role func() string) (faults []cacheFault) {
	add := func(what string, cause func(*testing.T, *cacheSite, *rand.Rand, *member) (end func())) {
		role := role()
		run := func(t *testing.T, s *cacheSite, random *rand.Rand, endure func()) {
			end := cause(t, s, random, pick(random, s.waitForBackup(t)[role]...))
			endure()
			end()
		}
		faults = append(faults, cacheFault{role + " " + what, run})
	}
	add("is killed", func(t *testing.T, s *cacheSite, _ *rand.Rand, victim *member) func() {
		victim.Kill()
		return func() { s.restart(t, victim) }
	})
	add("is paused", func(_ *testing.T, _ *cacheSite, _ *rand.Rand, victim *member) func() {
		victim.Pause()
		return victim.Resume
	})
	add("is in a minority partition", func(t *testing.T, s *cacheSite, random *rand.Rand, victim *member) func() {
		side := []*member{victim}
		for len(side) < len(s.started)/2 {
			if m := pick(random, s.started...); !slices.Contains(side, m) {
				side = append(side, m)
			}
		}
		return s.partition(t, side...)
	})
	add("loses the store", func(_ *testing.T, _ *cacheSite, _ *rand.Rand, victim *member) func() {
		return disconnectStore(victim)
	})
	add("loses its peers and the store", func(t *testing.T, s *cacheSite, _ *rand.Rand, victim *member) func() {
		heal, reconnect := s.partition(t, victim), disconnectStore(victim)
		return func() {
			heal()
			reconnect()
		}
	})
	return faults
}

// siteFaults are the other faults that written values survive.
var siteFaults = []cacheFault{
	{"a server is killed", func(t *testing.T, s *cacheSite, random *rand.Rand, _ func()) {
		s.crashServer(t, random.IntN(len(s.servers)))
	}},
	{"a server is paused", func(_ *testing.T, s *cacheSite, random *rand.Rand, endure func()) {
		victim := s.servers[random.IntN(len(s.servers))].Load()
		victim.Pause()
		defer victim.Resume()
		endure()
	}},
	{"all nodes lose the store", func(_ *testing.T, s *cacheSite, _ *rand.Rand, endure func()) {
		defer disconnectStore(s.started...)()
		endure()
		endure() // they take some seconds to agree on the outage
	}},
	{"a node joins and leaves", func(t *testing.T, s *cacheSite, _ *rand.Rand, endure func()) {
		s.withJoiner(t, func(joiner *member) {
			s.waitReady(t, joiner)
			endure()
			joiner.Stop()
		})
	}},
	{"a joiner is killed", func(t *testing.T, s *cacheSite, random *rand.Rand, endure func()) {
		s.withJoiner(t, func(joiner *member) {
			s.waitReady(t, joiner)
			time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond)
			joiner.Kill()
			endure()
		})
	}},
}

// rollbacks take the store back in time.
var rollbacks = []cacheFault{
	rollback("a backup is restored", (*cacheSite).backUp),
	rollback("a copy of the store is put back", (*cacheSite).copyStore),
	rollback("all nodes crash, and start on a copy of the store", (*cacheSite).copyStoreUnnoticed),
}

func rollback(name string, save func(*cacheSite, *testing.T) (restore func())) cacheFault {
	return cacheFault{name, func(t *testing.T, s *cacheSite, _ *rand.Rand, endure func()) {
		restore := save(s, t)
		endure()
		restore()
	}}
}

// withJoiner starts another node, which gets its share of the scattered calls at once. f must end that node.
func (s *cacheSite) withJoiner(t *testing.T, f func(joiner *member)) {
	others := s.started
	joiner := s.launch(t)
	s.scatter(t)
	f(joiner)
	s.started = others
	s.scatter(t)
}

// endureFault waits for as long as a fault lasts.
func endureFault(random *rand.Rand) {
	time.Sleep(longerThanTrust + time.Duration(random.IntN(2000))*time.Millisecond)
}

// testCacheHistory sends random requests while each fault happens once. After each, the caches must work again. The
// seed decides the requests of each client, and the order, victims and lengths of the faults, but not the timing.
func testCacheHistory(t *testing.T, s *cacheSite, seed uint64) {
	s.scatter(t)
	random := rand.New(rand.NewPCG(seed, 0))
	flood := cacheFault{"many keys are invalidated", func(t *testing.T, s *cacheSite, random *rand.Rand, _ func()) {
		s.flood(t, random.IntN(len(s.servers)))
	}}
	anyRole := func() string { return pick(random, leader, backup, plainMember) }
	faults := slices.Concat(nodeFaults(anyRole), siteFaults, rollbacks, []cacheFault{flood})
	s.underRequests(t, seed, s.newSessions(t), func() {
		for _, i := range random.Perm(len(faults)) {
			s.phase(t, faults[i].name, func() {
				faults[i].run(t, s, random, func() { endureFault(random) })
				s.shop.logf(allRows, "the fault has ended")
				s.settle(t)
				time.Sleep(2 * time.Second) // gives the next fault some entries and leases to meet
			})
		}
	})
	if got := 100 * s.shop.count("hits") / s.shop.count("reads"); got < minHitPercent {
		t.Errorf("%d %% of the reads have hit, want at least %d %%", got, minHitPercent)
	}
}

// newSessions returns the cookies of a new session for each client of underRequests.
func (s *cacheSite) newSessions(t *testing.T) (sessions [][]*http.Cookie) {
	for range historyReaders + historyWriters {
		created := s.servers[0].Load().browser(t, nil).want(http.StatusCreated, "POST /app")
		sessions = append(sessions, (&http.Response{Header: created.header}).Cookies())
	}
	return sessions
}

// underRequests sends random loads and invalidations while events runs.
func (s *cacheSite) underRequests(t *testing.T, seed uint64, sessions [][]*http.Cookie, events func()) {
	var randoms []*rand.Rand
	for client := range sessions {
		randoms = append(randoms, rand.New(rand.NewPCG(seed, uint64(client+1))))
	}
	loadgen.Workload{Clients: len(randoms), Pause: 20 * time.Millisecond, Do: func(client, _ int) {
		s.randomRequest(t, randoms[client], sessions[client], client < historyWriters)
	}}.While(t.Context(), events)
	t.Logf("in all: %v", s.shop.counts)
}

// phase runs f, and logs what underRequests has done meanwhile. It ends a test that has failed.
func (s *cacheSite) phase(t *testing.T, name string, f func()) {
	began := time.Now()
	reads, hits, invalidations := s.shop.count("reads"), s.shop.count("hits"), s.shop.count("invalidations")
	s.shop.logf(allRows, "next: %s", name)
	f()
	t.Logf("%-50s %4.1f s, %5d reads, %5d hits, %4d invalidations", name, time.Since(began).Seconds(),
		s.shop.count("reads")-reads, s.shop.count("hits")-hits, s.shop.count("invalidations")-invalidations)
	if t.Failed() {
		t.FailNow()
	}
}

// scatter sends half of the calls to any of the present nodes, and delays some responses, so that they overtake each
// other.
func (s *cacheSite) scatter(t *testing.T) {
	nodes := slices.Clone(s.started)
	s.network.intercept(t, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if rand.N(2) == 0 {
			node = forwardTo(nodes[rand.N(len(nodes))].Node)
		}
		node.ServeHTTP(w, r)
		if rand.N(10) == 0 {
			time.Sleep(rand.N(100 * time.Millisecond))
		}
	})
}

// randomRequest makes a few reads around one row. If writes is set, it may change that row between them. Half of
// the requests have the session, whose read carries their check.
func (s *cacheSite) randomRequest(t *testing.T, random *rand.Rand, session []*http.Cookie, writes bool) {
	route := pick(random, inRequest, inRequest, inRequest, inJob)
	if route == inJob || random.IntN(3) == 0 {
		session = nil
	}
	h := s.beginAs(t, random.IntN(len(s.servers)), route, session)
	defer h.end()
	row := random.IntN(historyRows)
	for range 1 + random.IntN(5) {
		if writes && random.IntN(6) == 0 {
			how := pick(random, byKey, byTag)
			if random.IntN(40) == 0 {
				how = byCache
			}
			_ = h.change(row, how) // a failed invalidation promises nothing
		}
		other := (row + 2) % historyRows
		entries := pick(random,
			[]entry{product(row)},
			[]entry{product(row), product(row ^ 1), product(other)},
			[]entry{productPage(row)},
			[]entry{translatedPage(row)},
			[]entry{productPage(row), translatedPage(other)})
		loadTime, fails := randomDelay(random), random.IntN(20) == 0
		h.get(func() error {
			time.Sleep(loadTime)
			if fails {
				return errLoadFailed
			}
			return nil
		}, entries...)
		time.Sleep(randomDelay(random))
	}
}

// randomDelay is mostly zero, often long enough for an invalidation, and rarely outlasts a check or a lease.
func randomDelay(random *rand.Rand) time.Duration {
	switch n := random.IntN(500); {
	case n == 0:
		return longerThanTrust
	case n < 100:
		return time.Duration(n) * time.Millisecond
	default:
		return 0
	}
}
