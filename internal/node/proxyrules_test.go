package node

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"klatch/internal/cache/rules"
)

func TestProxyAppliesRulesToAPIPurgesAndKnowsSessionCookie(t *testing.T) {
	var fetches atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fetches.Add(1)
		w.Header().Set("Cache-Control", "max-age=3600")
		_, _ = w.Write([]byte("tea"))
	}))
	t.Cleanup(origin.Close)
	n := startWithTenants(t, func(c *Config) {
		c.Proxy, c.Origin, c.Cookie.CookieName = "127.0.0.1:0", originAt(t, origin.URL), "sid"
		c.Rules, _ = rules.Parse([]byte("- preset: tracking"))
	})
	awaitState(t, n, "ready")
	expect := func(want int64, target string, fields ...string) {
		t.Helper()
		got := n.send(t, "proxy", "shop.example", http.MethodGet, target, "", fields...)
		if count := fetches.Swap(0); count != want || got.text != "tea" {
			t.Errorf("GET %s %q = %q after %d fetches, want tea after %d", target, fields, got.text, count, want)
		}
	}
	expect(1, "/tea?utm_source=mail")
	for _, purged := range []string{"/tea", "/tea?gclid=1", "http://shop.example/tea?gclid=1"} {
		expect(0, "/tea")
		got := n.send(t, "http", "localhost", http.MethodPost, "/v1/purge", `{"urls":["`+purged+`"]}`,
			"Content-Type: application/json")
		if got.status != http.StatusOK {
			t.Fatalf("purge of %s = %d %s, want 200", purged, got.status, got.text)
		}
		expect(1, "/tea?utm_source=mail")
	}
	expect(0, "/tea", "Cookie: other=1")
	expect(1, "/tea", "Cookie: sid=1")
}
