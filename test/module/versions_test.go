package module

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// requirements returns the version of each module that a go.mod file requires.
func requirements(t *testing.T, file string) map[string]string {
	t.Helper()
	versions := map[string]string{}
	for _, line := range matches(t, file, `^(?:\t|require )(\S+ v\S+)`) {
		path, version, _ := strings.Cut(line, " ")
		versions[path] = version
	}
	return versions
}

// With equal versions, the nested modules test what ships, and each dependency is compiled once.
func TestNestedModulesRequireTheMainModulesVersions(t *testing.T) {
	shipped := requirements(t, "go.mod")
	nested, err := filepath.Glob("../*/go.mod")
	if err != nil || len(nested) == 0 || len(shipped) == 0 {
		t.Fatalf("found %d modules and %d requirements, %v, want some of each", len(nested), len(shipped), err)
	}
	for _, path := range slices.Concat(nested, []string{"../go.mod", "../../examples/go.mod"}) {
		file := filepath.Join("test/module", path)
		for module, got := range requirements(t, file) {
			if want, ok := shipped[module]; ok && got != want {
				t.Errorf("%s requires %s %s, want %s as in go.mod; run go get and go mod tidy", file, module, got, want)
			}
		}
	}
}
