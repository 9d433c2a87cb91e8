//go:build e2e

// Package redis compares klatch with a real Redis server. Both run as processes.
package redis

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/cmdline"
)

// maxStart is the server startup timeout. It is generous because test machines may be slow.
const maxStart = 30 * time.Second

// startRedis starts a Redis server and returns its address.
func startRedis(t *testing.T, options ...string) string {
	address := testkit.ReserveAddress(t)
	_, port, _ := net.SplitHostPort(address)
	startServer(t, address,
		append([]string{"redis-server", "--port", port, "--bind", "127.0.0.1", "--save", "", "--dir", t.TempDir()},
			options...)...)
	return address
}

// startKlatch starts a node and returns its Redis address.
func startKlatch(t *testing.T, options ...string) string {
	address := testkit.ReserveAddress(t)
	startServer(t, address,
		cmdline.Override(append([]string{klatch(t), "serve", "--http", "127.0.0.1:0", "--admin", "127.0.0.1:0",
			"--gossip", "127.0.0.1:0",
			"--store", "memory:", "--redis", address}, options...))...)
	return address
}

// klatch returns the path of the binary built by make build.
func klatch(t *testing.T) string {
	path, err := filepath.Abs("../../../bin/klatch")
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// startServer runs a program until the test ends, and waits for it to listen on address.
func startServer(t *testing.T, address string, command ...string) *os.Process {
	t.Helper()
	process, log := exec.Command(command[0], command[1:]...), &bytes.Buffer{}
	process.Dir, process.Stdout, process.Stderr = t.TempDir(), log, log
	if err := process.Start(); err != nil {
		t.Fatalf("%v (run make build tools)", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- process.Wait() }()
	t.Cleanup(func() {
		_ = process.Process.Kill()
		<-ended
	})
	for end := time.Now().Add(maxStart); ; time.Sleep(20 * time.Millisecond) {
		if c, err := net.Dial("tcp", address); err == nil {
			c.Close()
			return process.Process
		}
		select {
		case err := <-ended:
			ended <- err
			t.Fatalf("%s has ended: %v\n%s", command[0], err, log)
		default:
		}
		if time.Now().After(end) {
			t.Fatalf("%s does not listen", command[0])
		}
	}
}
