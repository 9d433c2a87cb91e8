//go:build e2e

package applications

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// TestRefresh runs the guides' recipes for refreshing OAuth tokens. TestRefreshRecipesAreTested in docs checks that
// the applications contain the guides' code.
func TestRefresh(t *testing.T) {
	provider := StartProvider(t, testkit.ReserveAddress(t), nil)
	for _, s := range []*site{
		{application: Go, mode: "non-sticky"},
		{application: Spring, mode: "non-sticky"},
		{application: Jetty, mode: "non-sticky"},
		{application: Express, mode: "non-sticky"},
		{application: Django, mode: "non-sticky"}, // ASGI
		{application: Django, mode: "sticky"},     // WSGI; the calls bypass the load balancer
		{application: Flask, mode: "non-sticky"},
		{application: Gevent, mode: "non-sticky"},
		{application: FastAPI, mode: "non-sticky"},
	} {
		t.Run(s.application.Name+"/"+s.mode, func(t *testing.T) {
			s.env = []string{provider.Env()}
			s.start(t, s.startStore(t))
			o := oauthSite{s, provider}
			t.Run("Once", o.testRefreshesOnce)
			t.Run("WithoutTurns", o.testRefreshesWithoutTurns)
			t.Run("Outdated", o.testRefreshesFromOutdatedSnapshot)
			t.Run("Cost", o.testCost)
			t.Run("WithoutBlock", o.testFailsWithoutBlock)
		})
	}
}

// TestRefreshGateway runs the recipe for Spring Cloud Gateway, which has no locked paths.
func TestRefreshGateway(t *testing.T) {
	provider := StartProvider(t, testkit.ReserveAddress(t), nil)
	for _, stack := range []string{"gateway3", "gateway4"} {
		t.Run(stack, func(t *testing.T) {
			s := &site{application: SpringSession(stack), mode: "non-sticky", env: []string{provider.Env()}}
			s.start(t, s.startStore(t))
			o := oauthSite{s, provider}
			t.Run("Once", o.testRefreshesOnce)
			t.Run("WithoutTurns", o.testRefreshesWithoutTurns)
			t.Run("WithoutBlock", o.testFailsWithoutBlock)
			t.Run("ValidToken", func(t *testing.T) {
				b, calls := o.authorize(t), apiPage{"GET /api?block=1", 30, 0}
				t.Log(o.open(b, calls).wantRefreshes(t, 1))
				if got := o.open(b, calls).wantRefreshes(t, 0); got.lockEvents+got.writes > 0 {
					t.Errorf("%s, want no lock and no write", got)
				}
			})
		})
	}
}

// oauthSite is a site whose application has an OAuth provider.
type oauthSite struct {
	*site
	provider Provider
}

func (s oauthSite) testRefreshesOnce(t *testing.T) {
	for name, request := range map[string]string{
		"GET":         "GET /api?block=1",
		"POST":        "POST /api?block=1",
		"StampedGET":  "GET /api?block=1&stamp=1",
		"StampedPOST": "POST /api?block=1&stamp=1",
	} {
		t.Run(name, func(t *testing.T) {
			b := s.authorize(t)
			// Each page needs the refresh token that the previous one has stored.
			for _, p := range []apiPage{
				{request, 6, 0},
				{request, 30, 0},
				{request, 6, 40 * time.Millisecond}, // some calls load the session during the refresh
				{request, 2, 60 * time.Millisecond}, // and share no objects with another
				{request, 1, 0},
			} {
				b.want(http.StatusOK, "PUT /tokens")
				s.open(b, p).wantRefreshes(t, 1)
			}
		})
	}
}

// testRefreshesWithoutTurns lets POSTs overlap, as they do on a quiet route. Each stores the time before its block.
func (s oauthSite) testRefreshesWithoutTurns(t *testing.T) {
	s.useTenant(t, overlapHost)
	b := s.authorize(t)
	for range 2 { // the first page creates the timestamp
		b.want(http.StatusOK, "PUT /tokens")
		s.open(b, apiPage{"POST /api?block=1&stamp=1", 6, 0}).wantRefreshes(t, 1)
	}
}

