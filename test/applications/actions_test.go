//go:build e2e

package applications

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"klatch/internal/sessiondb/actions"
	"klatch/internal/testkit/serialtest"
	"klatch/internal/testkit/testcluster"
)

// This file sends the actions of TestCasesWithTurns. The nodes decide when each handler begins.

// lessons is how many requests teach a node what a route does, even if their paths are random.
const lessons = 16

var wordCount atomic.Int64

// newWord returns another segment for a path each time. It has no digits, which a node would take for an ID.
func newWord() string {
	var word strings.Builder
	for _, digit := range fmt.Sprint(wordCount.Add(1)) {
		word.WriteString([]string{"ba", "de", "fi", "go", "ku", "la", "me", "ni", "po", "ru"}[digit-'0'])
	}
	return word.String()
}

// handler runs commands for a route's nth request.
type handler func(r *remote, n int)

func doNothing(*remote, int) {}

// route is a path below /remote, with its handler.
type route struct {
	path   func() string
	handle handler
	isLink bool // it is a GET that redirects
}

func (to route) methodAndStatus() (method string, status int) {
	if to.isLink {
		return http.MethodGet, http.StatusSeeOther
	}
	return http.MethodPost, http.StatusOK
}

// action is a request to a route.
type action struct {
	*remote
	route route
	n     int
}

// shopper is the browser of one story.
type shopper struct {
	browser
	in    integration
	known bool // the nodes have seen the story's routes before
	sent  int

	outcome
}

// outcome counts what has gone wrong in a story.
type outcome struct {
	lost    int // changes of successful actions
	refused int // responses with 409
}

func (o outcome) String() string { return fmt.Sprintf("%d lost, %d refused", o.lost, o.refused) }

// tab returns the browser for the next request. Without sticky routing, the servers alternate.
func (v *shopper) tab() browser {
	v.sent++
	if v.in.mode == "sticky" {
		return v.browser
	}
	return v.at(v.sent % 2)
}

// page runs a GET, which no node counts for a route.
func (v *shopper) page(handle func(*remote)) {
	v.t.Helper()
	r := v.tab().remote(http.MethodGet, http.StatusOK)
	handle(r)
	r.finish().want(v.t, http.StatusOK)
}

func (v *shopper) set(state serialtest.State) {
	v.t.Helper()
	v.page(func(r *remote) {
		for name, value := range state {
			r.Set(name, value)
		}
	})
}

func (v *shopper) get(name string) (value string) {
	v.t.Helper()
	v.page(func(r *remote) { value = r.Get(name) })
	return value
}

// newRoute returns a route that no node has seen, unless the story is about known routes.
func (v *shopper) newRoute(handle handler) route {
	word := newWord()
	path := "/remote/" + word + "/" + word // a node also learns from paths with the same beginning or end
	return v.teach(route{path: func() string { return path }, handle: handle})
}

// teach sends requests one at a time, if the story is about known routes. Their numbers are negative. Each node counts
// for itself. A session's calls go to one node, but each Go server has its own.
func (v *shopper) teach(to route) route {
	if !v.known {
		return to
	}
	for n := range 2 * lessons {
		a := v.begin(to, -1-n)
		to.handle(a.remote, a.n)
		a.finish().want(v.t, a.status)
	}
	return to
}

// quieten sends overlapping requests, if the story is about known routes, until the nodes let them take no turns.
func (v *shopper) quieten(to route) route {
	for rounds := 0; v.known && rounds < 2*lessons; rounds++ {
		taught := to
		taught.handle = func(r *remote, n int) { to.handle(r, -1-n) }
		if waits, _ := v.waits(func() { v.sendAtOnce(taught, lessons).completeAll() }); waits == 0 && rounds > 1 {
			break
		}
	}
	return to
}

// begin sends an action, and returns once its handler has the session.
func (v *shopper) begin(to route, n int) action {
	v.t.Helper()
	method, status := to.methodAndStatus()
	return action{v.tab().remoteAt(method, to.path(), status), to, n}
}

