package compat

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/version"
	"go.yaml.in/yaml/v3"
	"golang.org/x/tools/go/packages"
)

// stablePackages are the directories of the main module whose Go API is stable.
var stablePackages = []string{".", "session", "session/gorilla", "session/scs", "server", "klatchtest"}

// withdrawn matches the names whose removal has an upgrade step in the changelog: the RPCs by which nodes before 0.5.0
// served the application caches, and their hints on who waits for a turn. TestUpgradeCaches and TestUpgrade run such
// nodes beside current ones.
var withdrawn = regexp.MustCompile(`^rpc (appcache\.|handover\.|purge\.catch-up|` +
	`purge\.\S+ \w+\.(Covers|Previous)\[|turn\.\S+ request\.(Lost|OftenChanges|RarelyChanges|Uses) )`)

// TestNamesOfReleasesRemain checks that nothing on which users or peers depend by name is removed, renamed or given
// another type. Like the files in Go's own api directory, names.txt has one line for each.
func TestNamesOfReleasesRemain(t *testing.T) {
	current := names{}
	current.add("etcd %s", version.Cluster(version.Version)) // an older one cannot open the embedded store
	current.addSettings(t)
	current.addRoutes(t)
	current.addSource(t)
	checked := 0
	forEachRelease(t, func(t *testing.T, dir string) {
		lines := slices.Sorted(maps.Keys(current))
		check(t, os.WriteFile(filepath.Join(dir, "names.txt"), []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	}, func(t *testing.T, dir string) {
		if _, err := os.Stat(filepath.Join(dir, "names.txt")); errors.Is(err, fs.ErrNotExist) {
			return // only this release's data must still open
		}
		for line := range strings.Lines(read(t, dir, "names.txt")) {
			checked++
			if name := withoutParameterNames(strings.TrimSpace(line)); !current[name] && !withdrawn.MatchString(name) {
				t.Errorf("%s is gone, want it kept: see docs/operations/upgrade.md", name)
			}
		}
	})
	if checked == 0 {
		t.Error("found no names.txt, want that of the latest release")
	}
}

// names is a set of lines of names.txt.
type names map[string]bool

func (n names) add(format string, args ...any) {
	n[withoutParameterNames(fmt.Sprintf(format, args...))] = true
}

// withoutParameterNames removes the names of parameters and results from a function's line. No caller depends on them.
func withoutParameterNames(line string) string {
	name, signature, _ := strings.Cut(line, " func(")
	parsed, err := parser.ParseExpr("func(" + signature)
	function, ok := parsed.(*ast.FuncType)
	if err != nil || !ok {
		return line
	}
	for _, field := range slices.Concat(function.Params.List, cmp.Or(function.Results, new(ast.FieldList)).List) {
		field.Names = nil // types.TypeString gives each parameter a field of its own
	}
	return name + " " + types.ExprString(function)
}

// addSettings reads the reference, which another test compares with the code.
func (n names) addSettings(t *testing.T) {
	row := regexp.MustCompile("(?m)^\\| `(.+?)`[^|]*\\| `?(.*?)`? \\|")
	for _, match := range row.FindAllStringSubmatch(read(t, root, "docs/reference/settings.md"), -1) {
		n.add("setting %s=%s", match[1], match[2])
	}
}

// addRoutes reads the OpenAPI file, which another test compares with the code.
func (n names) addRoutes(t *testing.T) {
	var api struct{ Paths map[string]map[string]any }
	check(t, yaml.Unmarshal([]byte(read(t, root, "docs/openapi.yaml")), &api))
	for path, item := range api.Paths {
		for _, method := range []string{"get", "put", "post", "patch", "delete"} {
			if item[method] != nil {
				n.add("route %s %s", strings.ToUpper(method), path)
			}
		}
	}
}

// addSource adds the Go API, the metrics, and the messages that are encoded by the names of their fields.
func (n names) addSource(t *testing.T) {
	checkout, err := filepath.Abs(root)
	check(t, err)
	loaded, err := packages.Load(&packages.Config{Mode: packages.LoadSyntax, Dir: checkout}, "./...")
	check(t, err)
	for _, p := range loaded {
		dir, err := filepath.Rel(checkout, p.Dir)
		check(t, err)
		switch {
		case len(p.Errors) > 0:
			t.Fatal(p.Errors)
		case slices.Contains(stablePackages, dir):
			n.addAPI(p.Types)
		case dir == "store/internal/remote":
			n.addShape("peer state", p.Types.Scope().Lookup("State").Type())
		}
		for _, file := range p.Syntax {
			for node := range ast.Preorder(file) {
				switch literal := node.(type) {
				case *ast.CompositeLit:
					n.addRPC(literal, p.TypesInfo.TypeOf(literal))
				case *ast.BasicLit:
					if match := metricName.FindStringSubmatch(literal.Value); match != nil {
						n.add("metric %s", match[1])
					}
				}
			}
		}
	}
}

var metricName = regexp.MustCompile(`^"(klatch_[a-z_]*[a-z])"$`)

// addAPI adds a package's exported declarations, fields and methods.
func (n names) addAPI(p *types.Package) {
	add := func(owner string, o types.Object) {
		if o.Exported() {
			n.add("go %s.%s %s", owner, o.Name(), types.TypeString(o.Type(), (*types.Package).Name))
		}
	}
	for _, name := range p.Scope().Names() {
		o := p.Scope().Lookup(name)
		add(p.Name(), o)
		if _, isType := o.(*types.TypeName); !isType || !o.Exported() {
			continue
		}
		owner := p.Name() + "." + name
		for _, receiver := range []types.Type{o.Type(), types.NewPointer(o.Type())} {
			for method := range types.NewMethodSet(receiver).Methods() {
				add(owner, method.Obj())
			}
		}
		if s, ok := o.Type().Underlying().(*types.Struct); ok {
			for field := range s.Fields() {
				add(owner, field)
			}
		}
	}
}

// addRPC adds the request and the reply, if the literal is a cluster.Method. Its first element must be the name.
func (n names) addRPC(literal *ast.CompositeLit, of types.Type) {
	method, ok := of.(*types.Named)
	if !ok || method.Obj().Name() != "Method" || method.Obj().Pkg().Name() != "cluster" {
		return
	}
	name := strings.Trim(types.ExprString(literal.Elts[0].(*ast.KeyValueExpr).Value), `"`)
	n.add("rpc %s", name)
	n.addShape("rpc "+name+" request", method.TypeArgs().At(0))
	n.addShape("rpc "+name+" reply", method.TypeArgs().At(1))
}

// addShape adds the encoded name and the type of each value in a message. To rename a field in Go, give it a tag with
// its old name.
func (n names) addShape(path string, of types.Type) {
	if of.String() == "time.Time" {
		n.add("%s time", path)
		return
	}
	switch of := of.Underlying().(type) {
	case *types.Struct:
		for i := range of.NumFields() {
			field, tag := of.Field(i), reflect.StructTag(of.Tag(i))
			name, _, _ := strings.Cut(cmp.Or(tag.Get("msgpack"), tag.Get("json")), ",")
			if field.Embedded() && name == "" {
				n.addShape(path, field.Type())
			} else if field.Exported() && name != "-" {
				n.addShape(path+"."+cmp.Or(name, field.Name()), field.Type())
			}
		}
	case *types.Pointer:
		n.addShape(path, of.Elem())
	case *types.Slice:
		n.addShape(path+"[]", of.Elem())
	case *types.Map:
		n.addShape(fmt.Sprintf("%s[%s]", path, of.Key().Underlying()), of.Elem())
	default:
		n.add("%s %s", path, of)
	}
}
