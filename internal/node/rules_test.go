package node

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/access"
	"klatch/internal/cache/rules"
	"klatch/internal/membership/inspect"
)

func TestRulesReachAllNodesAndSurviveARestore(t *testing.T) {
	const inFile, viaAPI, path = `[{"ttl":"1s"}]`, `[{"ttl":"2s"}]`, "/v1/tenants/default/rules"
	dir := t.TempDir()
	core, logs := observer.New(zap.WarnLevel)
	config := valid()
	config.Store, config.SecretFile = "sqlite:"+filepath.Join(dir, "a.db"), filepath.Join(dir, "secret")
	config.Rules, _ = rules.Parse([]byte(inFile))
	start := func(name string, join ...string) *Node {
		config.Name, config.Join = name, join
		n, err := Start(t.Context(), config, NewServers(), "test", zap.New(core))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			http.DefaultClient.CloseIdleConnections()
			_ = n.stop(t.Context())
		})
		return n
	}
	expect := func(want string, nodes ...*Node) {
		t.Helper()
		for _, n := range nodes {
			found, err := n.tenants.ByHost("any.example")
			if err != nil || found.Upstream.Rules.String() != want {
				t.Fatalf("%s has %+v, %v, want the rules %s", n.config.Name, found, err, want)
			}
		}
	}
	n1 := start("n1")
	n2 := start("n2", n1.cluster.Members()[0].Address)
	awaitState(t, n1, "ready")
	awaitState(t, n2, "ready")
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
	n2.send(t, "admin", "localhost", http.MethodDelete, path, "")
	expect(inFile, n1, n2)
}

// startWithAdminOfA is like startWithTenants. It also returns the Authorization header of an admin of the tenant a.
func startWithAdminOfA(t *testing.T) (*Node, string) {
	secret, line, err := access.NewToken("a", "admin:a")
	if err != nil {
		t.Fatal(err)
	}
	n := startWithTenants(t, func(c *Config) {
		c.Origin = originAt(t, "http://127.0.0.1:1")
		c.APITokens = filepath.Join(t.TempDir(), "tokens")
		if err := os.WriteFile(c.APITokens, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
	})
	return n, "Authorization: Bearer " + secret
}

func TestExplainIsConfinedToTheCallersTenant(t *testing.T) {
	n, token := startWithAdminOfA(t)
	for host, want := range map[string]int{"a.example": 200, "b.example": 403, "default.example": 403} {
		got := n.send(t, "admin", "localhost", "POST", "/v1/cache/explain", `{"url":"http://`+host+`/"}`, token)
		if got.status != want {
			t.Errorf("explaining a URL on %s = %d %s, want %d", host, got.status, got.text, want)
		}
	}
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
	config := valid()
	config.TenantRules = map[string]*rules.List{"blgo": nil}
	n, err := Start(t.Context(), config, NewServers(), "test", logger)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = n.stop(t.Context()) }()
	select {
	case <-warned:
	case <-time.After(time.Minute):
		t.Error("got no warning about the tenant blgo")
	}
}
