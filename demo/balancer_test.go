package demo

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// never is a health check interval that no test outlasts.
const never = time.Hour

// backendApp is a fake node's application, with injectable faults.
type backendApp struct {
	server   *httptest.Server
	requests atomic.Int32 // excludes health checks
	notReady atomic.Bool
	broken   atomic.Bool // close the connection after reading a request
}

// startBackends starts n applications, named n1, n2, …, and returns a pool of them.
func startBackends(t *testing.T, interval time.Duration, n int) (*pool, []*backendApp) {
	t.Helper()
	p := newPool(interval)
	var apps []*backendApp
	for i := range n {
		app := &backendApp{}
		name := fmt.Sprintf("n%d", i+1)
		app.server = testkit.StoppableServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/readyz" {
				if app.notReady.Load() {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
				return
			}
			app.requests.Add(1)
			body, err := io.ReadAll(r.Body)
			if err != nil || app.broken.Load() {
				panic(http.ErrAbortHandler)
			}
			fmt.Fprintf(w, "%s %s %s %s", name, r.Method, r.URL, body)
		}))
		if err := p.add(name, app.server.URL); err != nil {
			t.Fatal(err)
		}
		apps = append(apps, app)
	}
	t.Cleanup(p.close) // runs before the cleanup that closes the servers
	return p, apps
}

// startBalancer starts a balancer and returns its URL.
func startBalancer(t *testing.T, p *pool, policy policy) string {
	t.Helper()
	server := httptest.NewServer(newBalancer(p, policy))
	t.Cleanup(server.Close)
	return server.URL
}

