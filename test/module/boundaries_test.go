package module

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"slices"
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

func TestPublicDeclarationsNameNothingInternal(t *testing.T) {
	isPublic := func(file string) bool { return isProduct(file) && !isInternal(file) && !under(file, "cmd") }
	for name, file := range parseFiles(t, isPublic, 0) {
		if found := internalNames(file); len(found) > 0 {
			t.Errorf("the exported declarations of %s name %v, which users cannot import", name, found)
		}
	}
}

func TestInternalNamesFindsOnlyWhatUsersSee(t *testing.T) {
	for declaration, want := range map[string]int{
		"type T x.T":                    1,
		"type T struct{ F x.T; f x.T }": 1,
		"type T interface{ M() x.T }":   1,
		"var Err = x.Err":               1,
		"func (*T[K]) M(x.T) { x.F() }": 1,
		"func (*t) M(x.T) {}":           0,
	} {
		source := `package p; import "m/internal/x"; ` + declaration
		file, err := parser.ParseFile(token.NewFileSet(), "", source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := internalNames(file); len(got) != want {
			t.Errorf("internalNames(%s) = %v, want %d", declaration, got, want)
		}
	}
}

func isInternal(name string) bool { return slices.Contains(strings.Split(name, "/"), "internal") }

// internalNames returns the names from internal packages that go doc shows for file. It modifies file.
func internalNames(file *ast.File) (found []string) {
	internal := map[string]bool{}
	for _, spec := range file.Imports {
		pkg := strings.Trim(spec.Path.Value, `"`)
		name := path.Base(pkg)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		internal[name] = isInternal(pkg)
	}
	ast.FileExports(file)
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BlockStmt:
			return false
		case *ast.FuncDecl:
			return n.Recv == nil || ast.IsExported(strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*"))
		case *ast.SelectorExpr:
			if internal[types.ExprString(n.X)] {
				found = append(found, types.ExprString(n))
			}
		}
		return true
	})
	return found
}
