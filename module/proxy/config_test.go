package proxy

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/config"
)

func TestConfigFileHoldsRulesAsYAML(t *testing.T) {
	const proxy = "proxy.listen: 127.0.0.1:0\norigin.url: http://127.0.0.1:3000\n"
	printedConfig, err := printConfig(fileWith(t, proxy+`
rules:
  - match: {path: [/cart, "*.php"]}  # a comment
    bypass: true
`))
	if err != nil || !strings.Contains(printedConfig, "*.php") {
		t.Fatalf("printed %s, %v, want the rules", printedConfig, err)
	}
	if again, err := printConfig(fileWith(t, printedConfig)); again != printedConfig {
		t.Errorf("the printed configuration gives %s, %v, want it unchanged", again, err)
	}
	for text, want := range map[string]string{
		"rules:\n- ttl: 1s\n- name: cart\n  tll: 1s": "--rules is invalid: rule 2 (cart): tll: unknown field",
		"rules:\n- ttl: 1s\n  match: {path: *.css}":  "line 5",
		"rules:\n  ttl: 1s":                          "give a list of rules",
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
