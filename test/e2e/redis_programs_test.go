//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// startForRedis starts three nodes whose Redis ports are behind a round-robin HAProxy.
func startForRedis(t *testing.T) (cluster nodes, address string) {
	t.Helper()
	cluster, address = newNodes(t, 3), testkit.ReserveAddress(t)
	store := testcluster.SQLite(t)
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
		n.startOn(store, "--redis", n.Redis)
		config += fmt.Sprintf("\tserver %s %s\n", n.Name, n.Redis)
	}
	cluster.waitHealthy()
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
