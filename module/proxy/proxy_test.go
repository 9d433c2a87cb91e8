package proxy

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch"
	"klatch/internal/config"
	"klatch/internal/tenant"
	"klatch/internal/testkit/listenertest"
	"klatch/internal/testkit/moduletest"
	"klatch/server"
)

func TestForOriginCachesWithoutListener(t *testing.T) {
	fetches := 0
	origin := serve(t, func(w http.ResponseWriter, r *http.Request) {
		fetches++
		w.Header().Set("Cache-Control", "max-age=60")
		fmt.Fprint(w, "page ", r.URL.Path)
	})
	send := func(handler http.Handler, method string) (int, string) {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, "/a", nil))
		return w.Code, w.Body.String()
	}
	handler := moduletest.Start(t, ForOrigin(origin), klatch.Config{}).Server.Handler("proxy")
	for range 3 {
		if status, text := send(handler, http.MethodGet); status != http.StatusOK || text != "page /a" {
			t.Fatalf("GET /a = %d %s, want 200 page /a", status, text)
		}
	}
	if fetches != 1 {
		t.Errorf("got %d origin requests, want 1", fetches)
	}
	if status, _ := send(handler, "PURGE"); status < 400 {
		t.Errorf("unauthenticated PURGE = %d, want an error status", status)
	}
	status, text := send(moduletest.Start(t, New(), klatch.Config{}).Server.Handler("proxy"), http.MethodGet)
	if status != http.StatusBadGateway || !strings.Contains(text, "ForOrigin") {
		t.Errorf("GET without an origin = %d %s, want 502 naming ForOrigin", status, text)
	}
}

func TestForOriginServesListener(t *testing.T) {
	origin := serve(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) })
	n := moduletest.Start(t, ForOrigin(origin), klatch.Config{Settings: texts{"proxy.listen": "127.0.0.1:0"}})
	status, _ := listenertest.HTTP1(t, n.Address("proxy"), false, "GET / HTTP/1.0\nHost: shop.example")
	if status != http.StatusTeapot {
		t.Errorf("GET / = %d, want the origin's 418", status)
	}
}

func TestMetricsNameATenantUntilItIsRemoved(t *testing.T) {
	origin := httptest.NewServer(http.NotFoundHandler())
	defer origin.Close()
	n := startWithTenants(t, texts{"origin.url": origin.URL})
	fetches := func() int {
		n.send(t, "proxy", "a.example", http.MethodGet, "/", "")
		metrics := n.send(t, "admin", "localhost", http.MethodGet, "/metrics", "").text
		if strings.Contains(metrics, `tenant="a~`) {
			t.Error("a metric is labelled by the storage space of the tenant")
		}
		return strings.Count(metrics, `klatch_http_cache_origin_requests_total{tenant="a"} 1`)
	}
	if fetches() != 1 {
		t.Error("no metric names the tenant")
	}
	if _, err := n.tenants.Remove(t.Context(), "a", tenant.Condition{}); err != nil {
		t.Fatal(err)
	}
	if fetches() != 0 {
		t.Error("a metric names a tenant that was removed")
	}
}

// Two tenants cache the same path, and a purge by one must not affect the other.
func TestProxyIsolatesTenants(t *testing.T) {
	origins := map[string]*httptest.Server{}
	for _, name := range []string{"a", "b"} {
		fetches := 0
		origins[name] = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fetches++
			w.Header().Set("Cache-Control", "max-age=600")
			fmt.Fprintf(w, "%s %d", name, fetches)
		}))
		t.Cleanup(origins[name].Close)
	}
	n := startWithTenants(t, texts{"origin.url": "", "host": "shop.example"})
	for name, origin := range origins {
		settings := map[string]string{"origin.url": origin.URL}
		if _, err := n.tenants.Put(t.Context(), tenant.Condition{}, tenant.Draft{
			Name: name, Hosts: []string{name + ".example"}, Settings: settings,
		}); err != nil {
			t.Fatal(err)
		}
	}
	get := func(host string) string { return n.send(t, "proxy", host, http.MethodGet, "/page", "").text }
	for range 2 {
		if a, b := get("a.example"), get("b.example"); a != "a 1" || b != "b 1" {
			t.Errorf("got %q and %q, want a 1 and b 1", a, b)
		}
	}
	got := n.send(t, "http", "b.example", http.MethodPost, "/v1/purge", `{"all":true}`)
	if got.status != http.StatusOK {
		t.Fatalf("purge: %d %s", got.status, got.text)
	}
	if a, b := get("a.example"), get("b.example"); a != "a 1" || b != "b 2" {
		t.Errorf("after a purge by b got %q and %q, want a 1 and b 2", a, b)
	}
}

// An older copy of a SQLite file has the same ID as the original, so the ID does not invalidate the disk cache.
func TestReplacedStorePurgesTheDiskCache(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		replace := func(c *config.Config) { c.StoreReplaced = replaced }
		purges := startNode(t, texts{"cache.disk": t.TempDir()}, zap.NewNop(), replace).service.host.Purges
		purges.PurgeBefore(time.UnixMilli(1)) // left by an earlier rollback
		if _, err := purges.Current(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		if got := purges.Alive("t", 100, "tag"); got == replaced {
			t.Errorf("Alive() with a replaced store = %v: got %v, want %v", replaced, got, !replaced)
		}
	}
}

func TestOpenNamesSettingsByKey(t *testing.T) {
	servers := server.New(server.Options{Modules: []server.Module{ForOrigin("ftp://127.0.0.1")}})
	_, err := klatch.Open(klatch.Config{Store: "memory:", Servers: servers})
	if want := `Settings["origin.url"] is invalid`; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("Open() = %v, want an error with %s", err, want)
	}
}
