// Package tracetest runs traces: scripts in a package's testdata that tell a story, one command per line.
//
//	# A comment.
//	COMMAND ARGUMENT…
//	COMMAND ARGUMENT…   -> EXPECTED RESULT
//
// Each test defines its own commands and results.
package tracetest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Trace is one script.
type Trace struct{ file, text string }

// Each runs test as a subtest for each file testdata/*.txt. It fails if there is none.
func Each(t *testing.T, test func(*testing.T, Trace)) {
	t.Helper()
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("found no traces")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			test(t, Trace{file, string(text)})
		})
	}
}

// Run passes the words of each command to execute, and compares the result with the expected one, if the line has one.
func (tr Trace) Run(t *testing.T, execute func(words []string) string) {
	t.Helper()
	for i, line := range strings.Split(tr.text, "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		command, want, checked := strings.Cut(line, "-> ")
		if got := execute(strings.Fields(command)); checked && got != want {
			t.Errorf("%s:%d: got %q, want %q", tr.file, i+1, got, want)
		}
	}
}
