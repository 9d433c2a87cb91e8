// Package module tests the structure of the repository: its import rules, Go modules and make targets.
package module

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/testkit"
)

const address = "example.org/you/sessions"

func TestMakeModuleRenamesEverything(t *testing.T) {
	testkit.Integration(t)
	if matches(t, "go.mod", `^module (\S+)`)[0] != "klatch" {
		t.Skip("the module has been renamed; delete this test and the target")
	}
	dir := t.TempDir()
	copySource(t, root, dir)
	run := func(name string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GOPROXY=off", "GOWORK=off")
		output, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, output)
		}
		return string(output)
	}
	modules := []string{".", "session/gin", "session/echo", "session/echov4", "examples", "test"}
	for _, module := range modules { // downloads the dependencies, since the commands below are offline
		run("env", "GOPROXY="+os.Getenv("GOPROXY"), "go", "list", "-C", module, "-deps", "-test", "./...")
	}
	run("make", "module", "PATH="+address)

	// go list catches imports of nonexistent packages, including in tests. Compiling everything would take minutes, so
	// build only the root package.
	run("go", "build", ".")
	for _, module := range modules {
		for imported := range strings.Lines(run("go", "list", "-C", module, "-deps", "-test", "./...")) {
			if strings.HasPrefix(imported, "klatch") {
				t.Errorf("a package in %q still imports %s", module, imported)
			}
		}
	}
	if unformatted := run("gofmt", "-l", "."); unformatted != "" {
		t.Errorf("gofmt would change %s", unformatted)
	}
	run("sh", "-ec", "for patch in */*/testdata/faults/*.patch; do git apply --check $patch; done")
	const quickStart = "docs/frameworks/go.md"
	page, err := os.ReadFile(filepath.Join(dir, quickStart))
	if err != nil {
		t.Fatal(err)
	}
	text := string(page)
	if !strings.Contains(text, "go get "+address+"\n") || strings.Contains(text, "no public module path") {
		t.Errorf("%s lacks the command go get %s", quickStart, address)
	}
}

// copySource copies a checkout without the directories .git and bin.
func copySource(t *testing.T, from, to string) {
	t.Helper()
	err := filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		target := filepath.Join(to, name)
		switch {
		case name == ".git" || name == "bin":
			if entry.IsDir() {
				return fs.SkipDir
			}
			return nil // in a worktree, .git is a file
		case entry.IsDir():
			return os.MkdirAll(target, 0o700)
		case !entry.Type().IsRegular():
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, text, 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
}
