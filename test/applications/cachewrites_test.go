//go:build e2e && linux

package applications

import (
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/loadgen"
)

// quickWriteStories are like quickCacheRaces, for an application that can write.
var quickWriteStories = []cacheRace{
	{"LastSetWins", testLastSetWins},
	{"OvertakenSet", testOvertakenSet},
	{"LargeSetOfJob", testLargeSetOfJob},
	{"OneWinner", testOneWinner},
}

var writeStories = append([]cacheRace{
	{"LostResponse", testLostResponse},
	{"WritesOutliveRollback", testWritesOutliveRollback},
	{"SetWhileLeaderHangs", testSetWhileLeaderHangs},
}, quickWriteStories...)

// offers reports whether an application's cache has an operation.
func offers(application Application, op string) bool {
	switch op {
	case opSet, opDelete:
		return application.Name != FastAPI.Name
	case opAdd:
		return application.Name != FastAPI.Name && application.Name != Express.Name
	case opIncr, opTouch:
		return application.Name == Django.Name
	}
	return true
}

// knowsMisses reports whether h's cache can tell that a set follows a miss. A plain call has no request in a job, or on
// WebFlux, where the request is only in the context of a Mono.
func (h *cacheHandler) knowsMisses() bool {
	return !h.job && h.site.application.Name != webFluxCaches.Name
}

// call runs a command on one key, without a load function. Only a set and an add use value.
func (h *cacheHandler) call(op string, e entry, value cachedValue) (got cachedValue, ok bool, _ error) {
	command := cacheCommand{Op: op, Cache: e.cache, Args: []string{e.key}}
	if op == opSet || op == opAdd {
		value.Entry = e.String()
		value.Tags = []string{rowTag(e.row)}
		command.Values = map[string]cachedValue{e.key: value}
	}
	values, err := h.run(command, nil)
	got, ok = values[e.key]
	return got, ok, err
}

// must is like call, and reports an error to the test.
func (h *cacheHandler) must(op string, e entry, value cachedValue) (got cachedValue, ok bool) {
	h.t.Helper()
	got, ok, err := h.call(op, e, value)
	if err != nil {
		h.t.Errorf("VIOLATION: %s of %s in %s has failed: %v", op, e, h.name, err)
	}
	return got, ok
}

// must runs a command on one key in a request of its own.
func (s *cacheSite) must(t *testing.T, server int, op string, e entry, value cachedValue) (got cachedValue, ok bool) {
	t.Helper()
	h := s.begin(t, server, inRequest)
	defer h.end()
	return h.must(op, e, value)
}

// wantEverywhere requires that both servers read a value, or miss if it is the zero value. They read so often that
// they then keep the value, which the next write has to undo.
func (s *cacheSite) wantEverywhere(t *testing.T, e entry, want cachedValue) {
	t.Helper()
	for i := range 20 {
		got, _ := s.must(t, i%2, opRead, e, cachedValue{})
		if got.Load != want.Load || got.Padding != want.Padding || got.Integer != want.Integer {
			t.Fatalf("VIOLATION: server %d has read %.200v, want %.200v", i%2, got, want)
		}
	}
}

// Server 0 sets a flag to the value that it has set before, after a miss of another key. That looks like a load.
func testLastSetWins(t *testing.T, s *cacheSite) {
	flag, on, off := product(s.newRow()), cachedValue{Load: "on"}, cachedValue{Load: "off"}
	s.must(t, 0, opSet, flag, on)
	s.wantEverywhere(t, flag, on)
	s.must(t, 1, opSet, flag, off)
	h := s.begin(t, 0, inRequest)
	h.must(opRead, product(s.newRow()), cachedValue{})
	h.must(opSet, flag, on)
	h.end()
	s.wantEverywhere(t, flag, on)
	s.must(t, 1, opDelete, flag, cachedValue{})
	s.wantEverywhere(t, flag, cachedValue{})
}

// A request misses a key, and sets it. Somebody's delete in between drops that value, but somebody's set does not.
func testOvertakenSet(t *testing.T, s *cacheSite) {
	late := cachedValue{Load: "late"}
	for op, want := range map[string]cachedValue{opDelete: {}, opSet: late} {
		e := product(s.newRow())
		h := s.begin(t, 0, inRequest)
		h.must(opRead, e, cachedValue{})
		s.must(t, 1, op, e, cachedValue{Load: "early"})
		h.must(opSet, e, late)
		h.end()
		if op == opSet || h.knowsMisses() {
			s.wantEverywhere(t, e, want)
		}
	}
}

func testLargeSetOfJob(t *testing.T, s *cacheSite) {
	e, report := product(s.newRow()), cachedValue{Load: "report", Padding: strings.Repeat("x", 140<<10)}
	h := s.begin(t, 0, inJob)
	h.must(opSet, e, report)
	h.end()
	s.wantEverywhere(t, e, report)
}

