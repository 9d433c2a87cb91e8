//go:build e2e && linux

package applications

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

type cacheRace struct {
	name string
	run  func(*testing.T, *cacheSite)
}

// quickCacheRaces need no fault of a node or of the store, and pass on a machine of any speed. The gate runs them.
var quickCacheRaces = []cacheRace{
	{"BuiltFromOldValue", testBuiltFromOldValue},
	{"JoinsOldLoad", testJoinsOldLoad},
	{"LateResponses", testLateResponses},
	{"FailedLoad", testFailedLoad},
}

// cacheRaces are too narrow for a generated history to meet in every run, so each has a story. The stories assert
// little themselves, because every read checks its value. Server 0 reads, and server 1 changes the rows.
var cacheRaces = append([]cacheRace{
	{"PartitionedNode", testPartitionedNode},
	{"StoreOutage", testHitsInStoreOutage},
	{"OlderStore", testOlderStore},
	{"Flood", testFlood},
}, quickCacheRaces...)

// inBackground runs f on another goroutine. The test must call wait before it ends.
func inBackground(t *testing.T, f func()) (wait func()) {
	var running sync.WaitGroup
	running.Go(f)
	t.Cleanup(running.Wait)
	return running.Wait
}

// barrier holds up the first goroutine that passes it, until the test opens it.
type barrier struct {
	t       *testing.T
	reached atomic.Bool
	opened  chan struct{}
}

func newBarrier(t *testing.T) *barrier { return &barrier{t: t, opened: make(chan struct{})} }

func (b *barrier) pass() error {
	if !b.reached.Swap(true) {
		select {
		case <-b.opened:
		case <-b.t.Context().Done():
		}
	}
	return nil
}

// hold runs f in the background until something reaches the barrier. finish opens the barrier, and waits for f.
func (b *barrier) hold(f func()) (finish func()) {
	b.t.Helper()
	wait := inBackground(b.t, f)
	testkit.WaitFor(b.t, testcluster.Timeout, "a load or a call at the barrier", b.reached.Load)
	return func() {
		close(b.opened)
		wait()
	}
}

// beginLoad begins a request whose load of e has read the database, but does not return until finish is called.
func (s *cacheSite) beginLoad(t *testing.T, server int, e entry) (finish func()) {
	b := newBarrier(t)
	return b.hold(func() {
		h := s.begin(t, server, inRequest)
		defer h.end()
		h.get(b.pass, e)
	})
}

// timeToJoin is how long a story gives a request to join a load or a call in flight.
const timeToJoin = 300 * time.Millisecond

// readDuring reads e, and calls finish once that request has had the time to join a load or a call in flight. A client
// may wait for those or not, so there is no event to wait for.
func (s *cacheSite) readDuring(t *testing.T, server int, e entry, finish func()) {
	wait := inBackground(t, func() { s.read(t, server, e) })
	time.Sleep(timeToJoin)
	finish()
	wait()
}

// readEverywhere reads entries on both servers, and returns how many loads that took.
func (s *cacheSite) readEverywhere(t *testing.T, entries ...entry) (loaded int) {
	return s.read(t, 0, entries...) + s.read(t, 1, entries...)
}

// operation returns the name of a call to a node, such as "check".
func operation(r *http.Request) string { return path.Base(r.URL.Path) }

// route sends the calls for some operations to the node special, and all others to the node usual.
func (s *cacheSite) route(t *testing.T, usual, special *member, operations ...string) {
	s.network.intercept(t, func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		m := usual
		if slices.Contains(operations, operation(r)) {
			m = special
		}
		forwardTo(m.Node).ServeHTTP(w, r)
	})
}

// shareNewRow has server 1 load the product of a new row, and waits until the leader has the value.
func (s *cacheSite) shareNewRow(t *testing.T) (row int) {
	holder := s.withRole(t, leader)
	entries := func() float64 { return s.metric(t, holder, "klatch_application_cache_entries") }
	before := entries()
	row = s.newRow()
	s.read(t, 1, product(row))
	testkit.WaitFor(t, testcluster.Timeout, "the value at the leader", func() bool { return entries() > before })
	return row
}

