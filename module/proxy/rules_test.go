package proxy

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"klatch/internal/access"
	"klatch/internal/node"
	"klatch/proto"
)

func TestTenantsHaveOnlyTheirOwnRules(t *testing.T) {
	n := startWithTenants(t, texts{"rules": "[{origin: 'http://internal'}]"})
	c := n.service.host.Config
	for text, want := range map[string]string{
		"":                             "[]",
		"- name: a\n  ttl: 2s\n":       `[{"name":"a","ttl":"2s"}]`,
		"- from-a-newer-release: true": `[{"bypass":true}]`,
	} {
		stored := &proto.Tenant{}
		if text != "" {
			stored.Settings = texts{"rules": text}
		}
		cfg, _, _ := c.ForTenant(stored.Settings) // a node only logs the error
		if got := n.service.newSite(&node.Tenant{}, &cfg, stored).Rules.String(); got != want {
			t.Errorf("rules in force for %q = %s, want %s", text, got, want)
		}
	}
	if err := c.CheckTenant(texts{"rules": "[{ttl: soon}]"}, nil); err == nil {
		t.Error("CheckTenant accepts invalid rules")
	}
}

func TestProxyAppliesRulesToAPIPurgesAndKnowsSessionCookie(t *testing.T) {
	var fetches atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fetches.Add(1)
		w.Header().Set("CDN-Cache-Control", "max-age=3600") // enough for any cookie but the session's
		_, _ = w.Write([]byte("tea"))
	}))
	t.Cleanup(origin.Close)
	n := startWithTenants(t, texts{"origin.url": origin.URL, "cookie.name": "sid", "rules": "- preset: tracking"})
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

func TestRulesNeedAnAdminOfAllTenants(t *testing.T) {
	secret, line, err := access.NewToken("a", "admin:a")
	if err != nil {
		t.Fatal(err)
	}
	n := startWithTenants(t, texts{"api-tokens": fileWith(t, line)})
	const body = `{"hosts":["a.example"],"settings":{"rules":"[{origin: 'http://169.254.169.254'}]"}}`
	got := n.send(t, "admin", "localhost", http.MethodPut, "/v1/tenants/a", body, "Authorization: Bearer "+secret)
	if got.status != http.StatusForbidden {
		t.Errorf("PUT = %d %s, want 403", got.status, got.text)
	}
}

func TestNodesCompareRulesWithoutRevealingThem(t *testing.T) {
	reported := func(list string) string {
		c, err := parse(texts{"proxy.listen": "127.0.0.1:0", "origin.url": "http://a", "rules": list})
		if err != nil {
			t.Fatal(err)
		}
		return c.ClusterWide()["rules"]
	}
	own := reported("[{name: secret, ttl: 1s}]")
	same := reported(`[ {"name": "secret", "ttl": "1s"} ]`)
	other := reported("[{name: secret, ttl: 2s}]")
	if own != same || own == other || strings.Contains(own, "secret") {
		t.Errorf("got %q, %q and %q, want digests of which only the last differs", own, same, other)
	}
}

func TestTenantWithUnparsableRoutingGetsNoOrigin(t *testing.T) {
	n := startWithTenants(t, nil)
	for _, c := range []struct {
		key, value string
		want       bool
	}{
		{"origin.url", "http://127.0.0.1:2", true},
		{"origin.url", "h2c://127.0.0.1:2", false},
		{"rules", "[{bypass: true}]", true},
		{"rules", "[{brotli: true}]", false},
	} {
		stored := &proto.Tenant{Settings: map[string]string{c.key: c.value}}
		cfg, _, _ := n.service.host.Config.ForTenant(stored.Settings)
		if got := n.service.newSite(&node.Tenant{}, &cfg, stored).Origin != nil; got != c.want {
			t.Errorf("%s=%s: has an origin = %t, want %t", c.key, c.value, got, c.want)
		}
	}
}
