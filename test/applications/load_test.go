//go:build e2e && linux

package applications

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"klatch/internal/loadgen"
)

// result is the outcome of one request.
type result struct {
	page
	ok    bool // the status is 200, and the user is still logged in
	began time.Time
	took  time.Duration
}

func (r result) String() string {
	return fmt.Sprintf("at %s, after %s: %q", r.began.Format(time.StampMilli), r.took, r.summary)
}

func (b browser) measure(request string) result {
	began := time.Now()
	p := b.try(request)
	ok := p.status == http.StatusOK && (request == getAsset || p.User == b.user)
	return result{p, ok, began, time.Since(began)}
}

type results []result

func (rs results) where(keep func(result) bool) results {
	return slices.DeleteFunc(slices.Clone(rs), func(r result) bool { return !keep(r) })
}

func (rs results) failed() results { return rs.where(func(r result) bool { return !r.ok }) }

// percentile returns the duration that the given percentage of the requests did not exceed.
func (rs results) percentile(percent int) time.Duration {
	durations := []time.Duration{0}
	for _, r := range rs {
		durations = append(durations, r.took.Round(time.Millisecond))
	}
	slices.Sort(durations)
	return durations[len(rs)*percent/100]
}

func (rs results) String() string {
	return fmt.Sprintf("%d of %d requests failed; median %s, slowest %s",
		len(rs.failed()), len(rs), rs.percentile(50), rs.percentile(100))
}

// wantSuccess checks that there were requests, and that none has failed.
func (rs results) wantSuccess(t *testing.T, name string) {
	t.Helper()
	t.Logf("%s: %s", name, rs)
	if slow := rs.where(func(r result) bool { return r.took > 7*time.Second }); len(slow) > 0 {
		t.Logf("%s: slow %s", name, slow[0])
	}
	if len(rs) == 0 {
		t.Errorf("%s got no requests", name)
	} else if failed := rs.failed(); len(failed) > 0 {
		t.Errorf("%s: %s, want 200 and the same user", name, failed[0])
	}
}

// wantPrompt checks that no request took as long as it would behind an attempt that times out.
func (rs results) wantPrompt(t *testing.T, name string) {
	t.Helper()
	if got, limit := rs.percentile(100), 2*time.Second; got > limit {
		t.Errorf("%s: a request took %s, want at most %s", name, got, limit)
	}
}

// recorder collects the results of concurrent requests.
type recorder struct {
	mu      sync.Mutex
	results map[*deployment]results
}

func (r *recorder) add(d *deployment, outcome result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.results == nil {
		r.results = map[*deployment]results{}
	}
	r.results[d] = append(r.results[d], outcome)
}

// stream is one logged-in browser for each deployment.
type stream []*user

func (f *fleet) newStream(t *testing.T) (s stream) {
	for _, d := range f.deployments {
		u := &user{browser: f.login(t, d), deployment: d}
		u.do("GET /app") // its node caches the session
		s = append(s, u)
	}
	return s
}

// while repeats a request at a fixed rate until foreground returns. Like independent visitors, it does not wait for
// responses, so slow requests pile up.
func (s stream) while(t *testing.T, request string, perSecond int, foreground func()) map[*deployment]results {
	var recorded recorder
	var inFlight sync.WaitGroup
	defer inFlight.Wait() // if foreground ends the test
	period := time.Second / time.Duration(perSecond)
	loadgen.Workload{Clients: len(s), Period: period, Stagger: period / time.Duration(len(s)), Do: func(i, _ int) {
		inFlight.Go(func() { recorded.add(s[i].deployment, s[i].measure(request)) })
	}}.While(t.Context(), foreground)
	inFlight.Wait()
	return recorded.results
}

// user is a logged-in browser that sends one request at a time.
type user struct {
	browser
	deployment   *deployment
	acknowledged []string // what it has appended to its list
}

// step reads, writes, or writes under the lock, depending on n.
func (u *user) step(n int) result {
	if n%3 == 0 {
		return u.measure("GET /app")
	}
	path, value := "/list", rand.Text()[:8]
	if n%3 == 2 {
		path = "/locked/list"
	}
	r := u.measure("PUT " + path + "?value=" + value)
	if r.ok {
		u.acknowledged = append(u.acknowledged, value)
	}
	return r
}

// verify checks that the user is logged in, and that the list has each acknowledged write once, in order.
func (u *user) verify(t *testing.T) {
	t.Helper()
	r := u.measure("GET /app")
	got := slices.DeleteFunc(r.List, func(value string) bool { return !slices.Contains(u.acknowledged, value) })
	if !r.ok || !slices.Equal(got, u.acknowledged) {
		t.Errorf("%s: %q, want the user %s and the list %v", u.deployment.name, r.summary, u.user, u.acknowledged)
	}
}

// crowd has more users of each deployment than that has workers.
type crowd struct {
	users    []*user
	visitors stream // keep arriving while the users wait, and notice if HAProxy gives up on a busy application
}

// newCrowd logs users in. If node is not nil, the clients prefer that node for all of them.
func (f *fleet) newCrowd(t *testing.T, node *member) crowd {
	c := crowd{visitors: f.newStream(t)}
	for _, d := range f.deployments {
		for range workers + 2 {
			b := f.login(t, d)
			for node != nil && !d.embedsNodes() && f.nodeOf(t, d, b) != node {
				b = f.login(t, d)
			}
			c.users = append(c.users, &user{browser: b, deployment: d})
		}
	}
	return c
}

// undergo lets the users work during an event, and a little before and after it. No request may fail, no update may be
// lost, and nobody may be logged out.
func (c crowd) undergo(t *testing.T, event func()) map[*deployment]results {
	t.Helper()
	const pause = 2 * time.Second
	var recorded recorder
	load := loadgen.Workload{Clients: len(c.users), Pause: pause, Stagger: pause / time.Duration(len(c.users))}
	load.Do = func(i, n int) { recorded.add(c.users[i].deployment, c.users[i].step(i+n)) }
	assets := c.visitors.while(t, getAsset, 2, func() {
		load.While(t.Context(), func() {
			time.Sleep(pause)
			t.Logf("the event begins at %s", time.Now().Format(time.StampMilli))
			event()
			time.Sleep(2 * pause)
		})
	})
	for _, visitor := range c.visitors {
		d := visitor.deployment
		slices.Concat(recorded.results[d], assets[d]).wantSuccess(t, d.name)
	}
	for _, u := range c.users {
		u.verify(t)
	}
	return recorded.results
}
