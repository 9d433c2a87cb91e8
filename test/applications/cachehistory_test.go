//go:build e2e && linux

package applications

import (
	"flag"
	"math/rand/v2"
	"net/http"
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

	// A node stops trusting its memory three seconds into a partition, and a check covers its request for as long.
	longerThanTrust = 3500 * time.Millisecond
	// minHitPercent fails a cache that keeps the promise by keeping nothing.
	minHitPercent = 40
)

// cacheFault is a fault of a history. It calls endure while the fault lasts, and chooses its victim with random.
type cacheFault struct {
	name string
	run  func(t *testing.T, s *cacheSite, random *rand.Rand, endure func())
}

// processFaults each hit one node or one server.
var processFaults = []cacheFault{
	{"a node is killed", func(t *testing.T, s *cacheSite, random *rand.Rand, endure func()) {
		victim := pick(random, s.started...)
		victim.Kill()
		endure()
		victim.Restart()
		s.waitReady(t, victim)
	}},
	{"a node is paused", func(_ *testing.T, s *cacheSite, random *rand.Rand, endure func()) {
		victim := pick(random, s.started...)
		victim.Pause()
		defer victim.Resume()
		endure()
	}},
	{"a node is partitioned", func(t *testing.T, s *cacheSite, random *rand.Rand, endure func()) {
		defer s.partition(t, pick(random, s.started...))()
		endure()
	}},
	{"a node loses the store", func(_ *testing.T, s *cacheSite, random *rand.Rand, endure func()) {
		defer disconnectStore(pick(random, s.started...))()
		endure()
	}},
	{"a server is killed", func(t *testing.T, s *cacheSite, random *rand.Rand, _ func()) {
		s.crashServer(t, random.IntN(len(s.servers)))
	}},
	{"a server is paused", func(_ *testing.T, s *cacheSite, random *rand.Rand, endure func()) {
		victim := s.servers[random.IntN(len(s.servers))].Load()
		victim.Pause()
		defer victim.Resume()
		endure()
	}},
}

var cacheFaults = append([]cacheFault{
	{"all nodes lose the store", func(_ *testing.T, s *cacheSite, _ *rand.Rand, endure func()) {
		defer disconnectStore(s.started...)()
		endure()
		endure() // they take some seconds to agree on the outage
	}},
	{"a backup is restored", func(t *testing.T, s *cacheSite, _ *rand.Rand, endure func()) {
		restore := s.backUp(t)
		endure()
		restore()
	}},
	{"a copy of the store is put back", func(t *testing.T, s *cacheSite, _ *rand.Rand, endure func()) {
		putBack := s.copyStore(t)
		endure()
		putBack()
	}},
	{"purges are compacted", func(t *testing.T, s *cacheSite, random *rand.Rand, _ func()) {
		s.compact(t, random.IntN(len(s.servers)))
	}},
}, processFaults...)

// endureFault waits for as long as a fault lasts.
func endureFault(random *rand.Rand) {
	time.Sleep(longerThanTrust + time.Duration(random.IntN(2000))*time.Millisecond)
}

// testCacheHistory sends random requests while each fault happens once. After each, the caches must work again. The
// seed decides the requests of each client, and the order, victims and lengths of the faults, but not the timing.
func testCacheHistory(t *testing.T, s *cacheSite, seed uint64) {
	s.network.intercept(t, s.scatter)
	var randoms []*rand.Rand
	var sessions [][]*http.Cookie
	for client := range historyReaders + historyWriters {
		randoms = append(randoms, rand.New(rand.NewPCG(seed, uint64(client+1))))
		visitor := (&site{url: "http://" + s.servers[0].Load().Address}).browser(t)
		created := visitor.want(http.StatusCreated, "POST /app")
		sessions = append(sessions, (&http.Response{Header: created.header}).Cookies())
	}
	clients := loadgen.Workload{Clients: len(randoms), Pause: 20 * time.Millisecond, Do: func(client, _ int) {
		s.randomRequest(t, randoms[client], sessions[client], client < historyWriters)
	}}
	random := rand.New(rand.NewPCG(seed, 0))
	endure := func() { endureFault(random) }
	clients.While(t.Context(), func() {
		for _, i := range random.Perm(len(cacheFaults)) {
			fault, began := cacheFaults[i], time.Now()
			reads, hits := s.shop.count("reads"), s.shop.count("hits")
			s.shop.logf(allRows, "fault: %s", fault.name)
			fault.run(t, s, random, endure)
			s.shop.logf(allRows, "the fault has ended")
			s.waitUntilCaching(t)
			time.Sleep(2 * time.Second) // gives the next fault some entries and leases to meet
			t.Logf("%-32s %4.1f s, %5d reads, %5d hits", fault.name, time.Since(began).Seconds(),
				s.shop.count("reads")-reads, s.shop.count("hits")-hits)
			if t.Failed() {
				return
			}
		}
	})
	t.Logf("in all: %v", s.shop.counts)
	if got := 100 * s.shop.count("hits") / s.shop.count("reads"); got < minHitPercent {
		t.Errorf("%d %% of the reads have hit, want at least %d %%", got, minHitPercent)
	}
}

// scatter sends half of the calls to a random node, and delays some responses, so that they overtake each other.
func (s *cacheSite) scatter(w http.ResponseWriter, r *http.Request, node http.Handler) {
	if rand.N(2) == 0 {
		node = forwardTo(s.started[rand.N(len(s.started))].Node)
	}
	node.ServeHTTP(w, r)
	if rand.N(10) == 0 {
		time.Sleep(rand.N(100 * time.Millisecond))
	}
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
