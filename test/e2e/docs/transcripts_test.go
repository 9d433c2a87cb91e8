//go:build e2e && linux

package docs

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"klatch/internal/testkit"
)

// exchange matches a command after a prompt, with its continuation lines, and then its output.
var exchange = regexp.MustCompile(`(?m)^\$ ((?:.*\\\n)*.*)\n((?:(?:[^$\n].*)?\n)*)`)

// maskVersions hides the versions of records, which are timestamps and so differ in each run.
func maskVersions(text string) string {
	return regexp.MustCompile(`\b\d{18}\b`).ReplaceAllString(text, "VERSION")
}

func TestTranscriptsOfHTTPAPI(t *testing.T) { replay(t, "docs/reference/http-api.md") }

func TestTranscriptsOfTenants(t *testing.T) { replay(t, "docs/operations/tenants.md") }

// replay runs the console blocks of a page beside a new node. Each command must print what the page shows.
func replay(t *testing.T, path string) {
	testkit.Program(t, "jq")
	if !isolated(t) {
		return
	}
	p := open(t, path)
	p.sh("export PATH=$PWD/bin:$PATH")
	p.serve("klatch serve")
	p.blocks = slices.DeleteFunc(p.blocks, func(b block) bool { return b.language != "console" })
	commands := 0
	for len(p.blocks) > 0 {
		for _, match := range exchange.FindAllStringSubmatch(p.next("console"), -1) {
			command, shown := match[1], strings.TrimSpace(match[2])
			if got := strings.TrimSpace(p.sh(command)); maskVersions(got) != maskVersions(shown) {
				t.Errorf("%s printed %q, but the page shows %q", command, got, shown)
			}
			commands++
		}
	}
	if commands == 0 {
		t.Errorf("%s has 0 commands, want at least one", path)
	}
}
