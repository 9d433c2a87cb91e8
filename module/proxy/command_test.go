package proxy

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"klatch"
	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/testkit/moduletest"
)

// startCache starts a node in front of origin. It returns a function that runs klatch cache against that node and
// checks that the output or the error contains want, ignoring the amount of whitespace.
func startCache(t *testing.T, origin, rules string) func(want string, args ...string) string {
	n := moduletest.Start(t, ForOrigin(origin), klatch.Config{
		Settings: texts{"rules": rules, "host": "shop.example", "proxy.listen": "127.0.0.1:0"},
	})
	return func(want string, args ...string) string {
		t.Helper()
		out, err := n.Run(append([]string{"cache"}, args...)...)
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
	printedConfig, err := printConfig(fileWith(t, proxy+`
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
	if again, err := printConfig(fileWith(t, printedConfig)); again != printedConfig {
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
		_, err := printConfig(fileWith(t, proxy+text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want an error with %q", text, err, want)
		}
	}
}

// printConfig reads a configuration file and formats its settings, as klatch serve --print-config does.
func printConfig(path string) (string, error) {
	schema := config.Schema{new(settings)}
	cmd := cli.AddAllSettings(schema, &cobra.Command{})
	if err := cmd.ParseFlags([]string{"--config", path}); err != nil {
		return "", err
	}
	_, given, err := cli.ReadConfigTexts(cmd, schema)
	if err != nil {
		return "", err
	}
	var out strings.Builder
	err = cli.WriteConfig(schema, &out, given)
	return out.String(), err
}
