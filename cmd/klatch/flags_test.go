package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// helpFlags returns the output of klatch serve --help, and the flags that it lists.
func helpFlags(t *testing.T, topic ...string) (help string, flags []string) {
	t.Helper()
	help, err := run(t, append([]string{"serve", "--help"}, topic...)...)
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile(`(?m)^ {6}--([\w.-]+)`).FindAllStringSubmatch(help, -1) {
		flags = append(flags, match[1])
	}
	return help, flags
}

func TestServeHelpListsTheCommonFlags(t *testing.T) {
	help, flags := helpFlags(t)
	_, all := helpFlags(t, "all")
	if len(flags) >= len(all) || !slices.Contains(flags, "store") || !slices.Contains(flags, "config") {
		t.Errorf("help = %s\nwant a selection of the flags, including --store and --config", help)
	}
}

func TestServeHelpListsEachSettingOnce(t *testing.T) {
	var want []string
	for _, s := range schema().Settings() {
		want = append(want, s.Flag())
	}
	if _, got := helpFlags(t, "all"); !slices.Equal(got, want) {
		t.Errorf("--help all lists %v, want %v", got, want)
	}
	help, _ := helpFlags(t)
	_, topics, _ := strings.Cut(strings.TrimSuffix(help, ", all\n"), "Topics: ")
	var got []string
	for topic := range strings.SplitSeq(topics, ", ") {
		_, flags := helpFlags(t, topic)
		got = append(got, flags...)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the topics %s list %v, want %v", topics, got, want)
	}
}

func TestUsageErrorsSuggestWhatWasMeant(t *testing.T) {
	for line, want := range map[string]string{
		"start":                  `mean "serve"`,
		"start --port 1":         `mean "serve"`,
		"sevre":                  `mean "serve"`,
		"stop":                   `mean "drain"`,
		"sessions":               `mean "session"`,
		"logout":                 `mean "user logout"`,
		"session ls":             `mean "list"`,
		"serve --port 1":         `mean "--http"`,
		"serve --peers a":        `mean "--join"`,
		"serve --log-level warn": `mean "--log.level"`,
		"serve --idle 1h":        `mean "--session.idle"`,
		"serve -c a.yaml":        `mean "--config"`,
		"serve --data a":         "--data (see", // nothing is close
		"status n2":              "--admin selects the node",
		"demo --port 9000":       `"--base-port"`,
		"serve a.yaml":           "--config FILE",
		"check config a.yaml":    "--config FILE",
	} {
		if _, err := run(t, strings.Fields(line)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("klatch %s = %v, want an error with %s", line, err, want)
		}
	}
	t.Setenv("KLATCH_PORT", "1")
	if _, err := run(t, "serve", "--print-config"); err == nil || !strings.Contains(err.Error(), `"KLATCH_HTTP"`) {
		t.Errorf("with KLATCH_PORT, got %v, want an error that suggests KLATCH_HTTP", err)
	}
}
