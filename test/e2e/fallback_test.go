//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// outages start three nodes, and return a function that isolates the first.
var outages = map[string]func(t *testing.T, all nodes, flags ...string) (fail func()){
	"database and one node": func(t *testing.T, all nodes, flags ...string) func() {
		server, store, database := startPostgres(t)
		for _, n := range all {
			n.startOn(store, append(flags, "--store.user", database)...)
		}
		return func() {
			all[2].Kill()
			server.Stop()
		}
	},
	"two voters": func(t *testing.T, all nodes, flags ...string) func() {
		dir := t.TempDir()
		all[0].Run("init", filepath.Join(dir, all[0].Name))
		for _, n := range all {
			n.startOn("cluster:"+filepath.Join(dir, n.Name), flags...)
		}
		return func() {
			all.cluster().WaitThreeVoters()
			all[1].Kill()
			all[2].Kill()
		}
	},
}

func TestIsolatedNodesServePagesThroughHAProxy(t *testing.T) {
	t.Parallel()
	var version atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		fmt.Fprint(w, version.Load())
	}))
	t.Cleanup(origin.Close)
	unavailable := []int{http.StatusServiceUnavailable}
	for name, start := range outages {
		t.Run(name, func(t *testing.T) {
			all := newNodes(t, 3)
			fail := start(t, all, "--origin", origin.URL, "--drain-grace", "1m")
			for _, n := range all {
				defer n.Kill() // a graceful stop needs the store
			}
			all.waitHealthy()
			n := all[0]
			proxies := testcluster.StartBalancer(t, "haproxy", []string{n.Proxy, all[1].Proxy, all[2].Proxy})
			apps := testcluster.StartBalancer(t, "haproxy", []string{n.App, all[1].App, all[2].App})
			session, _ := n.create(`{}`)
			send(t, http.MethodGet, proxies["sticky"], "", ok)

			fail()
			for _, survivor := range all {
				if !survivor.Exited() {
					survivor.waitReadiness(http.StatusServiceUnavailable, "store")
				}
			}
			n.do(http.MethodGet, session, "", unavailable)
			want := fmt.Sprint(version.Add(1))
			for mode := range proxies {
				for range 75 {
					if got := send(t, http.MethodGet, proxies[mode], "", ok).body; string(got) != want {
						t.Fatalf("got version %s of the page, want the origin's %s", got, want)
					}
					send(t, http.MethodGet, apps[mode]+"/app", "", notFound) // the visitor has no session
				}
			}
			passed := []string{n.Proxy + "/readyz", n.App + "/readyz?fallback", n.API + "/readyz?fallback"}
			for _, probe := range passed {
				send(t, http.MethodGet, "http://"+probe, "", ok)
			}
			send(t, http.MethodGet, "http://"+n.App+"/readyz", "", unavailable)

			n.Signal(syscall.SIGTERM)
			n.WaitLog("draining: failing")
			for _, probe := range passed {
				send(t, http.MethodGet, "http://"+probe, "", unavailable)
			}
		})
	}
}

// Each of HAProxy's backends checks the servers at another moment.
func TestHAProxyServesAllBackendsWhileServersRecover(t *testing.T) {
	t.Parallel()
	var isolated atomic.Bool
	var checks atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.RequestURI != "/readyz" {
			return
		}
		checks.Add(1)
		if isolated.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(server.Close)
	urls := testcluster.StartBalancer(t, "haproxy", slices.Repeat([]string{server.Listener.Addr().String()}, 3))
	const round = 4 * 3 // checks: backends times servers
	for offset := range int64(round) {
		isolated.Store(true)
		checks.Store(0)
		testkit.WaitFor(t, maxWait, "failed checks", func() bool { return checks.Load() > 2*round+offset })
		isolated.Store(false)
		checks.Store(0)
		testkit.WaitFor(t, maxWait, "passed checks", func() bool {
			for _, url := range urls {
				for _, path := range []string{"/", "/logout", "/v1/events"} {
					send(t, http.MethodGet, url+path, "", ok)
				}
			}
			return checks.Load() > round
		})
	}
}

// testFallback checks that a load balancer prefers a ready server to an unready one, and that to a draining one.
func testFallback(t *testing.T, name string) {
	var states atomic.Pointer[[]string]
	states.Store(&[]string{"ready", "ready", "ready"})
	var servers []string
	for i := range 3 {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			state := (*states.Load())[i]
			passes := state == "ready" || state == "isolated" && r.URL.Query().Has("fallback")
			if r.URL.Path == "/readyz" && !passes {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			body, _ := io.ReadAll(r.Body) // the client checks it
			fmt.Fprint(w, state, string(body), r.Header.Get("Remote-User"), r.Header.Get("Authorization"))
		}))
		t.Cleanup(server.Close)
		servers = append(servers, server.Listener.Addr().String())
	}
	urls := testcluster.StartBalancer(t, name, servers)
	for _, step := range []string{"draining isolated ready", "draining isolated isolated", "ready isolated isolated"} {
		states.Store(new(strings.Fields(step)))
		want := "isolated body"
		if slices.Contains(*states.Load(), "ready") {
			want = "ready body"
		}
		for mode, url := range urls {
			testcluster.Eventually(t, func() error {
				for range 6 {
					got, err := request(t.Context(), http.MethodPost, url, " body", "Remote-User: forged")
					if err != nil {
						return err
					}
					if string(got.body) != want {
						return fmt.Errorf("%s, %s: got %d %q, want %q", step, mode, got.status, got.body, want)
					}
				}
				return nil
			})
		}
	}
}
