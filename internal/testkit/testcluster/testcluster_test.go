package testcluster

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// errorRecorder collects errors instead of failing the test.
type errorRecorder struct {
	testing.TB
	errors []string
}

func (r *errorRecorder) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

func TestClusterReportsUnexpectedFailures(t *testing.T) {
	exits := func(n *Node) { <-n.Done() }
	restarts := func(n *Node) {
		exits(n)
		n.Restart()
		exits(n)
	}
	for name, c := range map[string]struct {
		script string // stands in for klatch
		test   func(*Node)
		want   string
	}{
		"clean exit":           {"exit 0", exits, ""},
		"crash":                {"exit 3", exits, "n1: exit status 3, want exit status 0"},
		"expected crash":       {"exit 3", func(n *Node) { _ = n.Wait() }, ""},
		"kill":                 {"exec sleep 60", func(n *Node) { n.Kill() }, ""},
		"unclean stop":         {"exec sleep 60", func(*Node) {}, "n1: signal: terminated, want exit status 0"},
		"panic":                {"echo panic: x", exits, "n1 logged:\npanic: x\n"},
		"panic before restart": {"test -e ran || echo panic: x; touch ran", restarts, "n1 logged:\npanic: x\n"},
	} {
		var recorder errorRecorder
		t.Run(name, func(t *testing.T) {
			recorder.TB = t
			t.Cleanup(func() {
				if got := strings.Join(recorder.errors, "; "); got != c.want {
					t.Errorf("errors = %q, want %q", got, c.want)
				}
			})
			n := New(&recorder, 1)[0]
			n.Program = "klatch"
			n.Wrapper = []string{"sh", "-c", c.script}
			n.Start()
			c.test(n)
		})
	}
}

func TestStartKillsDescendantsWhenTestEnds(t *testing.T) {
	if runtime.GOOS != "linux" {
		testkit.Unavailable(t, "processes get a group of their own only on Linux")
	}
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	t.Run("parent", func(t *testing.T) {
		cmd := exec.Command("sh", "-c", "sleep 120 & echo forked >&2; wait")
		cmd.Stdout = writer
		Start(t, cmd).WaitLog("forked")
	})
	writer.Close()
	if err := reader.SetReadDeadline(time.Now().Add(Timeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(reader); err != nil {
		t.Errorf("a descendant still holds the pipe open: %v", err)
	}
}
