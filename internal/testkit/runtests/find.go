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
	"slices"
	"strings"
)

// markers are the functions that do less under -short: the first skips the test, the second runs fewer rounds.
var markers = []string{"testkit.Integration", "storetest.Run"}

// findIntegrationTests returns the directories and names of the tests in a module that call one of the markers.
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

// integrationTests returns the tests in a Go file that call one of the markers. It reads the file unless src has its
// text. A call outside a test function is an error: no target would run the tests that reach it.
func integrationTests(path string, src any) (tests []string, err error) {
	file, err := parser.ParseFile(token.NewFileSet(), path, src, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, declaration := range file.Decls {
		for node := range ast.Preorder(declaration) {
			selector, ok := node.(*ast.SelectorExpr)
			if !ok || !slices.Contains(markers, types.ExprString(selector)) {
				continue
			}
			test, ok := declaration.(*ast.FuncDecl)
			if !ok || test.Recv != nil || !strings.HasPrefix(test.Name.Name, "Test") {
				return nil, fmt.Errorf("%s: call %s in the test function, not in a helper",
					path, types.ExprString(selector))
			}
			tests = append(tests, test.Name.Name)
			break
		}
	}
	return tests, nil
}
