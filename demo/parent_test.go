package demo

import (
	"encoding/json"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

func environment(value string) func(string) string {
	return func(name string) string {
		if name == parentEnv {
			return value
		}
		return ""
	}
}

func TestWatchParentDetectsExit(t *testing.T) {
	parentPipe, parentEnd, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	// WatchParent closes its descriptor, so pass it a duplicate.
	fd, err := dup(parentPipe)
	if err != nil {
		t.Fatal(err)
	}
	parentPipe.Close()
	gone := make(chan struct{})
	if err := WatchParent(environment(strconv.Itoa(fd)), func() { close(gone) }); err != nil {
		t.Fatal(err)
	}
	select {
	case <-gone:
		t.Fatal("onGone called while the pipe is open")
	default:
	}
	parentEnd.Close()
	select {
	case <-gone:
	case <-time.After(maxWait):
		t.Fatal("onGone not called after the pipe was closed")
	}
}

func TestWatchParentWithoutParent(t *testing.T) {
	if err := WatchParent(environment(""), func() { t.Error("called") }); err != nil {
		t.Error(err)
	}
}

func TestWatchParentRejectsNonPipe(t *testing.T) {
	file, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for _, value := range []string{"x", "-1", "60000", "70000", strconv.Itoa(int(file.Fd()))} {
		err := WatchParent(environment(value), func() { t.Error("called") })
		if err == nil || !strings.Contains(err.Error(), "unset it") {
			t.Errorf("WatchParent(%q) = %v, want a hint to unset the variable", value, err)
		}
	}
}

// A killed demo cannot stop its nodes, so they must detect its exit and shut down on their own.
func TestNodesExitWhenDemoIsKilled(t *testing.T) {
	opts := Options{Nodes: 3, BasePort: reserveBase(t), Dir: t.TempDir(), JSON: true}
	setting, err := json.Marshal(opts)
	if err != nil {
		t.Fatal(err)
	}
	middle := exec.Command(os.Args[0])
	middle.Env = append(os.Environ(), demoEnv+"="+string(setting))
	middle.Stderr = os.Stderr
	out, err := middle.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := middle.Start(); err != nil {
		t.Fatal(err)
	}
	line := firstLine(t, out)
	if !strings.Contains(line, `"n3"`) {
		t.Errorf("first line = %s, want it to list n3", line)
	}
	if err := middle.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = middle.Wait() // returns an error, because the process was killed
	expectFree(t, opts.BasePort)
}

func dup(file *os.File) (int, error) { return syscall.Dup(int(file.Fd())) }
