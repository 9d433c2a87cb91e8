//go:build e2e && linux

package bench

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
)

var (
	think    = flag.Duration("think", time.Minute, "mean `time` between a visitor's requests in Network/*/think")
	duration = flag.Duration("duration", 0,
		"`length` of Network/*/crash (default 15s), Network/*/think (5 think times), LargeSessions (3m) "+
			"and CacheChurn (5m)")
)

// BenchmarkNetwork measures sessions with default settings on stores that are -delay away. Crash and think run once,
// whatever -benchtime says.
func BenchmarkNetwork(b *testing.B) {
	for _, s := range []struct {
		name  string
		start remoteStore
	}{{"postgres", startPostgres}, {"etcd", startEtcd}, {"couchbase", couchbaseStores()}} {
		b.Run(s.name, func(b *testing.B) {
			b.Run("throughput", s.start.throughput)
			b.Run("crash", oncePerBuild(s.start.crash))
			b.Run("think", oncePerBuild(s.start.think))
		})
	}
}

func oncePerBuild(measure func(*testing.B, build)) func(*testing.B) {
	return func(b *testing.B) {
		for _, build := range builds(b) {
			b.Run(build.name, func(b *testing.B) {
				for b.Loop() { // without the loop, package testing would call the function again
				}
				measure(b, build)
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

// startCrowd starts a cluster on a new store, and logs the given number of users in.
func (start remoteStore) startCrowd(b *testing.B, build build, size, users int) *crowd {
	url, env := start(b)
	c := newCrowd(b, users, startCluster(b, size, url, func(n *testcluster.Node) []string {
		n.Program = build.path
		n.Env = env
		return nil
	}))
	for range 10 {
		began := time.Now()
		check(b, c.readUncached(0, 0, 0))
		if took := time.Since(began); took < *delay {
			b.Fatalf("an uncached read took %s, want at least the delay of %s", took, *delay)
		}
	}
	return c
}

// throughput measures one node. The CPU time of a login includes the creation of its anonymous session.
func (start remoteStore) throughput(b *testing.B) {
	var contenders []contender
	for _, build := range builds(b) {
		c := start.startCrowd(b, build, 1, 1000)
		contenders = append(contenders, contender{build.name, pids(c.cluster), func(b *testing.B, load string) sample {
			if load == "logins" {
				return c.logins(b)
			}
			return generate(b, loadgen.Workload{Clients: clients, Duration: turnTime}, func(client, _ int) error {
				if load == "writes" {
					return c.write(client, 0, c.pick(client, clients))
				}
				return c.readUncached(client, 0, c.pick(client, clients))
			})
		}})
	}
	compare(b, contenders, "writes", "uncached-reads", "logins")
}

// crash sends 1,000 requests per second to two nodes, and kills the idle third.
func (start remoteStore) crash(b *testing.B, build build) {
	c := start.startCrowd(b, build, 3, 1000)
	b.ReportMetric(c.browse(b, 2, time.Second, 2*time.Second).P99, "p99-ms-before")
	c.cluster[2].Kill()
	c.measureBrowsing(b, 2, time.Second, cmp.Or(*duration, 15*time.Second))
}

// think counts the records that three nodes read for visitors who take their time.
func (start remoteStore) think(b *testing.B, build build) {
	c := start.startCrowd(b, build, 3, 3000)
	c.browse(b, 3, *think, *think)
	c.measureBrowsing(b, 3, *think, cmp.Or(*duration, *think*5))
}

// measureBrowsing calls browse, and reports the results and the records read, including those in the background.
func (c *crowd) measureBrowsing(b *testing.B, nodes int, think, duration time.Duration) {
	sessionsBefore, allBefore := recordsRead(c.cluster[:nodes])
	stats := c.browse(b, nodes, think, duration)
	sessions, all := recordsRead(c.cluster[:nodes])
	requests := float64(stats.Count + stats.Errors)
	b.ReportMetric(requests, "requests")
	b.ReportMetric(float64(stats.Errors), "failed")
	b.ReportMetric(stats.P50, "p50-ms")
	b.ReportMetric(stats.P99, "p99-ms")
	b.ReportMetric((sessions-sessionsBefore)/requests, "sessions+users/request")
	b.ReportMetric((all-allBefore)/requests, "records/request")
	if stats.Errors > 0 {
		b.Log("for example:", stats.Samples[0])
	}
}

// recordsRead returns how many sessions and users, and how many records of any kind, the nodes have read.
func recordsRead(nodes testcluster.Cluster) (sessions, all float64) {
	const metric = "klatch_store_operations_total"
	for _, n := range nodes {
		for _, verb := range []string{`verb="get"`, `verb="get_many"`, `verb="list"`} {
			sessions += n.Metric(metric, verb, `kind="session"`) + n.Metric(metric, verb, `kind="user"`)
			all += n.Metric(metric, verb)
		}
	}
	return sessions, all
}

// BenchmarkRouting compares random with sticky routing on three nodes of the embedded store, with 3,000 sessions.
func BenchmarkRouting(b *testing.B) {
	var contenders []contender
	for _, build := range slices.Backward(builds(b)) { // ratios are to the first contender
		contenders = append(contenders, startRouting(b, build, true), startRouting(b, build, false))
	}
	compare(b, contenders, "mixed", "saves")
}

func startRouting(b *testing.B, build build, sticky bool) contender {
	c := newCrowd(b, 3000, startCluster(b, 3, embedded, func(n *testcluster.Node) []string {
		n.Program = build.path
		if sticky {
			return []string{"--session.mode", "sticky"}
		}
		return nil
	}))
	turn := func(b *testing.B, load string) sample {
		return generate(b, loadgen.Workload{Clients: clients, Duration: turnTime}, func(client, _ int) error {
			user := c.pick(client, clients)
			node := rand.N(len(c.cluster))
			if sticky {
				node = c.home(user)
			}
			if load == "saves" {
				return c.write(client, node, user)
			}
			return c.visit(client, node, user)
		})
	}
	turn(b, "mixed") // warms the caches
	return contender{fmt.Sprintf("%s, sticky=%t", build.name, sticky), pids(c.cluster), turn}
}
