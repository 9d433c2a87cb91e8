//go:build lint

package module

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// TestOtherBuildsTypeCheck covers the platforms and build tags that the linter does not see. It works from source,
// because compiling all dependencies for another platform takes minutes. make lint runs it in a workspace of all
// modules.
func TestOtherBuildsTypeCheck(t *testing.T) {
	checkout, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	// Of a dependency, only the declarations matter.
	parse := func(files *token.FileSet, name string, source []byte) (*ast.File, error) {
		file, err := parser.ParseFile(files, name, source, parser.SkipObjectResolution)
		if err == nil && !strings.HasPrefix(name, checkout) {
			for _, declaration := range file.Decls {
				if function, ok := declaration.(*ast.FuncDecl); ok {
					function.Body = nil
				}
			}
		}
		return file, err
	}
	for _, build := range []struct {
		os, arch, tags string
		patterns       []string
		tests          bool
	}{
		{os: "darwin", arch: "arm64", patterns: []string{"work"}, tests: true},
		{os: "windows", arch: "amd64", patterns: []string{".", "./session/...", "./store/..."}},
		{os: "linux", arch: "arm64", tags: "clockoffset,smalllimits", patterns: []string{"./cmd/klatch"}},
	} {
		loaded, err := packages.Load(&packages.Config{
			Mode:       packages.NeedImports | packages.NeedDeps | packages.NeedSyntax | packages.NeedTypes,
			Dir:        checkout,
			Env:        append(os.Environ(), "GOOS="+build.os, "GOARCH="+build.arch),
			BuildFlags: []string{"-tags=" + build.tags},
			Tests:      build.tests,
			ParseFile:  parse,
		}, build.patterns...)
		if err != nil || len(loaded) == 0 {
			t.Fatalf("%s: loaded %d packages, error %v, want some", build.os, len(loaded), err)
		}
		for p := range packages.Postorder(loaded) {
			for _, problem := range p.Errors {
				if problem.Kind != packages.TypeError || strings.HasPrefix(problem.Pos, checkout) {
					t.Errorf("%s/%s: %v", build.os, build.arch, problem)
				}
			}
		}
	}
}
