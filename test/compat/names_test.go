package compat

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// stablePackages are the directories of the main module that the promise covers.
var stablePackages = []string{
	".", "./klatchtest", "./server", "./session", "./session/gorilla", "./session/scs", "./store",
}

// testNames checks that every setting, command, flag, API operation and Go declaration of a release still exists.
func testNames(t *testing.T, klatch string) {
	lists := map[string][]string{
		"settings.txt": settings(t), "cli.txt": commands(t, klatch), "http.txt": operations(t), "go.txt": goAPI(t),
	}
	forEachRelease(t, func(t *testing.T, dir string) {
		for file, names := range lists {
			if len(names) == 0 {
				t.Fatalf("found no names for %s, want some", file)
			}
			text := strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), "\n") + "\n"
			check(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o644))
		}
	}, func(t *testing.T, dir string) {
		for file, names := range lists {
			for name := range strings.SplitSeq(strings.TrimSpace(read(t, dir, file)), "\n") {
				if !slices.Contains(names, name) {
					t.Errorf("%s: %q was removed or changed; see docs/reference/compatibility.md", file, name)
				}
			}
		}
	})
}

// settings reads the reference page, which a test of package config keeps current.
func settings(t *testing.T) (names []string) {
	row := regexp.MustCompile("(?m)^\\| `(\\S+)` \\|.*\\| (\\w+) \\|$")
	for _, match := range row.FindAllStringSubmatch(read(t, root, "docs/reference/settings.md"), -1) {
		names = append(names, match[1])
		if match[2] == "tenant" {
			names = append(names, match[1]+" per tenant")
		}
	}
	return names
}

// commands reads the commands and their flags from the manual pages. It omits the repeated settings.
func commands(t *testing.T, klatch string) (names []string) {
	dir, settings := t.TempDir(), settings(t)
	run(t, dir, klatch, "manual", ".")
	pages, err := filepath.Glob(filepath.Join(dir, "klatch-*.1"))
	check(t, err)
	option := regexp.MustCompile(`(?m)^(?:\\fB-\w\\fP, )?\\fB--([\w.-]+)\\fP`)
	for _, page := range pages {
		command := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(page), "klatch-"), ".1")
		if strings.HasPrefix(command, "bench") || strings.HasPrefix(command, "demo") {
			continue
		}
		names = append(names, command)
		takesSettings := command == "serve" || command == "check-config"
		for _, match := range option.FindAllStringSubmatch(read(t, page), -1) {
			if flag := match[1]; flag != "help" && !(takesSettings && slices.Contains(settings, flag)) {
				names = append(names, command+" --"+flag)
			}
		}
	}
	return names
}

// operations reads the OpenAPI specification, which a test of package api compares with the routes.
func operations(t *testing.T) (names []string) {
	line, path := regexp.MustCompile(`(?m)^(?:  (/\S*)|    (get|put|post|patch|delete)):`), ""
	for _, match := range line.FindAllStringSubmatch(read(t, root, "docs/openapi.yaml"), -1) {
		if match[1] != "" {
			path = match[1]
		} else if !strings.HasPrefix(path, "/debug/") {
			names = append(names, path+" "+strings.ToUpper(match[2]))
		}
	}
	return names
}

// goAPI lists the exported declarations of the stable packages, with their types.
func goAPI(t *testing.T) (names []string) {
	const format = "{{.ImportPath}}\t{{.Export}}\t{{.DepOnly}}"
	exports, stable := map[string]string{}, []string{}
	for line := range strings.Lines(run(t, root, "go",
		append([]string{"list", "-export", "-deps", "-f", format}, stablePackages...)...)) {
		columns := strings.Split(strings.TrimSpace(line), "\t")
		if exports[columns[0]] = columns[1]; columns[2] == "false" {
			stable = append(stable, columns[0])
		}
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	for _, path := range stable {
		pkg, err := compiled.Import(path)
		check(t, err)
		for _, name := range pkg.Scope().Names() {
			if token.IsExported(name) {
				names = append(names, declarations(pkg.Name()+"."+name, pkg.Scope().Lookup(name))...)
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, "store.Peer") })
}

// declarations describes an object, and the exported fields and methods of a type. Adding a field or a method adds a
// line, except in an interface, where it would break implementations.
func declarations(name string, object types.Object) (lines []string) {
	of := object.Type()
	if _, ok := object.(*types.TypeName); !ok {
		return []string{name + " " + describe(of)}
	}
	switch underlying := of.Underlying().(type) {
	case *types.Struct:
		lines = append(lines, name+" type struct")
		for field := range underlying.Fields() {
			if field.Exported() {
				lines = append(lines, fmt.Sprintf("%s.%s %s", name, field.Name(), describe(field.Type())))
			}
		}
	case *types.Interface:
		var methods []string
		for method := range underlying.Methods() {
			methods = append(methods, method.Name()+strings.TrimPrefix(describe(method.Type()), "func"))
		}
		return []string{name + " type interface{" + strings.Join(methods, "; ") + "}"}
	default:
		lines = append(lines, name+" type "+describe(underlying))
	}
	for method := range types.NewMethodSet(types.NewPointer(of)).Methods() {
		if method.Obj().Exported() {
			lines = append(lines, fmt.Sprintf("%s.%s %s", name, method.Obj().Name(), describe(method.Type())))
		}
	}
	return lines
}

// parameterName matches the name in "(ctx context.Context" or ", id string", on which callers do not depend.
var parameterName = regexp.MustCompile(`(\(|, )\w+ `)

func describe(of types.Type) string {
	return parameterName.ReplaceAllString(types.TypeString(of, (*types.Package).Name), "$1")
}
