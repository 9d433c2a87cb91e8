package module

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// shell runs a script in dir, and returns its standard output.
func shell(t *testing.T, dir, script string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-ec", script, "bash"}, args...)...)
	cmd.Dir = dir
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	return strings.TrimSpace(string(out))
}

// A stale path or a misspelled suite would make .ci/full --changed run too little, without an error.
func TestSuiteTableNamesRealPathsAndAllSuites(t *testing.T) {
	quoted := regexp.MustCompile("`([^`]+)`")
	var listed []string
	rows := matches(t, "docs/contributing/testing.md", `^\| After a change in.*\n.*\n((?:\|.*\n)+)`)[0]
	for row := range strings.Lines(rows) {
		cells := strings.Split(row, "|")
		for _, path := range quoted.FindAllStringSubmatch(cells[1], -1) {
			if found, _ := filepath.Glob(filepath.Join(root, path[1])); len(found) == 0 {
				t.Errorf("the table names %s, which does not exist", path[1])
			}
		}
		listed = append(listed, strings.Fields(strings.Trim(cells[2], " `"))...)
	}
	got := slices.Compact(slices.Sorted(slices.Values(listed)))
	want := slices.Sorted(slices.Values(matches(t, ".ci/full", `^suite (\S+)`)))
	if !slices.Equal(got, want) {
		t.Errorf("the table has the suites %v, want %v", got, want)
	}
}

func TestFullSelectsSuitesFromChanges(t *testing.T) {
	const commit = "git add . && git -c user.name=test -c user.email=test@example.org commit -qm test"
	for change, want := range map[string]string{
		"touch notes.txt":                    "",
		"touch proto/new.go":                 "integration race upgrade",
		"git mv proto/old notes.txt":         "upgrade",
		"touch Dockerfile && " + commit:      "deploy compose",
		"mkdir test && touch test/lifecycle": "faults", // mutants runs only by name
	} {
		dir := t.TempDir()
		shell(t, root, `cp -R .ci "$1" && mkdir "$1/docs" && cp -R docs/contributing "$1/docs"`, dir)
		shell(t, dir, "git init -q -b main && mkdir proto && touch proto/old && "+commit+" && git switch -qc topic")
		if got := shell(t, dir, change+" && .ci/full --list --changed main"); got != want {
			t.Errorf("after %s: got %q, want %q", change, got, want)
		}
	}
}
