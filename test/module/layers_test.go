package module

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// layers lists the directories of the main module from the top down. Each entry includes its subdirectories, except
// for ".", the root package. A package may import packages in its own row and in lower rows. Test files may import any
// row.
var layers = [][]string{
	{"internal/testkit", storetest}, // at the top, so only tests can import them
	{"cmd"},
	{"demo", "bench"},
	{"module"},
	{"internal/cli"},
	{"server", "klatchtest"},
	{"internal/module", "internal/api", "internal/admin", "internal/access"},
	{"."},
	{"internal/node", "internal/config"},
	{"internal/http"},
	{"session"},
	{
		"internal/sessionhttp", "internal/sessiondb", "internal/document", "internal/cache", "internal/purge",
		"internal/appcache", "internal/tenant", "internal/events", "internal/membership",
	},
	{"internal/record"},
	{"internal/storage"},
	{"cluster", "store"},
	{"proto"},
	{
		"internal/setting", "internal/telemetry", "internal/secret", "internal/concurrency", "internal/platform",
		"internal/listener", "internal/budget", "internal/clock", "internal/loadgen",
	},
}

// sessionLayers is like layers for the packages in internal/sessiondb, which is ".". Each uses that core or is used by
// it, so here a package may import only lower rows.
var sessionLayers = [][]string{
	{"modeltest"},
	{"remember", "turns"},
	{"replay"},
	{"browse", "logoutall"},
	{"."},
	{"locks", "users", "listeners", "inflight", "reports"},
	{"table"},
	{"table/writequeue", "journal", "reminder"},
	{"rules"},
	{"actions"},
	{"races"},
}

// storetest is the only package in another layer than its parent. It is public, for the authors of drivers.
const storetest = "store/storetest"

// owners lists, for some libraries, the only directories that may import them.
var owners = map[string][]string{
	"github.com/hashicorp/memberlist": {"cluster", "internal/testkit/netsim"},
	"github.com/couchbase":            {"store/couchbase", "cmd/klatch"}, // cmd sets the global logger
	"github.com/gorilla/websocket":    {"internal/http/socket", "internal/testkit/sockettest"},
	"github.com/jackc/pgx":            {"store/postgres", "internal/testkit/pgtest"},
	"github.com/klauspost/compress":   {"proto"},
	"github.com/ncruces/go-sqlite3":   {"store/sqlite"},
	"github.com/yuin/gopher-lua":      {"module/redis/internal/resp"},
	"go.etcd.io":                      {"store/etcd", "store/embedded", "store/internal/remote"},

	// Records, RPC bodies and cached values.
	"github.com/vmihailenco/msgpack": {"proto", "cluster", "internal/cache", "internal/appcache"},
}

// edge is an import. Packages of the main module are named by their directory, and others by their import path.
type edge struct{ from, to string }

// under reports whether pkg is dir or a package below it.
func under(pkg, dir string) bool { return strings.HasPrefix(pkg+"/", dir+"/") }

func TestImportsFollowTheLayers(t *testing.T) {
	for e, file := range imports(t, isProduct) {
		if rule := brokenRule(e); rule != "" {
			t.Errorf("%s imports %s: %s", file, e.to, rule)
		}
	}
}

func TestEachFolderIsOneLayer(t *testing.T) {
	folders := slices.Concat(layers...)
	for _, folder := range folders {
		if parent := closest(path.Dir(folder), folders); parent != "" && parent != "." && folder != storetest {
			t.Errorf("%s has its own entry in the layers, but is below %s; move the package", folder, parent)
		}
	}
}

// The compiler rules out cycles between packages, but not between folders: a/x may import b while b/y imports a.
func TestFoldersFormNoCycle(t *testing.T) {
	folders := slices.Concat(layers...)
	imported := map[string][]string{}
	for e := range imports(t, isProduct) {
		if from, to := closest(e.from, folders), closest(e.to, folders); to != "" && to != from {
			imported[from] = append(imported[from], to)
		}
	}
	acyclic := map[string]bool{}
	var visit func(importers []string, folder string)
	visit = func(importers []string, folder string) {
		if i := slices.Index(importers, folder); i >= 0 {
			t.Fatalf("these folders import each other: %s → %s", strings.Join(importers[i:], " → "), folder)
		}
		for _, next := range imported[folder] {
			if !acyclic[next] {
				visit(append(importers, folder), next)
			}
		}
		acyclic[folder] = true
	}
	for _, folder := range folders {
		visit(nil, folder)
	}
}

