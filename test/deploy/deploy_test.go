//go:build e2e

// Package deploy tests the Dockerfile, the Compose files, the Helm chart and the packages. TestStack needs a Docker
// engine, and is run by make compose-test. The other tests are run by make deploy-check.
package deploy

import (
	"bytes"
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

const (
	repository   = "../.."
	klatchBinary = repository + "/bin/klatch"
)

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

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
