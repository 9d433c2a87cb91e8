//go:build e2e

package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

func TestBenchSituationsSucceedAndCleanUp(t *testing.T) {
	t.Parallel()
	temp := t.TempDir()
	args := []string{
		"bench", "sessions", "--situations", "--couchbase", startCouchbase(t).url, "-t", "2", "-i", "1", "-ci", "5",
		"-ts", "0", "-o", "json",
	}
	tool := exec.Command(binary, args...)
	tool.Env = append(os.Environ(), "TMPDIR="+temp, "KLATCH_STORE_USER=Administrator", "KLATCH_STORE_PASSWORD=password")
	out, err := tool.Output()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var table struct {
		Situations []struct {
			Situation string
			Errors    int
		}
	}
	if err := json.Unmarshal(out, &table); err != nil || len(table.Situations) != 20 {
		t.Fatalf("%v: %s", err, out)
	}
	for _, s := range table.Situations {
		if s.Errors != 0 {
			t.Errorf("got %+v, want no errors", s)
		}
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
		t.Errorf("the tool left files: %v, %v", left, err)
	}
}

func TestBenchInterruptStopsItsNodes(t *testing.T) {
	t.Parallel()
	temp := t.TempDir()
	tool := exec.Command(binary, "bench", "sessions", "--situations")
	tool.Env = append(os.Environ(), "TMPDIR="+temp)
	said, err := tool.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := tool.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := said.Read(make([]byte, 1)); err != nil { // the first output means that the nodes are up
		t.Fatal(err)
	}
	nodes, err := exec.Command("pgrep", "-P", strconv.Itoa(tool.Process.Pid)).Output()
	if err != nil {
		t.Fatalf("the tool has started no node: %v", err)
	}
	if err := tool.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	_ = tool.Wait() // the exit code is checked below
	if tool.ProcessState.ExitCode() != 1 {
		t.Errorf("the tool ended with %s", tool.ProcessState)
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
		t.Errorf("the tool left files: %v, %v", left, err)
	}
	for pid := range strings.FieldsSeq(string(nodes)) {
		if _, err := os.Stat("/proc/" + pid); err == nil {
			t.Errorf("the node process %s is still running", pid)
		}
	}
}
