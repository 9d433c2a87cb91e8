//go:build linux

// Package deploy tests the Dockerfile, the Compose files and the Helm chart without a container engine. It is run by
// deploy/check.sh. It is a separate module to keep the Docker and Kubernetes libraries out of klatch's dependencies.
package deploy

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// isolatedEnv is set once the test process has its own namespaces.
const isolatedEnv = "DEPLOY_TEST_ISOLATED"

var (
	repository string // absolute path
	scratch    string // temporary directory shared by all tests
)

// TestMain re-executes the tests in new network, mount and PID namespaces, if permitted. Interfaces, mounts and
// processes are then cleaned up no matter how the test process exits.
func TestMain(m *testing.M) {
	unshare := []string{"--net", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if os.Getenv(isolatedEnv) == "" && exec.Command("unshare", append(unshare, "true")...).Run() == nil {
		args := append([]string{"unshare"}, unshare...)
		args = append(append(args, "sh", "-c", `ip link set lo up; "$@"`, "sh"), os.Args...)
		path, _ := exec.LookPath("unshare") // found a moment ago
		fmt.Println(syscall.Exec(path, args, append(os.Environ(), isolatedEnv+"=1")))
		os.Exit(1)
	}
	var err error
	if repository, err = filepath.Abs("../.."); err == nil {
		scratch, err = os.MkdirTemp("", "klatch-deploy-")
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	defer os.RemoveAll(scratch)
	m.Run()
}

// output runs a command and returns its stdout. Any error includes its stderr.
func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", strings.Join(cmd.Args, " "), err, out, &stderr)
	}
	return string(out), err
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := output(exec.Command(name, args...))
	check(t, err)
	return out
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// maxWait bounds each wait for a condition.
const maxWait = 2 * time.Minute
