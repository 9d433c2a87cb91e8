//go:build e2e

package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"klatch/internal/testkit/testcluster"
)

func TestBenchSituationsSucceedAndCleanUp(t *testing.T) {
	t.Parallel()
	temp := t.TempDir()
	args := []string{
		"bench", "sessions", "--situations", "--couchbase", testcluster.StartCouchbase(t).URL,
		"-t", "2", "-i", "1", "-ci", "5", "-ts", "0", "-o", "json",
	}
	code, out, stderr := klatch(t, "", append(testcluster.CouchbaseEnv(), "TMPDIR="+temp), args...)
	if code != 0 {
		t.Fatalf("exit code %d: %s%s", code, out, stderr)
	}
	var table struct {
		Situations []struct {
			Situation string
			Errors    int
		}
	}
	if err := json.Unmarshal([]byte(out), &table); err != nil || len(table.Situations) != 20 {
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
	tool := exec.Command(binary(t), "bench", "sessions", "--situations")
	tool.Env = append(os.Environ(), "TMPDIR="+temp)
	process := testcluster.Start(t, tool)
	process.WaitLog(`.`) // the first output means that the nodes are up
	nodes, err := exec.Command("pgrep", "-P", strconv.Itoa(process.PID())).Output()
	if err != nil {
		t.Fatalf("the tool has started no node: %v", err)
	}
	process.Signal(os.Interrupt)
	_ = process.Wait() // the exit code is checked below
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
