package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"klatch"
	"klatch/server"
)

// fileWith returns the path of a temporary file with the given text.
func fileWith(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// startCache starts a node in front of origin. It returns a function that runs klatch cache against that node and
// checks that the output or the error contains want, ignoring the amount of whitespace.
func startCache(t *testing.T, origin, rules string) func(want string, args ...string) string {
	servers := server.New(server.Options{})
	node, err := klatch.Open(klatch.Config{
		Name: "n1", Store: "memory:", Servers: servers, Origin: origin, Logger: slog.New(slog.DiscardHandler),
		Settings: map[string]string{
			"rules": rules, "host": "shop.example", "proxy.listen": "127.0.0.1:0", "admin": "127.0.0.1:0",
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	admin := servers.Address("admin")
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	return func(want string, args ...string) string {
		t.Helper()
		out, err := run(t, append(append([]string{"cache"}, args...), "--admin", admin)...)
		if err != nil {
			out = err.Error()
		}
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("klatch cache %q printed\n%s\nwant %q", args, out, want)
		}
		return out
	}
}

func TestCacheRulesCommands(t *testing.T) {
	expect := startCache(t, "http://127.0.0.1:1", "[{match: {path: '*.css', status: 200}, ttl: 1h}]")
	inFile := expect("tenant default: rules from the configuration file", "rules", "get")
	expect("they override the rules in the configuration file", "rules", "set", fileWith(t, inFile))
	_, list, _ := strings.Cut(inFile, "\n")
	if got := expect("rules set through the API", "rules", "get"); !strings.HasSuffix(got, list) {
		t.Errorf("after setting the output of get, it prints\n%s\nwant\n%s", got, list)
	}
	expect("rule 2: ttl: use whole seconds", "rules", "set", fileWith(t, "- bypass: true\n- ttl: soon"))
	expect("rules from the configuration file", "rules", "reset")
	expect("No such tenant", "rules", "reset", "--tenant", "shop")
}

func TestConfigFileHoldsRulesAsYAML(t *testing.T) {
	const proxy = "proxy.listen: 127.0.0.1:0\norigin.url: http://127.0.0.1:3000\n"
	printedConfig, err := run(t, "serve", "--print-config", "--config", fileWith(t, proxy+`
rules: &all
  - match: {path: [/cart, "*.php"]}  # a comment
    bypass: true
tenant-rules:
  shop: *all
  blog:
    - ttl: 5m
`))
	if err != nil || strings.Count(printedConfig, "*.php") != 2 {
		t.Fatalf("printed %s, %v, want the rules twice", printedConfig, err)
	}
	if again, err := run(t, "serve", "--print-config", "--config", fileWith(t, printedConfig)); again != printedConfig {
		t.Errorf("the printed configuration gives %s, %v, want it unchanged", again, err)
	}
	for text, want := range map[string]string{
		"rules:\n- ttl: 1s\n- name: cart\n  tll: 1s": "--rules is invalid: rule 2 (cart): tll: unknown field",
		"rules:\n- ttl: 1s\n  match: {path: *.css}":  "line 5",
		"rules:\n  ttl: 1s":                          "give a list of rules",
		"tenant-rules:\n  shop:\n  - ttl: soon":      "shop: rule 1: ttl",
		"tenant-rules:\n  default: []":               "reserved",
		"tenant-rules:\n- ttl: 1s":                   "each tenant's name",
	} {
		_, err := run(t, "serve", "--print-config", "--config", fileWith(t, proxy+text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want an error with %q", text, err, want)
		}
	}
}