// A node misses an invalidation, and serves the first check after that invalidation has returned.
func testPartitionedNode(t *testing.T, s *cacheSite) {
	for _, role := range []string{plainMember, backup, leader} {
		partitioned, row := s.withRole(t, role), s.newRow()
		writer := s.started[(slices.Index(s.started, partitioned)+1)%len(s.started)]
		s.route(t, writer, partitioned, "check")
		s.read(t, 0, product(row))
		heal, reconnect := s.partition(t, partitioned), disconnectStore(partitioned)
		check(t, s.change(t, 1, row, byKey))
		s.read(t, 0, product(row))
		heal()
		reconnect()
		s.settle(t)
	}
}

// A request reads a product. Then the product and its page are invalidated, and the request builds the page from the
// product that it has read. Nobody else may get that page, whatever the server has learned meanwhile.
func testBuiltFromOldValue(t *testing.T, s *cacheSite) {
	for _, meanwhile := range []func(){
		func() {},
		func() { s.read(t, 0, product(s.newRow())) }, // another request checks
		func() { time.Sleep(longerThanTrust) },       // the request itself has to check again
	} {
		row := s.newRow()
		s.read(t, 0, product(row))
		h := s.begin(t, 0, inRequest)
		h.get(nil, product(row))
		check(t, s.change(t, 1, row, byKey))
		meanwhile()
		h.get(nil, productPage(row))
		h.end()
		s.readEverywhere(t, productPage(row))
	}
}

// A load reads a row, which then changes. A request that begins after the invalidation must not get that load's result,
// in the same process or through the leader. The same holds if the servers cannot check.
func testJoinsOldLoad(t *testing.T, s *cacheSite) {
	story := func(how invalidation, joiner int) {
		row := s.newRow()
		finish := s.beginLoad(t, 0, product(row))
		check(t, s.change(t, 1, row, how))
		s.readDuring(t, joiner, product(row), finish)
		s.readEverywhere(t, product(row))
	}
	for _, how := range []invalidation{byKey, byTag, byCache} {
		story(how, 0)
		story(how, 1)
	}
	s.network.intercept(t, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if operation(r) == "invalidate" || operation(r) == "put" { // Spring and Django delete with the latter
			node.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, `{"status": 503, "clusterWide": true}`)
	})
	story(byKey, 0)
}

// A load fails while another request of its server waits for it. That request gets the error, and does not query the
// failing database itself. The error is not cached.
//
// No event shows that a request is waiting. One that arrives too late loads the value, so the story is then repeated.
func testFailedLoad(t *testing.T, s *cacheSite) {
	testcluster.Eventually(t, func() error {
		e := product(s.newRow())
		waiter := s.begin(t, 0, inRequest)
		defer waiter.end()
		waiter.get(nil, product(s.newRow())) // a request shares only the error of one that has checked no earlier

		b := newBarrier(t)
		fail := b.hold(func() {
			h := s.begin(t, 0, inRequest)
			defer h.end()
			h.get(func() error { return errors.Join(b.pass(), errLoadFailed) }, e)
		})
		wait := inBackground(t, func() { waiter.get(nil, e) })
		time.Sleep(timeToJoin)
		fail()
		wait()
		if waiter.hasSeen(e) {
			return errors.New("the waiting request has loaded the value, want the error of the failed load")
		}
		s.readEverywhere(t, e)
		return nil
	})
}

// While the store is down, the servers keep their values, and an invalidation reaches both.
func testHitsInStoreOutage(t *testing.T, s *cacheSite) {
	row, unchanged := s.newRow(), product(s.newRow())
	s.readEverywhere(t, product(row), unchanged)
	reconnect := disconnectStore(s.started...)
	s.waitForMetric(t, 1, "klatch_problem", `problem="store-down"`)
	time.Sleep(longerThanTrust)
	if s.readEverywhere(t, product(row), unchanged) > 0 {
		t.Fatal("VIOLATION: a server has lost a value in the outage, want hits")
	}
	check(t, s.change(t, 1, row, byKey))
	s.readEverywhere(t, product(row))
	reconnect()
	s.waitUntilCaching(t)
	s.readEverywhere(t, product(row))
}

