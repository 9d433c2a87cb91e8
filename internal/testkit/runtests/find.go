package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// findIntegrationTests returns the directories and names of the tests in a module that call testkit.Integration.
func findIntegrationTests(module string) (dirs, tests []string, err error) {
	const format = `{{$dir := .Dir}}{{range .TestGoFiles}}{{$dir}}/{{println .}}{{end}}` +
		`{{range .XTestGoFiles}}{{$dir}}/{{println .}}{{end}}`
	list := exec.Command("go", "list", "-f", format, "./...")
	list.Dir, list.Stderr = module, os.Stderr
	files, err := list.Output()
	if err != nil {
		return nil, nil, fmt.Errorf("list the tests in %q: %w", module, err)
	}
	for line := range strings.Lines(string(files)) {
		path := strings.TrimSpace(line)
		if path == "" {
			continue
		}
		found, err := integrationTests(path, nil)
		if err != nil {
			return nil, nil, err
		}
		if dir := filepath.Dir(path); len(found) > 0 && (len(dirs) == 0 || dirs[len(dirs)-1] != dir) {
			dirs = append(dirs, dir)
		}
		tests = append(tests, found...)
	}
	return dirs, tests, nil
}

// integrationTests returns the tests in a Go file that call testkit.Integration. It reads the file unless src has its
// text. A call outside a test function is an error: no target would run the tests that reach it.
func integrationTests(path string, src any) (tests []string, err error) {
	file, err := parser.ParseFile(token.NewFileSet(), path, src, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, declaration := range file.Decls {
		for node := range ast.Preorder(declaration) {
			if selector, ok := node.(*ast.SelectorExpr); !ok || types.ExprString(selector) != "testkit.Integration" {
				continue
			}
			test, ok := declaration.(*ast.FuncDecl)
			if !ok || test.Recv != nil || !strings.HasPrefix(test.Name.Name, "Test") {
				return nil, fmt.Errorf("%s: call testkit.Integration in the test function itself, not in a helper", path)
			}
			tests = append(tests, test.Name.Name)
			break
		}
	}
	return tests, nil
}