// complete runs the handler of an action that has begun, and counts a refusal. It reports whether there was none.
func (v *shopper) complete(a action) (succeeded bool) {
	v.t.Helper()
	a.route.handle(a.remote, a.n)
	return v.end(a)
}

func (v *shopper) end(a action) (succeeded bool) {
	v.t.Helper()
	if a.finish().want(v.t, a.status, http.StatusConflict).status == http.StatusConflict {
		v.refused++
		return false
	}
	return true
}

// volley is some actions that were sent at once.
type volley struct {
	*shopper
	sentAt  time.Time
	pending int // their handlers have not begun
	begun   chan action
	failed  chan page // the responses of those whose handlers never will
}

func (v *shopper) sendAtOnce(to route, count int) *volley {
	all := &volley{shopper: v, sentAt: time.Now(), pending: count}
	all.begun = make(chan action, count)
	all.failed = make(chan page, count)
	for n := range count {
		method, status := to.methodAndStatus()
		r := v.tab().sendRemote(method, to.path(), status)
		go func() {
			select {
			case <-r.results:
				all.begun <- action{r, to, n}
			case p := <-r.response:
				all.failed <- p
			}
		}()
	}
	return all
}

// next waits for a handler to begin, unless the timeout comes first.
func (all *volley) next(timeout <-chan time.Time) (a action, ok bool) {
	all.t.Helper()
	select {
	case a = <-all.begun:
		all.pending--
		return a, true
	case p := <-all.failed:
		all.t.Fatalf("%s, want it to wait for a command", p.summary)
	case <-timeout:
	}
	return action{}, false
}

// gather waits for one handler, and then gives the others some time to begin or to queue. A request that takes longer
// finds the turn free, and has the same result. On a stock store, all handlers begin.
func (all *volley) gather(patience time.Duration) []action {
	all.t.Helper()
	first, _ := all.next(nil)
	begun := []action{first}
	var timeout <-chan time.Time
	if !all.in.stock() {
		timeout = time.After(patience)
	}
	for all.pending > 0 {
		a, ok := all.next(timeout)
		if !ok {
			break
		}
		begun = append(begun, a)
	}
	return begun
}

// meet is a barrier for the handlers that have not begun. They must not get there only because a turn has run out.
func (all *volley) meet() (begun []action) {
	all.t.Helper()
	timeout := time.After(actions.MaxWait - time.Since(all.sentAt))
	for all.pending > 0 {
		a, ok := all.next(timeout)
		if !ok {
			all.t.Fatalf("%d handlers overlap while %d wait, want all to overlap", len(begun), all.pending)
		}
		begun = append(begun, a)
	}
	return begun
}

// completeAll runs the handlers in the order in which they begin, and returns the numbers of those that succeed.
func (all *volley) completeAll() (succeeded []int) {
	all.t.Helper()
	for patience := timeToQueue; all.pending > 0; patience = 0 {
		succeeded = append(succeeded, all.completeEach(all.gather(patience))...)
	}
	return succeeded
}

func (v *shopper) completeEach(begun []action) (succeeded []int) {
	v.t.Helper()
	for _, a := range begun {
		if v.complete(a) {
			succeeded = append(succeeded, a.n)
		}
	}
	return succeeded
}

// waits returns how many actions have waited for a turn while f ran, and for how long in all.
func (v *shopper) waits(f func()) (count int, total time.Duration) {
	v.t.Helper()
	before := v.site.metrics(v.t)
	f()
	after := v.site.metrics(v.t)
	increase := func(suffix string) float64 {
		name := "klatch_turn_wait_duration_seconds" + suffix
		return testcluster.Metric(v.t, after, name) - testcluster.Metric(v.t, before, name)
	}
	return int(increase("_count")), time.Duration(increase("_sum") * float64(time.Second))
}

// wantNoWait checks that no action waits while f runs.
func (v *shopper) wantNoWait(f func()) {
	v.t.Helper()
	if count, total := v.waits(f); count > 0 {
		v.t.Errorf("%d actions have waited for %v, want none", count, total)
	}
}
