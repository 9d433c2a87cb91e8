package klatch_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

func goList(t *testing.T, args ...string) []string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", append([]string{"list", "-deps"}, args...)...).Output()
	if err != nil {
		t.Fatalf("go list %v: %v", args, err)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' })
}

func TestLibraryLinksNoServer(t *testing.T) {
	unwanted := regexp.MustCompile(`/internal/server/|/internal/sys/terminal$|/docs$|gopher-lua|prometheus|x/term$`)
	for _, pkg := range goList(t, ".") {
		if unwanted.MatchString(pkg) {
			t.Errorf("the library depends on %s, want no server and nothing that only servers need", pkg)
		}
	}
}

func TestLibraryLeavesProcessStateAlone(t *testing.T) {
	global := regexp.MustCompile(`\b(os\.(Setenv|Unsetenv|Chdir)|signal\.(Notify|Ignore)\w*|\w+\.Setrlimit|` +
		`debug\.Set(GCPercent|MemoryLimit)|http\.Handle(Func)?|(gocb|grpclog|otel|slog|log)\.Set\w+|` +
		`zap\.(ReplaceGlobals|RedirectStdLog))\(`)
	const files = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}{{end}}`
	for _, file := range goList(t, "-f", files, ".", "./server", "./session/...", "./store/couchbase",
		"./store/embedded", "./store/cluster", "./store/postgres") {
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
