package module

import (
	"os"
	"path"
	"strings"
	"testing"
)

// moduleList is the only file outside of a module that may import it.
const moduleList = "cmd/klatch/modules.go"

// moduleOf returns the name of the directory below module that holds pkg, or "".
func moduleOf(pkg string) string {
	rest, ok := strings.CutPrefix(pkg, "module/")
	if !ok {
		return ""
	}
	name, _, _ := strings.Cut(rest, "/")
	return name
}

// Deleting a module's directory and its entry in the list must leave everything else compiling, tests included.
func TestOnlyTheListImportsAModule(t *testing.T) {
	for e, file := range imports(t, func(file string) bool { return file != moduleList }) {
		if to := moduleOf(e.to); to != "" && to != moduleOf(e.from) {
			t.Errorf("%s imports %s, want only %s to import that module", file, e.to, moduleList)
		}
	}
}

func TestTheListHasEveryModule(t *testing.T) {
	listed := imports(t, func(file string) bool { return file == moduleList })
	dirs, err := os.ReadDir(path.Join(root, "module"))
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range dirs {
		if dir.IsDir() && listed[edge{path.Dir(moduleList), "module/" + dir.Name()}] == "" {
			t.Errorf("%s does not import module/%s", moduleList, dir.Name())
		}
	}
}