// together runs f in several requests on both servers. It starts once all of them have begun.
func (s *cacheSite) together(t *testing.T, requests int, f func(*cacheHandler)) {
	var begun sync.WaitGroup
	begun.Add(requests)
	loadgen.Workload{Clients: requests, Requests: 1, Do: func(client, _ int) {
		h := s.begin(t, client%len(s.servers), inRequest)
		defer h.end()
		begun.Done()
		begun.Wait()
		f(h)
	}}.Run(t.Context())
}

// Of concurrent adds or deletes, one wins. Concurrent increments all count.
func testOneWinner(t *testing.T, s *cacheSite) {
	const requests = 6
	e, one := product(s.newRow()), cachedValue{Integer: 1}
	wantWinners := func(op string, want int64) {
		var winners atomic.Int64
		s.together(t, requests, func(h *cacheHandler) {
			if _, won := h.must(op, e, one); won {
				winners.Add(1)
			}
		})
		if got := winners.Load(); got != want {
			t.Errorf("VIOLATION: %d of %d concurrent calls of %s have won, want %d", got, requests, op, want)
		}
	}
	if offers(s.application, opAdd) {
		wantWinners(opAdd, 1)
	} else {
		s.must(t, 0, opSet, e, one)
	}
	if offers(s.application, opIncr) {
		wantWinners(opIncr, requests)
		s.wantEverywhere(t, e, cachedValue{Integer: 1 + requests})
	}
	wantWinners(opDelete, 1)
}

// The response to a write is lost, so the client repeats the write. It gets the result of the first attempt.
func testLostResponse(t *testing.T, s *cacheSite) {
	var lose atomic.Bool
	s.network.intercept(t, func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		node.ServeHTTP(w, r) // the response is buffered until this function returns
		if operation(r) == "put" && lose.Swap(false) {
			panic(http.ErrAbortHandler)
		}
	})
	for _, op := range []string{opAdd, opIncr, opDelete} {
		if !offers(s.application, op) {
			continue
		}
		s.waitUntilCaching(t)
		e, one := product(s.newRow()), cachedValue{Integer: 1}
		if op != opAdd {
			s.must(t, 0, opSet, e, one)
		}
		lose.Store(true)
		got, ok := s.must(t, 0, op, e, one)
		if lose.Load() {
			t.Fatalf("%s has sent no put", op)
		}
		if !ok || (op == opIncr && got.Integer != 2) {
			t.Errorf("VIOLATION: the repeated %s has returned %t and %d, want its first result", op, ok, got.Integer)
		}
	}
}

// The store goes back in time while all nodes are running. They keep what has been written and deleted since.
func testWritesOutliveRollback(t *testing.T, s *cacheSite) {
	for _, save := range []func(*testing.T) func(){s.copyStore, s.backUp} {
		lock, code, value := product(s.newRow()), product(s.newRow()), cachedValue{Load: "written"}
		s.must(t, 0, opSet, code, value)
		restore := save(t)
		s.must(t, 0, opSet, lock, value)
		s.must(t, 0, opDelete, code, cachedValue{})
		restore()
		time.Sleep(longerThanTrust) // the nodes read the store meanwhile
		s.settle(t)
		s.wantEverywhere(t, lock, value)
		s.wantEverywhere(t, code, cachedValue{})
	}
}

// Server 1 has loaded some products. While the leader hangs, requests on server 0 read them, change their rows, and set
// the new values. If those sets counted as loads, server 1 would keep the old ones.
func testSetWhileLeaderHangs(t *testing.T, s *cacheSite) {
	hanging := s.withRole(t, leader)
	s.route(t, s.withRole(t, plainMember), nil) // a server whose checks time out would not use its old values
	const count = 40
	var entries []entry
	for range count {
		e := product(s.newRow())
		s.read(t, 1, e)
		entries = append(entries, e)
	}
	hanging.Pause()
	var misses atomic.Int64
	loadgen.Workload{Clients: count, Requests: 1, Do: func(client, _ int) {
		e := entries[client]
		h := s.begin(t, 0, inRequest)
		defer h.end()
		if _, hit := h.must(opRead, e, cachedValue{}); !hit {
			misses.Add(1)
		}
		version := s.shop.commit(e.row)
		h.must(opSet, e, cachedValue{Load: h.name, Versions: map[int]int{e.row: version}})
		s.shop.logf(e.row, "%s: the set of version %d has returned", h.name, version)
		s.shop.require(cacheRow{products, e.row}, version)
		s.read(t, 1, e)
	}}.Run(t.Context())
	if misses.Load() > count/2 { // the last loads may not have reached the backup
		t.Errorf("%d of %d keys have missed, want the reads to wait for the next leader", misses.Load(), count)
	}
	hanging.Resume()
	s.settle(t)
	s.readEverywhere(t, entries...)
}
