package module

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// root is the directory of the main module.
const root = "../.."

// listDeps runs go list -deps in the main module, and returns the lines of its output.
func listDeps(t *testing.T, args ...string) []string {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-C", root, "-deps"}, args...)...)
	list.Stderr = t.Output()
	output, err := list.Output()
	if err != nil {
		t.Fatalf("%v: %v", list, err)
	}
	return strings.FieldsFunc(string(output), func(r rune) bool { return r == '\n' })
}

// dependencies returns the transitive dependencies of the given packages. Those in the main module are named by their
// directory.
func dependencies(t *testing.T, dirs ...string) []string {
	t.Helper()
	module := matches(t, "go.mod", `^module (\S+)`)[0]
	deps := listDeps(t, dirs...)
	for i, pkg := range deps {
		deps[i] = strings.TrimPrefix(pkg, module+"/")
	}
	return deps
}

// links reports whether deps contains dir or a package below it.
func links(deps []string, dir string) bool {
	return slices.ContainsFunc(deps, func(pkg string) bool { return under(pkg, dir) })
}

// Importing the library must not link any driver or server that the program does not import itself.
func TestLibraryLinksNoDriverOrServer(t *testing.T) {
	library := dependencies(t, ".")
	for importer, unwanted := range map[string][]string{
		"./store/embedded":  {"go.etcd.io"},
		"./store/etcd":      {"google.golang.org/grpc"},
		"./store/postgres":  {"github.com/jackc/pgx"},
		"./store/couchbase": {"github.com/couchbase"},
		"./cmd/klatch": {
			"module", "server", "internal/api", "github.com/spf13/cobra", "github.com/yuin/gopher-lua",
			"internal/platform/terminal", "golang.org/x/term",
			"github.com/prometheus/client_golang",
		},
	} {
		deps := dependencies(t, importer)
		for _, dir := range unwanted {
			if links(library, dir) {
				t.Errorf("the root package links %s, want only %s to", dir, importer)
			}
			if !links(deps, dir) {
				t.Errorf("%s does not link %s; want this test to use its current name", importer, dir)
			}
		}
	}
}

func TestClusterClientLinksNoEtcdServer(t *testing.T) {
	deps := dependencies(t, ".", "./store/embedded/client")
	for _, server := range []string{"go.etcd.io/etcd/server", "go.etcd.io/raft", "go.etcd.io/bbolt"} {
		if links(deps, server) {
			t.Errorf("store/embedded/client links %s, want only store/embedded to", server)
		}
	}
}

func TestLibraryLeavesProcessStateAlone(t *testing.T) {
	global := regexp.MustCompile(`\b(os\.(Setenv|Unsetenv|Chdir)|signal\.(Notify|Ignore)\w*|\w+\.Setrlimit|` +
		`debug\.Set(GCPercent|MemoryLimit)|http\.Handle(Func)?|(gocb|grpclog|otel|slog|log)\.Set\w+|` +
		`zap\.(ReplaceGlobals|RedirectStdLog))\(`)
	const files = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}{{end}}`
	for _, file := range listDeps(t, "-f", files, ".", "./server", "./session/...", "./store/couchbase",
		"./store/embedded", "./store/embedded/client", "./store/postgres", "./module/...") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			code, _, _ := strings.Cut(line, "//")
			if call := global.FindString(code); call != "" {
				t.Errorf("%s calls %s…), want no change of process-wide state outside of cmd", file, call)
			}
		}
	}
}