// testRefreshesFromOutdatedSnapshot lets another request save its stamp while the first call waits for the lock. If
// that call saved its own stamp ahead of the refresh, the calls that load it beside the old tokens would get 409.
func (s oauthSite) testRefreshesFromOutdatedSnapshot(t *testing.T) {
	b := s.authorize(t)
	for _, stamp := range []string{"a", "b", "c"} {
		b.want(http.StatusOK, "PUT /tokens")
		holder := b.begin("PUT /locked/app?name=stamp&value=" + stamp)
		time.AfterFunc(60*time.Millisecond, holder.open)
		s.open(b, apiPage{"POST /api?block=1&stamp=1", 6, 40 * time.Millisecond}).wantRefreshes(t, 1)
		(<-holder.response).want(t, http.StatusOK)
	}
}

// testCost compares the block with a locked path, and logs the median of three pages.
func (s oauthSite) testCost(t *testing.T) {
	for request, lockedPath := range map[string]bool{"GET /api?block=1": false, "GET /locked/api": true} {
		b := s.authorize(t)
		var expired, valid []pageResult
		for range 3 {
			b.want(http.StatusOK, "PUT /tokens")
			expired = append(expired, s.open(b, apiPage{request, 6, 0}).wantRefreshes(t, 1))
			got := s.open(b, apiPage{request, 6, 0}).wantRefreshes(t, 0)
			if (got.lockEvents > 0) != lockedPath {
				t.Errorf("valid token: %s, want locks only on a locked path", got)
			}
			valid = append(valid, got)
		}
		t.Logf("expired token: %s", medianPage(expired))
		t.Logf("valid token: %s", medianPage(valid))
	}
}

func (s oauthSite) testFailsWithoutBlock(t *testing.T) {
	b := s.authorize(t)
	s.open(b, apiPage{"GET /api", 1, 0}).wantRefreshes(t, 1)
	b.want(http.StatusOK, "PUT /tokens")
	got := s.open(b, apiPage{"GET /api", 6, 0})
	t.Log(got)
	if got.refreshes < 2 || len(got.failures) == 0 {
		t.Error("want several refreshes, and failures")
	}
}

// authorize returns the browser of a new user whose access token has expired.
func (s oauthSite) authorize(t *testing.T) browser {
	b := s.browser(t)
	if !strings.HasPrefix(s.application.Name, "gateway") { // which has no /app
		b = s.visit(t)
	}
	b = b.login(s.newUser())
	b.want(http.StatusOK, "PUT /tokens?refresh="+s.provider.Grant(t))
	return b
}

// apiPage is a page that makes overlapping calls, which alternate between the servers.
type apiPage struct {
	request  string
	calls    int
	interval time.Duration // between the starts of two calls
}

type pageResult struct {
	apiPage
	failures                      []string
	refreshes, lockEvents, writes int
	duration                      time.Duration
}

func (s oauthSite) open(b browser, p apiPage) pageResult {
	t := b.t
	refreshes, before := s.provider.Refreshes(t), s.metrics(t)
	began := time.Now()
	responses := make([]page, p.calls)
	var calls sync.WaitGroup
	for i := range responses {
		calls.Go(func() {
			time.Sleep(time.Duration(i) * p.interval)
			responses[i] = b.at(i % len(s.servers)).try(p.request)
		})
	}
	calls.Wait()

	result := pageResult{apiPage: p, duration: time.Since(began), refreshes: s.provider.Refreshes(t) - refreshes}
	after := s.metrics(t)
	increase := func(name string, labels ...string) int {
		return int(testcluster.Metric(t, after, name, labels...) - testcluster.Metric(t, before, name, labels...))
	}
	result.lockEvents = increase("klatch_locks_total")
	result.writes = increase("klatch_store_operations_total", `kind="session"`, `verb="put"`)
	for _, response := range responses {
		if response.status != http.StatusOK {
			result.failures = append(result.failures, response.summary)
		}
	}
	return result
}

func (r pageResult) String() string {
	return fmt.Sprintf("%d calls of %s, %s apart: %d failures, %d refreshes, %d lock events, %d store writes in %.2f s",
		r.calls, r.request, r.interval, len(r.failures), r.refreshes, r.lockEvents, r.writes, r.duration.Seconds())
}

// wantRefreshes also checks that no call has failed.
func (r pageResult) wantRefreshes(t *testing.T, want int) pageResult {
	t.Helper()
	if r.refreshes != want || len(r.failures) > 0 {
		t.Errorf("%s, want %d refreshes and no failure: %q", r, want, r.failures)
	}
	return r
}

func medianPage(results []pageResult) pageResult {
	slices.SortFunc(results, func(a, b pageResult) int { return int(a.duration - b.duration) })
	return results[len(results)/2]
}
