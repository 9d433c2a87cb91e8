//go:build e2e && linux

package bench

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
	"klatch/test/cacheclient"
)

var writtenValues = flag.Int("values", 100_000, "`number` of written values in CacheStalls")

// BenchmarkCacheWrites sets values of 1 KB in an application cache, or invalidates their keys, beside SET and DEL on a
// Redis that persists nothing. A load names the call and the number of clients, which are spread over the nodes. A
// single client moves to the next node with each call.
func BenchmarkCacheWrites(b *testing.B) {
	const keys, size, maxClients = 10_000, 1000, 32
	var contenders []contender
	add := func(name string, pids []int, write func(call string, client, key int) error) {
		contenders = append(contenders, contender{name, pids, func(b *testing.B, load string) sample {
			var call string
			var clients int
			_, err := fmt.Sscan(strings.Replace(load, "-", " ", 1), &call, &clients)
			check(b, err)
			return generate(b, loadgen.Workload{Clients: clients, Duration: turnTime}, func(client, n int) error {
				if clients == 1 {
					client = n % *nodes % maxClients
				}
				return write(call, client, rand.N(keys))
			})
		}})
	}
	// The size varies, because a set of an equal value only extends its life.
	randomSize := func() int { return size - 50 + rand.N(100) }

	for _, build := range builds(b) {
		store := defaultStore(b, *nodes)
		if *nodes > 3 { // on two busy cores, many nodes that start at once do not form the embedded store in time
			store = testcluster.StartCouchbase(b).URL
		}
		cluster := startCluster(b, *nodes, store, func(n *testcluster.Node) []string {
			n.Program = build.path
			n.Env = testcluster.CouchbaseEnv()
			return nil
		})
		clients := cacheclient.NewGroup(b, cluster, maxClients)
		add(build.name, pids(cluster), func(call string, client, key int) error {
			value := cacheclient.Values{First: key, Count: 1, Size: randomSize()}
			if call == "set" {
				return clients[client].Set(value)
			}
			return clients[client].Invalidate(value)
		})
	}
	server := testcluster.StartRedis(b)
	var conns []redis.Conn
	for range maxClients {
		conn := endpoint{address: server.Address}.dial(b)
		defer conn.Close()
		conns = append(conns, conn)
	}
	add("Redis", []int{server.PID()}, func(call string, client, key int) (err error) {
		if call == "set" {
			_, err = conns[client].Do("SET", key, make([]byte, randomSize()), "EX", 3600)
		} else {
			_, err = conns[client].Do("DEL", key)
		}
		return err
	})
	compare(b, contenders, "set-1", "set-32", "invalidate-1", "invalidate-32")
}

// BenchmarkCacheStalls prints the slowest write while one node leaves, fails or returns, for each of its roles in the
// cache. The time includes a client's retries. It fails if a written value is lost.
func BenchmarkCacheStalls(b *testing.B) {
	b.Run("couchbase", func(b *testing.B) { benchmarkStalls(b, testcluster.StartCouchbase(b).URL) })
	b.Run("embedded", func(b *testing.B) { benchmarkStalls(b, embedded) })
}

// absences are the ways in which a node goes, and comes back.
var absences = []struct {
	name          string
	leave, rejoin func(*testcluster.Node)
}{
	{"stop", func(n *testcluster.Node) { n.Stop() }, (*testcluster.Node).Restart},
	{"drain", func(n *testcluster.Node) { n.Run("drain", "--wait", "--admin", n.Admin) }, (*testcluster.Node).Restart},
	{"crash", func(n *testcluster.Node) { n.Kill() }, (*testcluster.Node).Restart},
	{"hang", func(n *testcluster.Node) { n.Pause() }, func(n *testcluster.Node) { n.Resume() }},
}

func benchmarkStalls(b *testing.B, store string) {
	cluster := startCluster(b, max(*nodes, 3), store, func(n *testcluster.Node) []string {
		n.Env = testcluster.CouchbaseEnv()
		return []string{"--memory", "2GiB"}
	})
	values := cacheclient.Values{Count: *writtenValues, Size: 100}
	cacheclient.Store(b, cluster, values, (*cacheclient.Client).Set)
	cacheclient.WaitForBackup(b, cluster)

	var writers cacheclient.Writers
	// slowest runs a step, and writes until the nodes that remain have settled.
	slowest := func(remaining testcluster.Cluster, step func()) float64 {
		return writers.While(b, remaining, func() {
			step()
			remaining.WaitHealthy()
			cacheclient.WaitForBackup(b, remaining)
			time.Sleep(turnTime)
		}).Seconds()
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer table.Flush()
	fmt.Fprintln(table, "\t\t\tslowest write, s: the node goes\tit returns")
	fmt.Fprintf(table, "\tno fault\t\t%.2f\t\n", slowest(cluster, func() {}))
	for b.Loop() {
		for _, absence := range absences {
			for _, role := range []string{"leader", "backup", "member"} {
				n := cacheclient.WithRole(b, cluster, role)
				goes := slowest(cacheclient.Without(cluster, n), func() { absence.leave(n) })
				returns := slowest(cluster, func() { absence.rejoin(n) })
				fmt.Fprintf(table, "\t%s\t%s\t%.2f\t%.2f\n", absence.name, role, goes, returns)
				if store == embedded {
					cluster.WaitThreeVoters()
				}
			}
			cacheclient.WantHeld(b, cluster, "after each "+absence.name, append(writers.Written(), values)...)
		}
	}
	for _, n := range cluster {
		n.Kill() // an orderly stop fails if there are more values than the last node may save
	}
	b.ReportMetric(0, "ns/op")
}

// BenchmarkCacheCapacity sends more values than fit to three nodes, and counts those that remain. It fails if a node
// exceeds -node-memory, or if the nodes hold fewer values than those of -before.
func BenchmarkCacheCapacity(b *testing.B) {
	for _, size := range []int{100, 1000, 10_000, 100_000} {
		b.Run(fmt.Sprint("loaded-", size), func(b *testing.B) { compareCapacity(b, size, (*cacheclient.Client).Fill) })
		b.Run(fmt.Sprint("written-", size), func(b *testing.B) { compareCapacity(b, size, (*cacheclient.Client).Set) })
	}
}

func compareCapacity(b *testing.B, size int, send func(*cacheclient.Client, cacheclient.Values) error) {
	const minOverhead = 250 // bytes per value
	memory := *nodeMiB << 20
	values := cacheclient.Values{Count: memory * 5 / 8 / (size + minOverhead), Size: size}
	heldBefore := 0
	for _, build := range builds(b) {
		b.Run(build.name, func(b *testing.B) {
			cluster := build.start(b, 3, embedded, "--memory", fmt.Sprint(memory))
			for b.Loop() {
				cacheclient.Store(b, cluster, values, send)
			}
			held, peak := cacheclient.Held(b, cluster, values), 0
			for _, n := range cluster {
				peak = max(peak, n.PeakMemory())
				n.Kill() // an orderly stop would try to save a full cache
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(values.Count), "sent")
			b.ReportMetric(float64(held), "held")
			b.ReportMetric(float64(peak>>20), "MiB-resident")
			if build.path == *before {
				heldBefore = held
			} else if held < heldBefore || peak > memory {
				b.Errorf("got %d values and %d MiB resident, want at least %d and at most %d",
					held, peak>>20, heldBefore, memory>>20)
			}
		})
	}
}
