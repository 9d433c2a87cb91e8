package proxy

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/access"
	"klatch/internal/config"
	"klatch/module/proxy/internal/inspect"
	"klatch/module/proxy/internal/rules"
)

func TestRulesForPrefersStoredRulesAndInheritsNone(t *testing.T) {
	const own, shop, stored = `[{"origin":["http://internal"]}]`, `[{"ttl":"1s"}]`, `[{"ttl":"2s"}]`
	c, err := parse(texts{
		"proxy.listen": "127.0.0.1:0", "origin.url": "http://127.0.0.1:3000",
		"rules": own, "tenant-rules": "shop: " + shop,
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []struct {
		tenant, stored, list string
		source               rules.Source
	}{
		{"default", "", own, rules.FromFile},
		{"default", stored, stored, rules.FromAPI},
		{"default", "[]", "[]", rules.FromAPI},
		{"shop", "", shop, rules.FromFile},
		{"shop", stored, stored, rules.FromAPI},
		{"blog", "", "[]", rules.NoSource},
		{"shop", `[{"from-a-newer-release":true}]`, `[{"bypass":true}]`, rules.Unparsable},
	} {
		list, source := config.Of[settings](&c).rulesFor(want.tenant, texts{"rules": want.stored})
		if list.String() != want.list || source != want.source {
			t.Errorf("rulesFor() = %s, %s, want %+v", list, source, want)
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
		w.Header().Set("Cache-Control", "max-age=3600")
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

func TestRulesReachAllNodesAndSurviveARestart(t *testing.T) {
	const inFile, viaAPI, path = `[{"ttl":"1s"}]`, `[{"ttl":"2s"}]`, "/v1/tenants/default/rules"
	dir := t.TempDir()
	core, logs := observer.New(zap.WarnLevel)
	start := func(name, join string) *testNode {
		given := texts{"name": name, "join": join, "store.url": "sqlite:" + filepath.Join(dir, "a.db"), "rules": inFile}
		return startNode(t, given, zap.New(core))
	}
	expect := func(want string, nodes ...*testNode) {
		t.Helper()
		for _, n := range nodes {
			found, err := n.tenants.ByHost("any.example")
			if err != nil || n.service.sites.Of(found).Rules.String() != want {
				t.Fatalf("%s has %+v, %v, want the rules %s", n.service.host.Config.Name, found, err, want)
			}
		}
	}
	n1 := start("n1", "")
	n2 := start("n2", n1.gossipAddress())
	expect(inFile, n1, n2)

	got := n2.send(t, "admin", "localhost", http.MethodPut, path, "- ttl: 2s")
	var body struct{ Nodes map[string]inspect.Rules }
	want := inspect.Rules{Source: "api", Digest: inspect.Digest(viaAPI), OverridesFile: true}
	if err := json.Unmarshal([]byte(got.text), &body); err != nil || body.Nodes["n1"] != want {
		t.Fatalf("PUT = %d %s, want n1 to report %+v", got.status, got.text, want)
	}
	expect(viaAPI, n1, n2)
	audited := logs.FilterMessage("API: PUT /v1/tenants/{name}/rules")
	if audited.FilterField(zap.String("digest", want.Digest)).Len() != 1 ||
		logs.FilterMessageSnippet("override those in the configuration file").Len() != 2 {
		t.Errorf("logged %v, want an audit entry, and a warning on each node", logs.All())
	}
	for _, invalid := range []string{"", "- ttl: soon", strings.Repeat("#", rules.MaxBytes+1)} {
		if got := n1.send(t, "admin", "localhost", http.MethodPut, path, invalid); got.status/100 != 4 {
			t.Errorf("PUT %.20q = %d %s, want a client error", invalid, got.status, got.text)
		}
	}
	n1.stop()
	n1 = start("n3", n2.gossipAddress())
	expect(viaAPI, n1)
	n2.send(t, "admin", "localhost", http.MethodDelete, path, "")
	expect(inFile, n1, n2)
}

// startWithAdminOfA is like startWithTenants. It also returns the Authorization header of an admin of the tenant a.
func startWithAdminOfA(t *testing.T) (*testNode, string) {
	secret, line, err := access.NewToken("a", "admin:a")
	if err != nil {
		t.Fatal(err)
	}
	n := startWithTenants(t, texts{"api-tokens": fileWith(t, line)})
	return n, "Authorization: Bearer " + secret
}

func TestRulesNeedAnAdminOfAllTenants(t *testing.T) {
	n, token := startWithAdminOfA(t)
	for _, c := range []struct {
		method, path, body string
		status             int
	}{
		{"GET", "a/rules", "", 200},
		{"GET", "b/rules", "", 403},
		{"PUT", "a/rules", "[{origin: 'http://169.254.169.254'}]", 403},
		{"DELETE", "a/rules", "", 403},
		{"PUT", "a", `{"hosts":["a.example"],"settings":{"rules":"[{origin: 'http://169.254.169.254'}]"}}`, 403},
	} {
		got := n.send(t, "admin", "localhost", c.method, "/v1/tenants/"+c.path, c.body, token)
		if got.status != c.status {
			t.Errorf("%s %s = %d %s, want %d", c.method, c.path, got.status, got.text, c.status)
		}
	}
}

func TestRulesForUnknownTenantAreReported(t *testing.T) {
	warned := make(chan struct{}, 1)
	core, _ := observer.New(zap.WarnLevel)
	logger := zap.New(core, zap.Hooks(func(entry zapcore.Entry) error {
		if strings.HasPrefix(entry.Message, "tenant-rules names") {
			warned <- struct{}{}
		}
		return nil
	}))
	startNode(t, texts{"tenant-rules": "blgo: []"}, logger)
	select {
	case <-warned:
	case <-time.After(time.Minute):
		t.Error("got no warning about the tenant blgo")
	}
}

func TestNodesCompareRulesWithoutRevealingThem(t *testing.T) {
	for key, prefix := range (texts{"rules": "", "tenant-rules": "shop: "}) {
		reported := func(list string) string {
			c, err := parse(texts{"proxy.listen": "127.0.0.1:0", "origin.url": "http://a", key: prefix + list})
			if err != nil {
				t.Fatal(err)
			}
			return c.ClusterWide()[key]
		}
		own := reported("[{name: secret, ttl: 1s}]")
		same := reported(`[ {"name": "secret", "ttl": "1s"} ]`)
		other := reported("[{name: secret, ttl: 2s}]")
		if own != same || own == other || strings.Contains(own, "secret") {
			t.Errorf("%s: got %q, %q and %q, want digests of which only the last differs", key, own, same, other)
		}
	}
}
