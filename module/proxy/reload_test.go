package proxy

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
)

const (
	proxySettings = "proxy.listen: 127.0.0.1:0\norigin.url: http://127.0.0.1:1\n"
	cartRule      = "rules:\n- name: cart\n  bypass: true\n  match:\n    path: /cart\n"
)

// readConfig reads a configuration file as klatch serve does.
func readConfig(t *testing.T, path string, flags ...string) *config.Config {
	t.Helper()
	schema := config.Schema{new(settings)}
	cmd := cli.AddAllSettings(schema, &cobra.Command{})
	if err := cmd.ParseFlags(append(flags, "--config", path)); err != nil {
		t.Fatal(err)
	}
	cfg, err := cli.ReadConfig(cmd, schema)
	if err != nil {
		t.Fatal(err)
	}
	return &cfg
}

func currentRules(cfg *config.Config) string {
	return config.Of[settings](cfg.Current()).Rules.String()
}

// rewrite replaces the node's configuration file, and does what SIGHUP does.
func (n *testNode) rewrite(t *testing.T, text string) {
	t.Helper()
	if err := os.WriteFile(n.service.host.Config.File.Path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	n.Reload()
}

func (n *testNode) awaitProblem(t *testing.T, kind health.Kind, want bool) {
	t.Helper()
	testkit.WaitFor(t, 30*time.Second, fmt.Sprintf("%s = %t", kind.Name, want), func() bool {
		return n.service.host.Problems.Has(kind) == want
	})
}

// withFile gives a node a configuration file without rules.
func withFile(t *testing.T) func(*config.Config) {
	file := readConfig(t, fileWith(t, proxySettings)).File
	return func(c *config.Config) { c.File = file }
}

func TestReloadedRuleStopsLeak(t *testing.T) {
	given := texts{"origin.url": serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=3600")
		_, _ = io.WriteString(w, r.Header.Get("Cookie"))
	})}
	file := withFile(t)
	n := startNode(t, given, zap.NewNop(), file)
	leaks := func() bool {
		n.send(t, "proxy", "shop.example", http.MethodGet, "/cart", "", "Cookie: user=ann")
		return n.send(t, "proxy", "shop.example", http.MethodGet, "/cart", "", "Cookie: user=bob").text != "user=bob"
	}
	if !leaks() {
		t.Fatal("Bob gets his own cart without a rule, want Ann's")
	}
	n.rewrite(t, proxySettings+cartRule)
	testkit.WaitFor(t, 30*time.Second, "the end of the leak", func() bool { return !leaks() })

	n.rewrite(t, proxySettings+"rules: [bypas: true]\n")
	n.awaitProblem(t, health.FileRefused, true)
	if leaks() {
		t.Error("the cart leaks after a bad file, want the previous rules")
	}

	n.stop() // as klatch serve does when the store is replaced
	n = startNode(t, given, zap.NewNop(), file)
	if leaks() {
		t.Error("the cart leaks after a restart within the process, want the reloaded rules")
	}
	n.Reload()
	n.awaitProblem(t, health.FileRefused, true)
	n.rewrite(t, proxySettings+"rules: []\n")
	n.awaitProblem(t, health.FileRefused, false)
	if !leaks() {
		t.Error("the rule still applies after its removal")
	}
}

func TestReloadedRulesAreComparedWithPeers(t *testing.T) {
	testkit.Integration(t)
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	first := startNode(t, texts{"store.url": store}, zap.NewNop(), withFile(t))
	second := startNode(t, texts{"store.url": store, "name": "n2", "join": first.gossipAddress()},
		zap.NewNop(), withFile(t))
	for _, n := range []*testNode{first, second} {
		n.rewrite(t, proxySettings+cartRule)
		first.awaitProblem(t, health.SettingsDiffer, n == first)
		second.awaitProblem(t, health.SettingsDiffer, n == first)
	}
}

func TestReloadKeepsRulesOfTruncatedFile(t *testing.T) {
	const bracketed = "rules: [\n  {bypass: true},\n  {ttl: 1h},\n]\n"
	for _, text := range []string{bracketed + proxySettings, proxySettings + bracketed} {
		cfg := readConfig(t, fileWith(t, text))
		want := currentRules(cfg)
		for end := range len(text) {
			err := cfg.Reload([]byte(text[:end]))
			if got := currentRules(cfg); got != want {
				t.Fatalf("Reload(%q) = %v with the rules %s, want %s", text[:end], err, got, want)
			}
		}
	}
}

func TestReloadAcceptsRulesDespiteOtherEdits(t *testing.T) {
	const initial = proxySettings + "session.idle: 2h\n"
	for _, text := range []string{proxySettings + cartRule, initial + strings.TrimSpace(cartRule)} {
		cfg := readConfig(t, fileWith(t, initial))
		err := cfg.Reload([]byte(text))
		if got := currentRules(cfg); err != nil || !strings.Contains(got, "/cart") {
			t.Errorf("Reload(%q) = %v with the rules %s, want the new rule", text, err, got)
		}
	}
}

func TestReloadReportsRulesThatAFlagOverrides(t *testing.T) {
	cfg := readConfig(t, fileWith(t, proxySettings), "--rules", "[ttl: 1h]")
	if err := cfg.Reload([]byte(proxySettings + cartRule)); err == nil || !strings.Contains(err.Error(), "overrides") {
		t.Errorf("Reload = %v, want an error about the flag", err)
	}
}
