//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"klatch/internal/testkit"
)

// startForRedis starts three nodes whose Redis ports are behind a round-robin HAProxy.
func startForRedis(t *testing.T) (cluster nodes, address string) {
	t.Helper()
	cluster, address = newNodes(t, 3), testkit.ReserveAddress(t)
	store := newStore(t)
	config := fmt.Sprintf(`defaults
	mode tcp
	timeout connect 1s
	timeout client 1h
	timeout server 1h
	option redispatch 1
listen redis
	bind %s
	balance roundrobin
	default-server check inter 200ms fall 1 on-marked-down shutdown-sessions
`, address)
	for _, n := range cluster {
		redis := testkit.ReserveAddress(t)
		n.start(cluster[0].gossip, store, "--redis", redis, "--redis-sessions", "sess:*=json")
		config += fmt.Sprintf("\tserver %s %s\n", n.name, redis)
	}
	t.Cleanup(cluster.stop)
	cluster.waitWhole()
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	startProgram(t, address, nil, "haproxy", "-db", "-f", file)
	return cluster, address
}

// startRedisApps starts the applications in test/redis/apps and returns their URLs.
func startRedisApps(t *testing.T, redis string) (urls map[string]string) {
	t.Helper()
	_, redisPort, _ := strings.Cut(redis, ":")
	urls = map[string]string{}
	start := func(name string, command func(address, port string) []string) {
		address := testkit.ReserveAddress(t)
		_, port, _ := strings.Cut(address, ":")
		startProgram(t, address, []string{"REDIS=" + redisPort, "PHP_CLI_SERVER_WORKERS=24"}, command(address, port)...)
		urls[name] = "http://" + address
	}
	start("express", func(_, port string) []string {
		return []string{"node", "../../bin/redis-apps/express.mjs", port, redisPort}
	})
	start("php", func(address, _ string) []string {
		return []string{"php", "-S", address, "../redis/apps/session.php"}
	})
	start("python", func(_, port string) []string {
		return []string{"/usr/bin/python3", "../redis/apps/python_apps.py", port, redisPort}
	})
	start("ruby", func(_, port string) []string {
		return []string{"/usr/bin/ruby", "../redis/apps/rack.rb", port, redisPort}
	})
	start("go", func(_, port string) []string { return []string{"../../bin/redis-apps/apps", port, redisPort} })
	return urls
}

// startProgram runs a program until the test ends, and waits for it to listen on address.
func startProgram(t *testing.T, address string, env []string, command ...string) {
	t.Helper()
	process := exec.Command(command[0], command[1:]...)
	process.Env = append(os.Environ(), env...)
	process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // PHP forks a process per worker
	var log bytes.Buffer
	process.Stdout, process.Stderr = &log, &log
	if err := process.Start(); err != nil {
		t.Fatalf("%v (make tools installs it)", err)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-process.Process.Pid, syscall.SIGKILL)
		_ = process.Wait() // reports the signal as an error
		if t.Failed() {
			t.Logf("the end of the log of %s:\n%s", command[0], log.Bytes()[max(0, log.Len()-2000):])
		}
	})
	testkit.Eventually(t, maxWait, func() error {
		connection, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return connection.Close()
	})
}
