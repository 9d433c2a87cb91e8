package module

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/types"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// engineGenerics matches the symbols of the generic types that are expensive to compile.
var engineGenerics = regexp.MustCompile(`(internal/record|internal/tenant|otter/v2)\.(\(\*)?\w+\[`)

// See docs/contributing/architecture.md#keeping-klatch-cheap-to-import.
func TestUsersDoNotCompileTheEngine(t *testing.T) {
	lines := listDeps(t, "-export", "-f", "{{if .Export}}packagefile {{.ImportPath}}={{.Export}}{{end}}", ".")
	module := matches(t, "go.mod", `^module (\S+)`)[0]
	control := fmt.Sprintf(`package user; import "%s/internal/document"; var M *document.Manager`, module)
	if !engineGenerics.Match(compile(t, lines, control)) {
		t.Fatal("found no instantiation in a package that uses the engine")
	}
	source := fmt.Sprintf(`package user
		import ("%[1]s"; "%[1]s/session")
		func Use(c *session.Current, s *session.Session) {
			node, _ := klatch.Open(klatch.Config{})
			klatch.NewCache(node, "", nil, klatch.CacheOptions[string, int]{}).Get(nil, "")
			session.Get[int](session.From(nil), "")
			session.Get[int](s, "")
			session.Pop[int](c, "")
		}
	`, module) + methodValues(t)
	if found := engineGenerics.Find(compile(t, lines, source)); found != nil {
		t.Errorf("a user's package instantiates %s…], want none of the engine's generic types", found)
	}
}

// Dozens of packages and their tests use the node, so whatever it exposes is compiled dozens of times.
func TestImportersOfNodeCompileNoTableOrCache(t *testing.T) {
	lines := listDeps(t, "-export", "-f", "{{if .Export}}packagefile {{.ImportPath}}={{.Export}}{{end}}", ".")
	module := matches(t, "go.mod", `^module (\S+)`)[0]
	user := compile(t, lines, fmt.Sprintf(`package user; import "%s/internal/node"; var N *node.Node`, module))
	for method, control := range map[string]string{
		"internal/record.(*Table[": `import "` + module + `/internal/record"; var T *record.Table[record.Value]`,
		"otter/v2.(*Cache[":        `import "github.com/maypok86/otter/v2"; var C *otter.Cache[int, int]`,
	} {
		if !bytes.Contains(compile(t, lines, "package user; "+control), []byte(method)) {
			t.Fatalf("found no %s…]) in a package that uses that type", method)
		}
		if bytes.Contains(user, []byte(method)) {
			t.Errorf("a package that uses the node instantiates %s…]), want that type behind an interface", method)
		}
	}
}

// methodValues returns functions that take the value of every public method. The compiler inlines a method into the
// wrapper of its value as it would into any caller.
func methodValues(t *testing.T) string {
	var source strings.Builder
	isAPI := func(file string) bool {
		return isProduct(file) && (path.Dir(file) == "." || path.Dir(file) == "session")
	}
	for _, file := range parseFiles(t, isAPI, 0) {
		for _, declaration := range file.Decls {
			method, ok := declaration.(*ast.FuncDecl)
			if !ok || method.Recv == nil || !method.Name.IsExported() {
				continue
			}
			receiver := strings.TrimPrefix(types.ExprString(method.Recv.List[0].Type), "*")
			if ast.IsExported(receiver) && !strings.Contains(receiver, "[") { // a generic type is compiled whole
				fmt.Fprintf(&source, "func %[2]s%[3]s(x *%[1]s.%[2]s) any { return x.%[3]s }\n",
					file.Name, receiver, method.Name)
			}
		}
	}
	return source.String()
}

// compile returns the object file of a package. imports are the lines of the compiler's import configuration.
func compile(t *testing.T, imports []string, source string) []byte {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"importcfg": strings.Join(imports, "\n"), "user.go": source} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	object := filepath.Join(dir, "user.o")
	compiler := exec.CommandContext(t.Context(), "go", "tool", "compile", "-p", "user", "-o", object,
		"-importcfg", filepath.Join(dir, "importcfg"), filepath.Join(dir, "user.go"))
	if output, err := compiler.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", compiler, err, output)
	}
	data, err := os.ReadFile(object)
	if err != nil {
		t.Fatal(err)
	}
	return data
}
