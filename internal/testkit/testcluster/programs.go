package testcluster

import (
	"os/exec"
	"strings"
	"testing"

	"klatch/internal/testkit"
)

// Output runs a command that must succeed, and returns its standard output.
func Output(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	var stdout strings.Builder
	cmd.Stdout = &stdout
	p := start(t, cmd, Options{})
	if err := p.Wait(); err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, &stdout, p.Log())
	}
	return stdout.String()
}

// Redis is a running redis-server.
type Redis struct {
	*Process
	Address string
}

// StartRedis starts an empty Redis server, and waits until it listens. By default, it persists nothing.
func StartRedis(t testing.TB, flags ...string) Redis {
	t.Helper()
	address := testkit.ReserveAddress(t)
	cmd := exec.Command("redis-server", "--bind", "127.0.0.1", "--port", Port(address), "--save", "")
	cmd.Args = append(cmd.Args, flags...)
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Environ(), "LC_ALL=C") // scripts compare strings by the locale
	p := Start(t, cmd)
	p.WaitListening(address)
	return Redis{p, address}
}

// Port returns the port of a host:port address.
func Port(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }
