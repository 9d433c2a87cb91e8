// Package caves runs gocaves in a subprocess for tests. See cmd/cavesserver.
package caves

import (
	"os/exec"
	"path/filepath"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// Start builds gocaves, starts a two-node cluster for the duration of the test, and returns its store URL. The
// credentials are Administrator and password.
func Start(t testing.TB) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "cavesserver")
	build := exec.Command("go", "build", "-o", binary, "klatch/test/couchbase/cmd/cavesserver")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("caves: build: %v\n%s", err, out)
	}
	return testcluster.Start(t, exec.Command(binary)).WaitLog(`(.+)\n`)[1]
}
