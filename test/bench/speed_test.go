//go:build e2e && linux

package bench

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// BenchmarkSpeed measures cache hits against nginx, and session reads and saves through the HTTP API. In a cluster, the
// first node takes the load, and the CPU time is that of all nodes.
func BenchmarkSpeed(b *testing.B) {
	b.Run("hits", benchmarkHits)
	b.Run("sessions", benchmarkAPI)
}

// nginxConfig makes one process both an origin and a cache for it, without and with sendfile.
const nginxConfig = `daemon off; master_process off; pid nginx.pid; events {}
http {
  access_log off; keepalive_requests 10000000;
  client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
  proxy_cache_path cache levels=2 keys_zone=objects:1m;
  server { listen %[1]s; root .; expires 1d; }
  server { listen %[2]s; location / { proxy_pass http://%[1]s; proxy_cache objects; } }
  server { listen %[3]s; sendfile on; location / { proxy_pass http://%[1]s; proxy_cache objects; } }
}`

// benchmarkHits requests one cached object, with the servers on CPU 0 and wrk on CPU 1.
func benchmarkHits(b *testing.B) {
	dir := b.TempDir()
	var objects []string
	for _, kib := range []int{1, 16, 64} {
		name := fmt.Sprint(kib, "k")
		body := make([]byte, kib<<10)
		rand.Read(body)
		check(b, os.WriteFile(filepath.Join(dir, name), body, 0o600))
		objects = append(objects, name)
	}
	origin, cache, sendfile := testkit.ReserveAddress(b), testkit.ReserveAddress(b), testkit.ReserveAddress(b)
	config := fmt.Appendf(nil, nginxConfig, origin, cache, sendfile)
	check(b, os.WriteFile(filepath.Join(dir, "nginx.conf"), config, 0o600))
	nginx := testcluster.Start(b,
		exec.Command("taskset", "-c", "0", "nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr"))
	nginx.WaitListening(cache)

	hits := func(b *testing.B, address, object string) sample {
		return runWrk(b, "taskset -c 1 wrk", "-c32", "http://"+address+"/"+object)
	}
	contenders := []contender{{"nginx", []int{nginx.PID()}, func(b *testing.B, object string) sample {
		return hits(b, cache, object)
	}}, {"nginx, sendfile", []int{nginx.PID()}, func(b *testing.B, object string) sample {
		return hits(b, sendfile, object)
	}}}
	for _, build := range builds(b) {
		cluster := startCluster(b, *nodes, defaultStore(b, *nodes), func(n *testcluster.Node) []string {
			n.Program = build.path
			n.Wrapper = []string{"taskset", "-c", "0"}
			return []string{"--origin", "http://" + origin}
		})
		contenders = append(contenders, contender{build.name, pids(cluster), func(b *testing.B, object string) sample {
			return hits(b, cluster[0].Proxy, object)
		}})
	}
	compare(b, contenders, objects...)
}

// runWrk runs wrk for one turn. command is "wrk", possibly after a wrapper.
func runWrk(b *testing.B, command string, args ...string) (got sample) {
	words := append(strings.Fields(command), "-t1", "-d", turnTime.String(), "-s", "testdata/wrk.lua")
	output := testcluster.Output(b, exec.Command(words[0], append(words[1:], args...)...))
	_, result, _ := strings.Cut(output, "result:")
	var failures int
	_, err := fmt.Sscan(result, &got.requests, &got.perSecond, &got.p99, &failures)
	if err != nil || failures > 0 || got.requests == 0 {
		b.Fatalf("wrk printed %s, want requests without errors", output)
	}
	return got
}
