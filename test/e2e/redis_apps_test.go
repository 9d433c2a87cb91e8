//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// redisApp is an application in test/redis/apps. Each serves /login, /count, /look and /logout.
type redisApp struct {
	name, program, path string
	// keeps is set if, on klatch, concurrent requests lose no updates and never resurrect a session after logout. The
	// other applications write back the whole session, so the last writer wins.
	keeps bool
}

var redisApps = []redisApp{
	{"Express, connect-redis 7, node-redis 4", "express", "/7", false},
	{"Express, connect-redis 8, ioredis 5", "express", "/8", false},
	{"Express, connect-redis 9, node-redis 6", "express", "/9", false},
	{"PHP sessions", "php", "/plain", false},
	{"PHP sessions with locks", "php", "/locked", true},
	{"Django, sessions in its cache", "python", "/django", false},
	{"Django, counters in its cache", "python", "/cache", true},
	{"Flask-Session", "python", "/flask", false},
	{"redis-py, values under its lock", "python", "/lock", true},
	{"Ruby, Rack sessions with redis-rack", "ruby", "", false},
	{"Go, scs", "go", "/scs", false},
	{"Go, gorilla with redistore", "go", "/gorilla", false},
}

const (
	atOnce     = 20                    // concurrent requests, each setting a different value
	tabs       = 3                     // concurrent tabs per visitor
	stepsOfTab = 15                    // requests between login and logout
	pauseOfTab = 50 * time.Millisecond // think time
	failOver   = 3 * time.Second       // writes pause for this long after a node failure

	// Only requests that are in flight when a node crashes may fail. Their responses can outlast the pause of writes,
	// because libraries still touch the session or release its lock after an error.
	lastFailedRequest  = time.Second     // after the kill
	lastFailedResponse = 5 * time.Second // the read timeout that docs/modules/redis.md advises
)

// This test is not parallel, because its applications need all the CPU time of a small machine.
func TestRedisApplicationsRunUnchanged(t *testing.T) {
	checkRedisApps(t, 9*time.Second)
}

// checkRedisApps runs real applications against klatch while one of three nodes is killed and restarted.
func checkRedisApps(t *testing.T, lasts time.Duration) []*appRun {
	cluster, address := startForRedis(t)
	began := time.Now()
	onKlatch := runRedisApps(t, address, lasts, func() {
		time.Sleep(lasts / 3)
		began = time.Now()
		cluster[1].Kill()
		time.Sleep(lasts / 3)
		cluster[1].Restart()
	})
	for i, app := range redisApps {
		r, excused := onKlatch[i], 0
		for _, logout := range r.undone { // a PHP request that has to reconnect is not protected
			if app.program == "php" && logout[1].After(began) && logout[0].Before(began.Add(failOver)) {
				excused++
			}
		}
		// Django starts an empty session if a read fails, so a node failure may look like a lost update.
		if r.lostAlone > 0 && app.path != "/django" ||
			app.keeps && (r.lost > 0 || r.returned > excused || r.kept < atOnce) {
			t.Errorf("%s: got %+v, want no lost updates or resurrected sessions", app.name, r.tally)
		}
		for _, failure := range r.failures {
			start, end := failure.start.Sub(began), failure.end.Sub(began)
			if end < 0 || start > lastFailedRequest || end > lastFailedResponse {
				t.Errorf("%s: from %v to %v after the kill: %v", app.name, start, end, failure.err)
				break
			}
		}
	}
	return onKlatch
}

// appRun is a run of one application against one server.
type appRun struct {
	t   *testing.T
	url string

	mu sync.Mutex // guards the fields below
	tally
	failures []appFailure
	undone   [][2]time.Time // the start and end of each logout whose session was resurrected
}

type tally struct {
	requests  int
	lostAlone int // acknowledged updates lost by a visitor with one tab
	lost      int // the same, for a visitor with several tabs
	kept      int // concurrently set values that survived
	returned  int // sessions resurrected after logout
}

type appFailure struct {
	start, end time.Time
	err        error
}

// runRedisApps runs all applications against the server at address, calling disturb while the visitors are active.
func runRedisApps(t *testing.T, address string, lasts time.Duration, disturb func()) []*appRun {
	t.Helper()
	urls := startRedisApps(t, address)
	var runs []*appRun
	for _, app := range redisApps {
		r := &appRun{t: t, url: urls[app.program] + app.path}
		r.setAtOnce()
		runs = append(runs, r)
	}
	var visitors sync.WaitGroup
	until := time.Now().Add(lasts)
	for _, r := range runs {
		visitors.Go(func() { r.visit(1, until, &r.lostAlone) })
		visitors.Go(func() { r.visit(tabs, until, &r.lost) })
	}
	disturb()
	visitors.Wait()
	return runs
}

