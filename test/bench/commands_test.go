//go:build e2e && linux

package bench

import (
	"encoding/csv"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
)

const (
	redisClients = 50
	redisKeys    = 100_000
	valueBytes   = 100
)

var commandLoads = map[string]struct {
	command  string
	pipeline int
	requests int // per turn of redis-benchmark, which has no time limit
}{
	"GET":           {"GET", 1, 100_000},
	"GET-pipelined": {"GET", 16, 500_000},
	"SET":           {"SET", 1, 40_000},
	"SET-pipelined": {"SET", 16, 100_000},
}

// BenchmarkRedisCommands compares GET and SET with a Redis of the same durability, on one node and on three.
func BenchmarkRedisCommands(b *testing.B) {
	for _, size := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", size), func(b *testing.B) {
			var contenders []contender
			add := func(name string, pids []int, e endpoint) {
				e.fill(b)
				turn := e.redisBenchmark
				if size > 1 {
					turn = e.benchmarkWithWait
				}
				contenders = append(contenders, contender{name, pids, turn})
			}

			primary, servers := startDurableRedis(b, size-1)
			add("Redis", servers, endpoint{address: primary, replicas: size - 1})
			for _, build := range builds(b) {
				cluster := startCluster(b, size, defaultStore(b, size), func(n *testcluster.Node) []string {
					n.Program = build.path
					return []string{"--redis", n.Redis}
				})
				add(build.name, pids(cluster), endpoint{address: cluster[0].Redis})
			}
			compare(b, contenders, "GET", "GET-pipelined", "SET", "SET-pipelined")
		})
	}
}

// endpoint is the server that all clients connect to.
type endpoint struct {
	address  string
	replicas int // that a client waits for after its writes
}

func (e endpoint) dial(b *testing.B) redis.Conn {
	conn, err := redis.Dial("tcp", e.address, redis.DialReadTimeout(testcluster.Timeout))
	check(b, err)
	return conn
}

// fill sets every key.
func (e endpoint) fill(b *testing.B) {
	const batch = 1000
	conn := e.dial(b)
	defer conn.Close()
	for first := 0; first < redisKeys; first += batch {
		check(b, e.exchange(conn, "SET", batch, func(i int) int { return first + i }))
	}
}

// exchange sends a pipeline of n commands, with the key names of redis-benchmark, and checks the replies.
func (e endpoint) exchange(conn redis.Conn, command string, n int, key func(i int) int) error {
	value := strings.Repeat("x", valueBytes)
	for i := range n {
		args := []any{fmt.Sprintf("key:%012d", key(i))}
		if command == "SET" {
			args = append(args, value)
		}
		_ = conn.Send(command, args...) // Do returns the error
	}
	if command == "SET" && e.replicas > 0 {
		_ = conn.Send("WAIT", e.replicas, 0) // blocks until they have the writes, or the read times out
	}
	replies, err := redis.Values(conn.Do(""))
	for _, reply := range replies {
		if failure, ok := reply.(redis.Error); ok {
			return failure
		}
	}
	return err
}

func (e endpoint) redisBenchmark(b *testing.B, name string) sample {
	load := commandLoads[name]
	args := fmt.Sprintf("--csv -p %s -t %s -P %d -n %d -r %d -c %d -d %d",
		testcluster.Port(e.address), load.command, load.pipeline, load.requests, redisKeys, redisClients, valueBytes)
	output := testcluster.Output(b, exec.Command("redis-benchmark", strings.Fields(args)...))
	rows, err := csv.NewReader(strings.NewReader(output)).ReadAll()
	if err != nil || len(rows) != 2 || len(rows[0]) < 7 || rows[0][6] != "p99_latency_ms" {
		b.Fatalf("unexpected output of redis-benchmark: %s", output)
	}
	got := sample{requests: float64(load.requests)}
	_, err = fmt.Sscan(rows[1][1]+" "+rows[1][6], &got.perSecond, &got.p99)
	check(b, err)
	return got
}

// benchmarkWithWait is like redisBenchmark, which cannot send WAIT after each pipeline.
func (e endpoint) benchmarkWithWait(b *testing.B, name string) sample {
	load := commandLoads[name]
	conns := make([]redis.Conn, redisClients)
	for i := range conns {
		conns[i] = e.dial(b)
		defer conns[i].Close()
	}
	got := generate(b, loadgen.Workload{Clients: redisClients, Duration: turnTime}, func(client, _ int) error {
		return e.exchange(conns[client], load.command, load.pipeline, func(int) int { return rand.N(redisKeys) })
	})
	got.requests *= float64(load.pipeline)
	got.perSecond *= float64(load.pipeline)
	return got
}
