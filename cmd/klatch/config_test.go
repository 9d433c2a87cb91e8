package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// printed returns a setting's value as printed by klatch serve --print-config, with list elements in brackets.
func printed(t *testing.T, setting string, args ...string) (string, error) {
	t.Helper()
	out, err := run(t, append([]string{"serve", "--print-config"}, args...)...)
	_, rest, _ := strings.Cut("\n"+out, "\n"+setting+":")
	lines := strings.Split(rest, "\n")
	text := strings.TrimSpace(lines[0])
	for _, line := range lines[1:] {
		value, isValue := strings.CutPrefix(line, "    - ")
		if !isValue {
			break
		}
		text += "[" + value + "]"
	}
	return text, err
}

func TestSettingSourcesAreEquivalent(t *testing.T) {
	const want = "[127.0.0.2:7946][127.0.0.3:7946]"
	for name, give := range map[string]struct{ file, env, flag string }{
		"flag":                 {flag: "127.0.0.2:7946,127.0.0.3:7946"},
		"flag with spaces":     {flag: " 127.0.0.2:7946, 127.0.0.3:7946"},
		"environment":          {env: "127.0.0.2:7946, 127.0.0.3:7946\n"},
		"text in the file":     {file: "join: 127.0.0.2:7946, 127.0.0.3:7946"},
		"list in the file":     {file: "join: [127.0.0.2:7946, 127.0.0.3:7946]"},
		"list with commas":     {file: "join:\n- ' 127.0.0.2:7946,127.0.0.3:7946'"},
		"quoted in the file":   {file: "\"join\": '127.0.0.2:7946 ,127.0.0.3:7946 '"},
		"after an empty group": {file: "session:\n  # idle: 2h\njoin: [127.0.0.2:7946, 127.0.0.3:7946]"},
		"no value, then a key": {file: "app:\njoin: [127.0.0.2:7946, 127.0.0.3:7946]"},
	} {
		t.Run(name, func(t *testing.T) {
			var args []string
			if give.file != "" {
				path := filepath.Join(t.TempDir(), "klatch.yaml")
				if err := os.WriteFile(path, []byte(give.file), 0o600); err != nil {
					t.Fatal(err)
				}
				args = []string{"--config", path}
			}
			if give.env != "" {
				t.Setenv("KLATCH_JOIN", give.env)
			}
			if give.flag != "" {
				args = append(args, "--join", give.flag)
			}
			if got, err := printed(t, "join", args...); got != want || err != nil {
				t.Errorf("got %s, %v; want %s", got, err, want)
			}
		})
	}
}

func TestConfigAllowsTheVariablesOfClients(t *testing.T) {
	specification, err := os.ReadFile("../../docs/contributing/clients.md")
	names := regexp.MustCompile(`KLATCH_[A-Z_]+`).FindAllString(string(specification), -1)
	if len(names) == 0 {
		t.Fatalf("the client specification names no variables (error %v), want some", err)
	}
	for _, name := range names {
		t.Setenv(name, "x")
	}
	if _, err := printed(t, "join"); err != nil {
		t.Errorf("got %v, want no error", err)
	}
}

func TestConfigFileRejectsIgnoredContent(t *testing.T) {
	for text, says := range map[string]string{
		"session.idle: 1h\nsession:\n  idle: 2h\n": "session.idle is set on line 1 and on line 3",
		"name: a\nname: b\n":                       "name is set on line 1 and on line 2",
		"name: a\n---\nname: b\n":                  "one document",
		"- name\n- a\n":                            "name: value",
		"name\n":                                   "name: value",
		"name: {}\n":                               "for name",
		"join: [[a:1]]\n":                          "for join",
		"name: &a x\ncluster: *a\n":                "for cluster",
	} {
		path := filepath.Join(t.TempDir(), "klatch.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := run(t, "serve", "--print-config", "--config", path); err == nil ||
			!strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v, want an error with %q", text, err, says)
		}
	}
}

func TestCheckConfigListsAllErrors(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("tokens", []byte("short\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := run(t, "check", "config", "--api-tokens", "tokens", "--tls.cert", "none.pem", "--tls.key", "none.key",
		"--store.password-file", "none",
		"--join", "10.0.0.2:7946", "--gossip", "0.0.0.0:7946")
	for _, says := range []string{"--api-tokens", "--tls.cert", "--store.password-file", "scp 10.0.0.2:"} {
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want an error with %q", err, says)
		}
	}
	if out, err := run(t, "check", "config", "--name", "n1"); err != nil || !strings.Contains(out, "are valid") {
		t.Errorf("check config = %q, %v, want success", out, err)
	}
	if left, err := os.ReadDir("."); err != nil || len(left) != 1 {
		t.Errorf("directory = %v, %v, want only the tokens file", left, err)
	}
}

func TestPackagedConfigExamplesAreValid(t *testing.T) {
	text, err := os.ReadFile("../../deploy/package/klatch.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for name, groups := range map[string]string{"proxy": "proxy|origin", "redis": "redis"} {
		if !hasModule(name) {
			text = regexp.MustCompile(`(?m)^#(`+groups+`)\..*`).ReplaceAll(text, nil)
		}
	}
	path := filepath.Join(t.TempDir(), "klatch.yaml")
	for name, text := range map[string]string{
		"as installed": string(text),
		"with all examples": regexp.MustCompile(`(?m)^#([a-z])`).ReplaceAllString(strings.Replace(string(text),
			"\nstore.url: sqlite", "\n# store.url: sqlite", 1), "$1"),
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := run(t, "serve", "--print-config", "--config", path); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
