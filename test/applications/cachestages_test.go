//go:build e2e && linux

package applications

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

const (
	// Only some clients write, so that the others keep reading while the writes wait for a fault to end.
	registerReaders, registerWriters = 3, 6
	// The calm stage lasts for calmRequests. Each change of the nodes and each fault is followed by settleRequests.
	calmRequests, settleRequests = 1000, 100
)

// stage is a part of the history of writes, with keys of its own.
type stage struct {
	*recording
	t        *testing.T
	site     *cacheSite
	requests atomic.Int64

	hot []entry // are written as often as they are read, so clients mostly ask the leader
	// lasting keys are never deleted, so a lost value shows. Most are rarely set, so that clients keep their values.
	// They have their own cache, which is never invalidated.
	lasting []entry

	// held keys are set once, at any time of the stage, and are then only contended, like a lock that nobody releases.
	// No failure of a later write can explain their loss.
	heldMu sync.Mutex
	held   []entry
}

// testRegisters sends random requests with all operations, and checks each key against a register. The faults come
// last, since the retry of a failed invalidation would remove the values of a later stage. Only the stage of
// the rollbacks, in which all nodes also crash at once, may lose a written value.
func testRegisters(t *testing.T, s *cacheSite, seed uint64) {
	s.scatter(t)
	newStage(t, s).run("calm", seed, false, func(g *stage) {
		for range calmRequests / settleRequests { // each wait has its own timeout
			g.await(settleRequests)
		}
	})
	s.network.intercept(t, nil) // a client must be able to avoid a node that has stopped
	newStage(t, s).run("restarts", seed, false, (*stage).changeNodes)
	s.scatter(t)
	random := rand.New(rand.NewPCG(seed, 0))
	faults := slices.Concat(siteFaults,
		nodeFaults(func() string { return leader }),
		nodeFaults(func() string { return pick(random, backup, backup, plainMember) }))
	newStage(t, s).run("faults", seed, false, func(g *stage) { g.causeFaults(random, faults) })
	newStage(t, s).run("rollbacks", seed, true, func(g *stage) { g.causeFaults(random, rollbacks) })
}

func newStage(t *testing.T, s *cacheSite) *stage {
	g := &stage{recording: newRecording(), t: t, site: s}
	secondKey := "/b"
	if offers(s.application, opIncr) {
		secondKey = counterSuffix
	}
	keysOfNewRow := func(cache string) []entry { // they share a tag
		first := product(s.newRow())
		first.cache = cache
		second := first
		second.key += secondKey
		return []entry{first, second}
	}
	for range 3 {
		g.hot = append(g.hot, keysOfNewRow(products)...)
	}
	for range 8 {
		g.lasting = append(g.lasting, keysOfNewRow(pages)...)
	}
	return g
}

// run is like runAny, and also requires that the cache has been of use. It ends a test that has failed.
func (g *stage) run(name string, seed uint64, lossy bool, events func(*stage)) {
	counts := g.runAny(name, seed, lossy, events)
	for _, op := range []string{opRead, opLoad, opSet, opAdd, opIncr, opTouch, opDelete, opInvalidate} {
		if offers(g.site.application, op) && counts[op+" yes"] == 0 {
			g.t.Errorf("no %s has succeeded, want some", op)
		}
	}
	if hits := counts[opRead+" yes"] - counts[opLoad+" yes"]; hits < counts[opRead+" no"] {
		g.t.Errorf("%d reads have hit and %d have missed, want more hits", hits, counts[opRead+" no"])
	}
	if g.t.Failed() {
		g.t.FailNow()
	}
}

// runAny sends requests while events runs, and checks them. It returns how often each operation had each outcome.
func (g *stage) runAny(name string, seed uint64, lossy bool, events func(*stage)) (counts map[string]int) {
	var randoms []*rand.Rand
	for client := range registerReaders + registerWriters {
		randoms = append(randoms, rand.New(rand.NewPCG(seed, uint64(client+1))))
	}
	defer func() { // also if events has ended the test, because a breach may be the cause
		counts = g.check(g.t, lossy)
		g.t.Logf("%s: %.0f s, %d held keys, %v", name, g.now().Seconds(), len(g.heldKeys()), counts)
	}()
	g.note("stage: " + name)
	g.onEach(g.lasting, opSet)
	loadgen.Workload{Clients: len(randoms), Pause: 20 * time.Millisecond, Do: func(client, _ int) {
		g.randomRequest(randoms[client], client < registerWriters)
		g.requests.Add(1)
	}}.While(g.t.Context(), func() { events(g) })
	kept := slices.Concat(g.lasting, g.heldKeys())
	g.onEach(kept, opRead)
	g.onEach(kept, opDelete) // asks the leader, even if the servers have the value
	return                   // with the counts of the deferred check
}

// note logs an event with the time that a trace would give it.
func (g *stage) note(event string) { g.t.Logf("%8.3f  %s", g.now().Seconds(), event) }

// await waits for some more requests.
func (g *stage) await(requests int64) {
	want := g.requests.Load() + requests
	testkit.WaitFor(g.t, testcluster.Timeout, "more requests", func() bool { return g.requests.Load() >= want })
}

