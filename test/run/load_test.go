//go:build e2e && linux

package run

import (
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

func newJar() http.CookieJar {
	jar, _ := cookiejar.New(nil) // never fails
	return jar
}

// visitor has a session, and a counter, notes and a lock in the cache.
type visitor struct {
	name  string
	jar   http.CookieJar
	last  counts
	notes []int // acknowledged
	// unsure is the number of failed requests since the last success. Each may have counted.
	unsure int
}

type counts struct {
	Visits, Count int
	Locked        bool
	Seconds       float64 // of the four writes to the cache
}

func newVisitor(name string) *visitor { return &visitor{name: name, jar: newJar()} }

// step sends one request, and returns its error. It fails the test if something has been lost, or counted twice.
func (v *visitor) step(h *host) error {
	var got counts
	if err := h.call(v.jar, "POST", "/step/"+v.name, &got); err != nil {
		v.unsure++
		return err
	}
	follows := func(next, last int) bool { return next > last && next <= last+1+v.unsure }
	lockLost := got.Locked && v.last.Count > 0
	if !follows(got.Visits, v.last.Visits) || !follows(got.Count, v.last.Count) || lockLost {
		h.t.Errorf("%s on %s: got %+v after %+v and %d failures, want the next counts and the lock still held",
			v.name, h.name, got, v.last, v.unsure)
	}
	v.last, v.unsure = got, 0
	v.notes = append(v.notes, got.Count)
	return nil
}

// audit checks that a host has all acknowledged notes, and the session, the counter and the lock.
func (v *visitor) audit(h *host) {
	var found []int
	check(h.t, h.call(v.jar, "GET", fmt.Sprintf("/notes/%s/%d", v.name, v.last.Count), &found))
	lost := slices.DeleteFunc(slices.Clone(v.notes), func(n int) bool { return slices.Contains(found, n) })
	if len(lost) > 0 {
		h.t.Errorf("%s on %s: got %d notes, want also %v", v.name, h.name, len(found), lost)
	}
	check(h.t, v.step(h))
}

// load is visitors who send their requests to the site's hosts in turn.
type load struct {
	site     *site
	visitors []*visitor
	doomed   atomic.Pointer[host] // the only host whose requests may fail
	stopped  atomic.Bool
	running  sync.WaitGroup

	mu             sync.Mutex // guards the figures of the current stage
	served, failed int
	slowest        time.Duration
	slowestWrites  float64 // seconds
}

func startLoad(s *site) *load {
	l := &load{site: s}
	for i := range 6 {
		v := newVisitor(fmt.Sprint("v", i))
		l.visitors = append(l.visitors, v)
		l.running.Go(func() {
			for n := i; !l.stopped.Load() && !s.t.Failed(); n++ {
				l.send(v, s.pick(n))
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	s.t.Cleanup(l.stop)
	return l
}

func (l *load) send(v *visitor, h *host) {
	defer h.requests.Done()
	began := time.Now()
	err := v.step(h)
	if err != nil && h != l.doomed.Load() {
		h.t.Errorf("got %v, want only the requests of a killed host to fail", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.failed++
		return
	}
	l.served++
	l.slowest = max(l.slowest, time.Since(began))
	l.slowestWrites = max(l.slowestWrites, v.last.Seconds)
}

// stage makes a change under load, lets more requests follow it, and logs their figures.
func (l *load) stage(name string, change func()) {
	t := l.site.t
	change()
	served := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.served
	}
	enough := served() + 100
	testkit.WaitFor(t, testcluster.Timeout, "more requests", func() bool { return served() >= enough || t.Failed() })
	l.mu.Lock()
	t.Logf("%-24s %5d served, %3d failed, slowest %.2f s, and in the cache %.2f s",
		name, l.served, l.failed, l.slowest.Seconds(), l.slowestWrites)
	l.served, l.failed, l.slowest, l.slowestWrites = 0, 0, 0, 0
	l.mu.Unlock()
	if t.Failed() {
		t.FailNow()
	}
}

func (l *load) stop() {
	l.stopped.Store(true)
	l.running.Wait()
}

func (l *load) audit(h *host) {
	for _, v := range l.visitors {
		v.audit(h)
	}
}