// fetch sends a request and returns the response's status and body.
func fetch(t *testing.T, method, url, cookie, body string) (status int, text string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if cookie != "" {
		request.Header.Set("Cookie", "klatch="+cookie)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	said, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(said)
}

// servedBy returns the name of the node that serves a request.
func servedBy(t *testing.T, url, cookie string) string {
	t.Helper()
	_, text := fetch(t, http.MethodGet, url+"/app", cookie, "")
	name, _, _ := strings.Cut(text, " ")
	return name
}

// expectProblem checks that the response is a problem document with a non-empty detail.
func expectProblem(t *testing.T, status int, text string, wantStatus int, wantType string) {
	t.Helper()
	var document struct{ Type, Detail string }
	if err := json.Unmarshal([]byte(text), &document); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	if status != wantStatus || document.Type != wantType || document.Detail == "" {
		t.Errorf("status %d, %+v; want %d and %s", status, document, wantStatus, wantType)
	}
}

func TestBalancerRoundRobin(t *testing.T) {
	p, apps := startBackends(t, never, 3)
	url := startBalancer(t, p, roundRobin)
	for range 30 {
		fetch(t, http.MethodGet, url+"/app", "id~1.n2", "") // only a sticky balancer uses the route
	}
	for i, app := range apps {
		if n := app.requests.Load(); n != 10 {
			t.Errorf("n%d has served %d requests of 30, want 10", i+1, n)
		}
	}
}

func TestBalancerForwardsRequestUnchanged(t *testing.T) {
	p, _ := startBackends(t, never, 1)
	url := startBalancer(t, p, roundRobin)
	status, text := fetch(t, http.MethodPut, url+"/app?name=a%20b&value=%2F", "", "the body")
	if want := "n1 PUT /app?name=a%20b&value=%2F the body"; status != http.StatusOK || text != want {
		t.Errorf("status %d, %q; want %q", status, text, want)
	}
}

func TestStickyFollowsRoute(t *testing.T) {
	p, _ := startBackends(t, never, 3)
	url := startBalancer(t, p, sticky)
	for _, route := range []string{"n1", "n2", "n3"} {
		for range 10 {
			if name := servedBy(t, url, "id~117.2~9."+route); name != route { // the route follows the last dot
				t.Fatalf("%s's session was served by %s", route, name)
			}
		}
	}
}

func TestStickyFallsBackToRoundRobin(t *testing.T) {
	for name, cookie := range map[string]string{"none": "", "unknown": "id~1.n9", "no dot": "n1", "empty": "id~1."} {
		t.Run(name, func(t *testing.T) {
			p, apps := startBackends(t, never, 3)
			url := startBalancer(t, p, sticky)
			for range 9 {
				servedBy(t, url, cookie)
			}
			for i, app := range apps {
				if n := app.requests.Load(); n != 3 {
					t.Errorf("n%d has served %d requests of 9, want 3", i+1, n)
				}
			}
		})
	}
}

func TestStickySkipsUnreadyNode(t *testing.T) {
	p, _ := startBackends(t, never, 3)
	url := startBalancer(t, p, sticky)
	p.all()[1].ready.Store(false)
	if name := servedBy(t, url, "id~1.n2"); name == "n2" || name == "" {
		t.Errorf("served by %q, want n1 or n3", name)
	}
}

func TestBalancerReportsNoReadyNode(t *testing.T) {
	for name, prepare := range map[string]func(*pool, []*backendApp){
		"none ready":   func(p *pool, _ []*backendApp) { p.all()[0].ready.Store(false) },
		"all refuse":   func(_ *pool, apps []*backendApp) { apps[0].server.Close() },
		"all are gone": func(p *pool, _ []*backendApp) { p.remove("n1") },
	} {
		t.Run(name, func(t *testing.T) {
			p, apps := startBackends(t, never, 1)
			url := startBalancer(t, p, roundRobin)
			prepare(p, apps)
			status, text := fetch(t, http.MethodPost, url+"/app", "", "body")
			expectProblem(t, status, text, http.StatusServiceUnavailable, "urn:klatch:error:no-node")
			if !strings.Contains(text, "klatch demo add") {
				t.Errorf("body = %s, want a hint to run klatch demo add", text)
			}
		})
	}
}

// A client disconnect is not a node failure, so the node must stay in rotation.
func TestBalancerIgnoresClientDisconnect(t *testing.T) {
	p, _ := startBackends(t, never, 2)
	handler := newBalancer(p, roundRobin)
	left := make(chan struct{})
	ctx, leave := testContext(t)
	request := httptest.NewRequestWithContext(ctx, http.MethodGet, "/app", nil)
	leave()
	go func() {
		defer close(left)
		defer func() {
			if gone := recover(); gone != http.ErrAbortHandler {
				t.Errorf("recover() = %v, want http.ErrAbortHandler", gone)
			}
		}()
		handler.ServeHTTP(httptest.NewRecorder(), request)
	}()
	<-left
	for _, b := range p.all() {
		if !b.ready.Load() {
			t.Errorf("%s is marked not ready, want ready", b.name)
		}
	}
}

func TestBalancerConcurrentPoolChanges(t *testing.T) {
	p, apps := startBackends(t, time.Millisecond, 3)
	stickyURL, nonstickyURL := startBalancer(t, p, sticky), startBalancer(t, p, roundRobin)
	stop := make(chan struct{})
	var changes, clients sync.WaitGroup
	changes.Go(func() {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			case <-tick.C:
			}
			apps[2].notReady.Store(i%2 == 0)
			if err := p.add("n4", apps[0].server.URL); err != nil {
				t.Error(err)
			}
			p.remove("n4")
		}
	})
	for i := range 8 {
		url := []string{stickyURL, nonstickyURL}[i%2]
		clients.Go(func() {
			for range 50 {
				status, text := fetch(t, http.MethodPut, url+"/app", "id~1.n3", "x")
				if status != http.StatusOK || !strings.HasSuffix(text, "PUT /app x") {
					t.Errorf("PUT /app = %d, %q; want 200 and the echoed request", status, text)
				}
			}
		})
	}
	clients.Wait()
	close(stop)
	changes.Wait()
}

// BenchmarkBalancer measures node selection under the sticky policy.
func BenchmarkBalancer(b *testing.B) {
	p := newPool(never)
	defer p.close()
	for i := range 3 {
		if err := p.add(fmt.Sprintf("n%d", i+1), "http://127.0.0.1:1"); err != nil {
			b.Fatal(err)
		}
	}
	lb := &balancer{pool: p, policy: sticky}
	request := httptest.NewRequest(http.MethodGet, "/app", nil)
	request.Header.Set("Cookie", "klatch=id~117709288986181633.n2")
	b.ReportAllocs()
	for b.Loop() {
		if lb.candidates(request)[0].name != "n2" {
			b.Fatal("not sticky")
		}
	}
}

func TestFailoverPrefersOldestReadyNode(t *testing.T) {
	p, apps := startBackends(t, never, 3)
	url := startBalancer(t, p, failover)
	expect := func(when, want string) {
		t.Helper()
		for range 3 {
			if got := servedBy(t, url, ""); got != want {
				t.Fatalf("%s: served by %q, want %s", when, got, want)
			}
		}
	}
	expect("all ready", "n1")
	p.all()[0].ready.Store(false)
	expect("n1 not ready", "n2")
	apps[1].server.Close()
	expect("n2 down", "n3")
	p.all()[2].ready.Store(false)
	expect("none ready", "n1")
}