func TestBrokenRuleRecognizesViolations(t *testing.T) {
	for e, want := range map[edge]bool{
		{"session", "store/memory"}:                              false,
		{"store/memory", "session"}:                              true,
		{"cmd/klatch", "store/storetest"}:                        true,
		{"internal/sessiondb", "internal/sessiondb/locks"}:       false,
		{"internal/sessiondb/locks", "internal/sessiondb"}:       true,
		{"internal/sessiondb/users", "internal/sessiondb/locks"}: true,
		{".", "internal/api"}:                                    true,
		{"internal/unlisted", "proto"}:                           true,
		{"cluster", "github.com/hashicorp/memberlist"}:           false,
		{"session", "github.com/vmihailenco/msgpack/v5"}:         true,
	} {
		if rule := brokenRule(e); (rule != "") != want {
			t.Errorf("brokenRule(%v) = %q, want a violation = %t", e, rule, want)
		}
	}
}

// brokenRule describes the rule that an import breaks, or returns "".
func brokenRule(e edge) string {
	library := closest(e.to, slices.Collect(maps.Keys(owners)))
	switch {
	case row(e.from) < 0:
		return e.from + " is in no layer; add it to the table"
	case row(e.to) >= 0 && row(e.to) < row(e.from):
		return "a package may not import a higher layer"
	case under(e.from, sessiondb) && under(e.to, sessiondb) && sessionRow(e.to) <= sessionRow(e.from):
		return "in " + sessiondb + ", a package may import only lower rows of sessionLayers"
	case under(e.from, sessiondb) && sessionRow(e.from) < 0:
		return e.from + " is not in sessionLayers; add it"
	case library != "" && closest(e.from, owners[library]) == "":
		return "it is reserved for " + strings.Join(owners[library], ", ")
	}
	return ""
}

// row returns the index of a package in layers, or -1.
func row(pkg string) int {
	dir := closest(pkg, slices.Concat(layers...))
	return slices.IndexFunc(layers, func(dirs []string) bool { return slices.Contains(dirs, dir) })
}

const sessiondb = "internal/sessiondb"

// sessionRow returns the index of a package in sessionLayers, or -1.
func sessionRow(pkg string) int {
	return slices.IndexFunc(sessionLayers, func(dirs []string) bool {
		return slices.ContainsFunc(dirs, func(dir string) bool { return path.Join(sessiondb, dir) == pkg })
	})
}

// closest returns the longest of dirs that is pkg or a parent of it, or "".
func closest(pkg string, dirs []string) (found string) {
	for _, dir := range dirs {
		if under(pkg, dir) && len(dir) > len(found) {
			found = dir
		}
	}
	return found
}

// imports returns the imports of the main module's files that match include, regardless of build tags. Each maps to one
// file that contains it.
func imports(t *testing.T, include func(file string) bool) map[edge]string {
	t.Helper()
	module := matches(t, "go.mod", `^module (\S+)`)[0]
	edges := map[edge]string{}
	for name, file := range parseFiles(t, include, parser.ImportsOnly) {
		for _, spec := range file.Imports {
			to := strings.TrimPrefix(strings.Trim(spec.Path.Value, `"`), module+"/")
			if to == module {
				to = "."
			}
			edges[edge{path.Dir(name), to}] = name
		}
	}
	return edges
}

func isProduct(file string) bool { return !strings.HasSuffix(file, "_test.go") }

// parseFiles parses the main module's Go files that match include, and returns them by name.
func parseFiles(t *testing.T, include func(file string) bool, mode parser.Mode) map[string]*ast.File {
	t.Helper()
	files := map[string]*ast.File{}
	skipped := append(nestedModules(t), ".git", "bin")
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (slices.Contains(skipped, name) || entry.Name() == "node_modules"):
			return fs.SkipDir
		case strings.HasSuffix(name, ".go") && include(name):
			files[name], err = parser.ParseFile(token.NewFileSet(), path.Join(root, name), nil, mode)
		}
		return err
	})
	if err != nil || len(files) == 0 {
		t.Fatalf("found %d files, %v, want some", len(files), err)
	}
	return files
}