var appBrowser = http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 64}}

// get loads a page.
func (r *appRun) get(cookie, page string) (body string, response *http.Response, err error) {
	request, err := http.NewRequest(http.MethodGet, r.url+page, nil)
	if err != nil {
		return "", nil, err
	}
	request.Header.Set("Cookie", cookie)
	response, err = appBrowser.Do(request)
	if err != nil {
		return "", nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s %.200s", page, response.Status, text)
	}
	return string(text), response, err
}

// load loads a page and counts the request.
func (r *appRun) load(cookie, page string) (string, *http.Response, error) {
	start := time.Now()
	body, response, err := r.get(cookie, page)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests++
	if err != nil {
		r.failures = append(r.failures, appFailure{start, time.Now(), err})
	}
	return body, response, err
}

// reload retries a page until it loads, as a user would.
func (r *appRun) reload(cookie, page string) (string, *http.Response) {
	for end := time.Now().Add(maxWait); ; time.Sleep(pauseOfTab) {
		body, response, err := r.load(cookie, page)
		if err == nil {
			return body, response
		}
		if time.Now().After(end) {
			r.t.Errorf("%s%s: %v", r.url, page, err)
			return "0", &http.Response{}
		}
	}
}

func (r *appRun) login() (cookie string) {
	_, response := r.reload("", "/login?user=anna")
	for _, c := range response.Cookies() {
		cookie = c.Name + "=" + c.Value // the last cookie is the post-login session
	}
	return cookie
}

// look returns a session counter and whether the user is logged in.
func (r *appRun) look(cookie, name string) (n int, loggedIn bool) {
	body, _ := r.reload(cookie, "/look?name="+name)
	count, user, _ := strings.Cut(body, " ")
	n, err := strconv.Atoi(count)
	if err != nil {
		r.t.Errorf("%s: %q is no counter", r.url, body)
	}
	return n, user != ""
}

// visit repeatedly logs in, increments a counter in each tab, and logs out.
func (r *appRun) visit(tabs int, until time.Time, lost *int) {
	for time.Now().Before(until) {
		cookie := r.login()
		var open sync.WaitGroup
		for tab := range tabs {
			open.Go(func() { r.count(cookie, fmt.Sprintf("tab%d", tab), lost) })
		}
		open.Wait()
		var late sync.WaitGroup
		began := time.Now()
		if tabs > 1 {
			// Some libraries rightly reject this request.
			late.Go(func() { _, _, _ = r.get(cookie, "/count?work=60&name=late") })
			time.Sleep(20 * time.Millisecond)
		}
		r.reload(cookie, "/logout")
		late.Wait()
		if _, loggedIn := r.look(cookie, "late"); loggedIn {
			r.mu.Lock()
			r.returned++
			r.undone = append(r.undone, [2]time.Time{began, time.Now()})
			r.mu.Unlock()
		}
	}
}

// count increments a session counter repeatedly, adding any lost acknowledged increments to lost.
func (r *appRun) count(cookie, name string, lost *int) {
	last := 0
	expect := func(least, n int) {
		r.mu.Lock()
		*lost += max(0, least-n)
		r.mu.Unlock()
		last = n
	}
	for range stepsOfTab {
		time.Sleep(pauseOfTab)
		body, _, err := r.load(cookie, "/count?work=5&name="+name)
		if n, wrong := strconv.Atoi(body); err == nil && wrong == nil {
			expect(last+1, n)
			continue
		}
		n, _ := r.look(cookie, name) // the write may or may not have been applied
		expect(last, n)
	}
	n, _ := r.look(cookie, name)
	expect(last, n)
}

// setAtOnce sets different values in concurrent requests and counts how many survive.
func (r *appRun) setAtOnce() {
	cookie := r.login()
	var all sync.WaitGroup
	for i := range atOnce {
		all.Go(func() { r.reload(cookie, fmt.Sprintf("/count?work=20&name=value%d", i)) })
	}
	all.Wait()
	for i := range atOnce {
		n, _ := r.look(cookie, fmt.Sprintf("value%d", i))
		r.kept += min(n, 1)
	}
	r.reload(cookie, "/logout")
}
