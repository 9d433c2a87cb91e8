package docs

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	testDeclaration = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)
	testReference   = regexp.MustCompile(`\b(?:Test|Fuzz)[A-Z]\w*`)
)

// TestPromisesNameExistingTests fails if a test is renamed or deleted that a document cites as proof of a promise.
func TestPromisesNameExistingTests(t *testing.T) {
	t.Chdir("..")
	declared := map[string]bool{}
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && (entry.Name() == "node_modules" || entry.Name() == "bin") {
			return fs.SkipDir
		}
		if strings.HasSuffix(path, "_test.go") {
			for _, found := range testDeclaration.FindAllStringSubmatch(read(t, path), -1) {
				declared[found[1]] = true
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"docs/guarantees.md", "SECURITY.md"} {
		names := testReference.FindAllString(read(t, path), -1)
		if len(names) == 0 {
			t.Errorf("%s names no test, want one for each promise", path)
		}
		for _, name := range names {
			if !declared[name] {
				t.Errorf("%s names %s, which does not exist: name the test that now proves the promise", path, name)
			}
		}
	}
}
