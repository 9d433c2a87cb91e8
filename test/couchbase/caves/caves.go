// Package caves runs gocaves in a subprocess for tests. See cmd/cavesserver.
package caves

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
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
	server := exec.Command(binary)
	server.Stderr = os.Stderr
	input, err := server.StdinPipe() // the server exits on EOF, even if the test process is killed
	if err != nil {
		t.Fatal(err)
	}
	output, err := server.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Start(); err != nil {
		t.Fatalf("caves: start: %v", err)
	}
	t.Cleanup(func() {
		input.Close()
		if err := server.Wait(); err != nil {
			t.Errorf("caves: stop: %v", err)
		}
	})
	url, err := bufio.NewReader(output).ReadString('\n')
	if err != nil {
		t.Fatalf("caves: the server did not print its URL: %v", err)
	}
	return strings.TrimSpace(url)
}
