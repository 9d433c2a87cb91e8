package docs

import (
	"regexp"
	"strings"
	"testing"
)

var (
	testDeclaration = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)
	testReference   = regexp.MustCompile(`\b(?:Test|Fuzz)[A-Z]\w*`)
)

// TestCitedTestsExist fails if a test that a document cites for a guarantee is renamed or deleted.
func TestCitedTestsExist(t *testing.T) {
	t.Chdir("..")
	declared := map[string]bool{}
	for _, path := range files(t, ".go") {
		if strings.HasSuffix(path, "_test.go") {
			for _, match := range testDeclaration.FindAllStringSubmatch(read(t, path), -1) {
				declared[match[1]] = true
			}
		}
	}
	for _, path := range []string{"docs/reference/guarantees.md", "SECURITY.md"} {
		names := testReference.FindAllString(prose(t, path), -1)
		if len(names) == 0 {
			t.Errorf("%s cites no test, want one for each guarantee", path)
		}
		for _, name := range names {
			if !declared[name] {
				t.Errorf("%s cites %s, which does not exist: cite the test that now covers the guarantee", path, name)
			}
		}
	}
}