// changeNodes adds a node, removes it, and restarts the others one by one.
func (g *stage) changeNodes() {
	s := g.site
	step := func(event string, f func()) {
		g.note(event)
		f()
		g.await(settleRequests)
	}
	old := s.started
	step("a node is added", func() { s.add(g.t) })
	step("that node is removed", s.started[len(old)].Stop)
	s.started = old
	for _, m := range old {
		step(m.Name+" is restarted", func() { s.restart(g.t, m) })
	}
}

// causeFaults lets each fault happen once. After the recovery from each, it reads the lasting keys.
func (g *stage) causeFaults(random *rand.Rand, faults []cacheFault) {
	for _, i := range random.Perm(len(faults)) {
		g.duringFault(func() {
			g.note(faults[i].name)
			faults[i].run(g.t, g.site, random, func() { endureFault(random) })
			g.note("the fault has ended")
			g.site.settle(g.t)
		})
		g.note("the site has recovered")
		g.onEach(g.lasting, opRead)
		g.await(settleRequests)
	}
}

func (g *stage) begin(server int, route string) *recordedHandler {
	began := g.now()
	return g.record(g.site.begin(g.t, server, route), began)
}

func (g *stage) onEach(entries []entry, op string) {
	for i, e := range entries {
		h := g.begin(i%len(g.site.servers), inRequest)
		h.do(op, e)
		h.end()
	}
}

// randomRequest makes a few accesses, mostly to one key.
func (g *stage) randomRequest(random *rand.Rand, writes bool) {
	if writes && random.IntN(25) == 0 {
		g.contest()
		return
	}
	h := g.begin(random.IntN(len(g.site.servers)), pick(random, inRequest, inRequest, inRequest, inJob))
	defer h.end()
	if writes && random.IntN(5) == 0 {
		g.hold(h, random)
	}
	var e entry
	for i := range 1 + random.IntN(4) {
		if i == 0 || random.IntN(3) == 0 {
			e = pick(random, pick(random, g.hot, g.lasting)...)
		}
		op := pick(random, opRead, opRead, opLoad)
		if writes {
			op = pick(random, mixOf(e)...)
		}
		g.access(h, random, op, e)
	}
}

func (g *stage) heldKeys() []entry {
	g.heldMu.Lock()
	defer g.heldMu.Unlock()
	return slices.Clone(g.held)
}

// hold sets a new held key, or tries to add one of the latest.
func (g *stage) hold(h *recordedHandler, random *rand.Rand) {
	const latest = 20
	if held := g.heldKeys(); len(held) > 0 && random.IntN(2) == 0 {
		g.access(h, random, opAdd, pick(random, held[max(0, len(held)-latest):]...))
		return
	}
	e := product(g.site.newRow())
	e.cache = pages
	if h.do(opSet, e).outcome == yes {
		g.heldMu.Lock()
		defer g.heldMu.Unlock()
		g.held = append(g.held, e)
	}
}

// opGetOrSet is a read, and a set if that has missed.
const opGetOrSet = "getOrSet"

// mixOf returns the operations of a writer on a key, each as often as it is likely.
func mixOf(e entry) []string {
	switch {
	case e.cache == pages && e.isCounter():
		return []string{opRead, opIncr, opIncr, opIncr, opAdd}
	case e.cache == pages:
		return []string{opRead, opRead, opLoad, opLoad, opGetOrSet, opGetOrSet, opSet, opAdd, opTouch}
	case e.isCounter():
		return []string{opRead, opGetOrSet, opSet, opAdd, opIncr, opIncr, opIncr, opTouch, opDelete, opInvalidate}
	}
	return []string{opRead, opLoad, opGetOrSet, opGetOrSet, opSet, opSet, opAdd, opTouch, opDelete, opInvalidate}
}

func (g *stage) access(h *recordedHandler, random *rand.Rand, op string, e entry) {
	delay := time.Duration(random.IntN(50)) * time.Millisecond
	switch {
	case !offers(g.site.application, op) || (op == opLoad && e.isCounter()):
		h.do(opRead, e)
	case op == opLoad:
		h.getOrLoad(e, delay)
	case op == opGetOrSet:
		h.getOrSet(e, delay)
	case op == opInvalidate:
		g.invalidate(h, random, e)
	default:
		h.do(op, e)
	}
}

// invalidate invalidates a hot key, its tag or its cache.
func (g *stage) invalidate(h *recordedHandler, random *rand.Rand, e entry) {
	switch n := random.IntN(10); {
	case n == 0:
		h.invalidate(byCache(e.cache, e.row), g.hot...)
	case n < 5 && !lacksTags(g.site.application):
		tagged := slices.DeleteFunc(slices.Clone(g.hot), func(other entry) bool { return other.row != e.row })
		h.invalidate(byTag(e.cache, e.row), tagged...)
	default:
		h.invalidate(cacheCommand{Op: opInvalidate, Cache: e.cache, Args: []string{e.key}}, e)
	}
}

// contest has several requests add a new key at once, as for a lock, and then delete it, as for a one-time code.
func (g *stage) contest() {
	e := product(g.site.newRow())
	e.cache = pages
	create := opSet
	if offers(g.site.application, opAdd) {
		create = opAdd
	}
	for _, op := range []string{create, opDelete} {
		began := g.now()
		g.site.together(g.t, 3, func(h *cacheHandler) { g.record(h, began).do(op, e) })
	}
}