// A node's response is delayed, and arrives after an invalidation. It serves only the requests that began before.
func testLateResponses(t *testing.T, s *cacheSite) {
	delayed := func(name string, row int) (finish func()) {
		// If a delayed call has timed out, the server skips its calls until a check has succeeded.
		unchanged := product(s.newRow())
		testkit.WaitFor(t, testcluster.Timeout, "a hit", func() bool { return s.read(t, 0, unchanged) == 0 })
		b := newBarrier(t)
		s.network.intercept(t, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
			node.ServeHTTP(w, r) // the response is buffered until this function returns
			if operation(r) == name {
				_ = b.pass()
			}
		})
		return b.hold(func() { s.read(t, 0, product(row)) })
	}
	for _, how := range []invalidation{byKey, byTag, byCache} {
		// The old value arrives after the check that has reported its invalidation.
		row := s.shareNewRow(t)
		finish := delayed("get", row)
		check(t, s.change(t, 1, row, how))
		s.read(t, 0, product(s.newRow()))
		finish()
		s.read(t, 0, product(row))

		// A request begins while a check from before the invalidation is in flight.
		finish = delayed("check", row)
		check(t, s.change(t, 1, row, how))
		s.readDuring(t, 0, product(row), finish)
	}
}

// The store goes back in time while server 0 is idle. It loses the invalidation of one row. The invalidation of another
// may get an epoch that the server has seen before, and by its next check the store has passed that epoch again.
func testOlderStore(t *testing.T, s *cacheSite) {
	for _, save := range []func(*testing.T) func(){s.copyStoreUnnoticed, s.copyStore, s.backUp} {
		restore := save(t)
		s.restart(t, s.withRole(t, leader)) // the store also loses a term, whose epochs a later leader takes again
		s.settle(t)
		advance := func(epochs int) {
			for range epochs {
				testcluster.Eventually(t, func() error { return s.change(t, 1, s.newRow(), byKey) })
			}
		}
		advance(10)
		lost, reused := s.newRow(), s.newRow()
		testkit.WaitFor(t, testcluster.Timeout, "hits", func() bool {
			return s.read(t, 0, product(lost), product(reused)) == 0
		})
		check(t, s.change(t, 1, lost, byKey))
		restore()
		testcluster.Eventually(t, func() error { return s.change(t, 1, reused, byKey) })
		advance(20)
		s.read(t, 0, product(lost), product(reused))
		s.settle(t)
		s.read(t, 0, product(lost), product(reused)) // a server whose check had failed has bypassed its values so far
	}
}

// More keys are invalidated than a check can list, and then more than the nodes remember. That must neither revive an
// old value, nor cost a load: not for the entries of a server that was idle meanwhile, and not for a load in flight.
func testFlood(t *testing.T, s *cacheSite) {
	var unchanged []entry
	for range 20 {
		unchanged = append(unchanged, product(s.newRow()))
	}
	changed, slow, overtaken := s.newRow(), s.newRow(), s.newRow()
	s.readEverywhere(t, append(unchanged, product(changed))...)
	finishSlow, finishOvertaken := s.beginLoad(t, 1, product(slow)), s.beginLoad(t, 1, product(overtaken))
	check(t, s.change(t, 1, changed, byKey))
	check(t, s.change(t, 1, overtaken, byTag))
	s.flood(t, 1)
	finishSlow()
	finishOvertaken()

	s.readEverywhere(t, product(changed), product(overtaken))
	if s.read(t, 0, product(slow)) > 0 {
		t.Error("VIOLATION: a load that spans a flood ran again, want its value to be shared")
	}

	forgotten := s.newRow()
	finishForgotten := s.beginLoad(t, 1, product(forgotten))
	check(t, s.change(t, 1, forgotten, byKey))
	for range 5 {
		s.flood(t, 1)
	}
	finishForgotten()
	s.readEverywhere(t, product(forgotten))
	if loaded := s.readEverywhere(t, unchanged...); loaded > 0 {
		t.Errorf("VIOLATION: %d loads of unchanged rows after floods, want none", loaded)
	}
}
