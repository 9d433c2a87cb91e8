//go:build e2e

package e2e

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/sys/clock"
	"klatch/internal/testkit"
)

var (
	visitorRounds = flag.Int("visitor-rounds", 0, "interleaved rounds of TestVisitorsLoad")
	visitorCount  = flag.Int("visitors", 3000, "visitors in TestVisitorsLoad")
	activeCount   = flag.Int("active-sessions", 10_000, "active sessions in TestVisitorsFailover")
	outageFor     = flag.Duration("outage", time.Minute, "how long TestVisitorsFailover stops the store")
)

var replicationOff = []string{"--replication", "off"}

func visitorStores(t *testing.T) []string {
	if *visitorRounds == 0 {
		t.Skip("NOT TESTED: make visitors runs this")
	}
	return []string{"cluster", "postgres", "couchbase"}
}

// visitedCluster is a cluster with a store of its own.
type visitedCluster struct {
	nodes
	join      func(*node) // starts a node
	stopStore func()      // nil for the embedded store
}

func startVisitedCluster(t *testing.T, kind string, size int, flags []string) visitedCluster {
	c, dir, url := visitedCluster{nodes: newNodes(t, size)}, t.TempDir(), ""
	switch kind {
	case "cluster":
		code, _, stderr := klatch(t, dir, nil, "init", "--secret-file", secretFile, filepath.Join(dir, c.nodes[0].name))
		if code != 0 {
			t.Fatal(stderr)
		}
	case "postgres":
		server, store, user := startPostgres(t, "fsync = on", "shared_buffers = 128MB", "autovacuum_naptime = 10s")
		url, c.stopStore, flags = store+"&user="+user, server.Stop, append([]string{"--store-user="}, flags...)
	case "couchbase":
		server := startCouchbase(t)
		url, c.stopStore = server.url, func() { server.command("stop") }
	}
	c.join = func(n *node) {
		if kind == "cluster" {
			url = "cluster:" + filepath.Join(dir, n.name)
		}
		n.start(c.nodes[0].gossip, url, flags...)
	}
	for _, n := range c.nodes {
		c.join(n)
	}
	t.Cleanup(c.stop)
	c.waitWhole()
	if kind == "cluster" && size == 3 { // a larger cluster has promoted its voters when its warm-up ends
		c.waitThreeVoters()
	}
	return c
}

// TestVisitorsLoad runs klatch bench sessions --visitors with sticky and non-sticky routing, on clusters with and
// without replication. The machine's speed may drift, so the four variants take turns, and ratios are per round.
func TestVisitorsLoad(t *testing.T) {
	for _, kind := range visitorStores(t) {
		for _, size := range []int{3, 8} {
			t.Run(fmt.Sprint(kind, "/", size), func(t *testing.T) { compareRouting(t, kind, size) })
		}
	}
}

// visitorSeries holds the results of one variant, by round.
type visitorSeries struct {
	name    string
	cluster nodes
	sticky  bool

	perSecond, p50, p99, cpuMicros, reads, background []float64
}

func compareRouting(t *testing.T, kind string, size int) {
	// Replication adapts to the traffic, so each kind of routing needs a cluster of its own.
	start := func(flags ...string) nodes { return startVisitedCluster(t, kind, size, flags).nodes }
	off := start(replicationOff...)
	all := []*visitorSeries{
		{name: "replication on, sticky", cluster: start(), sticky: true},
		{name: "replication on, non-sticky", cluster: start()},
		{name: "replication off, sticky", cluster: off, sticky: true},
		{name: "replication off, non-sticky", cluster: off},
	}
	// Three nodes take some 50,000 writes to conclude that their replicas are not used. A load adds half as a warm-up.
	for _, s := range []*visitorSeries{all[0], all[2]} {
		s.load(t, "-ci", strconv.Itoa(40_000 / *visitorCount + 1), "-ur", "100")
	}
	all[1].load(t, "-ci", "4")
	order := slices.Clone(all)
	for range *visitorRounds {
		for _, s := range order {
			s.measure(t)
		}
		slices.Reverse(order)
	}
	t.Logf("medians of %d rounds, and quartiles of ratios", *visitorRounds)
	for _, s := range all {
		t.Logf("%-27s %5.0f requests/s, p50 %.2f ms, p99 %.1f ms, node CPU %.0f µs; "+
			"store reads per request %.3f, of which background %.4f", s.name, median(s.perSecond), median(s.p50),
			median(s.p99), median(s.cpuMicros), median(s.reads), median(s.background))
	}
	for _, pair := range [][2]int{{1, 0}, {3, 2}, {0, 2}, {1, 3}} {
		a, b := all[pair[0]], all[pair[1]]
		t.Logf("%s / %s: throughput %s, p50 %s",
			a.name, b.name, spread(ratios(a.perSecond, b.perSecond)), spread(ratios(a.p50, b.p50)))
	}
}

func (s *visitorSeries) load(t *testing.T, flags ...string) loadReport {
	var apps, admins []string
	for _, n := range s.cluster {
		apps, admins = append(apps, n.app), append(admins, n.admin)
	}
	return runLoad(t, strings.Join(apps, ",http://"), append(flags, "--visitors", strconv.Itoa(*visitorCount),
		"--metrics", "http://"+strings.Join(admins, ",http://"), fmt.Sprint("--sticky=", s.sticky))...)
}

func (s *visitorSeries) measure(t *testing.T) {
	const measured, all = 10, 17 // requests per visitor; all includes the creation, the warm-up and the deletion
	cpu := s.cluster.cpuSeconds()
	got := s.load(t, "-ci", strconv.Itoa(measured))
	reads := 0.0
	for _, perRequest := range got.StoreReads {
		reads += perRequest
	}
	s.perSecond = append(s.perSecond, got.PerSecond)
	s.p50, s.p99 = append(s.p50, got.All.P50Ms), append(s.p99, got.All.P99Ms)
	s.cpuMicros = append(s.cpuMicros, 1e6*(s.cluster.cpuSeconds()-cpu)/float64(all**visitorCount))
	s.reads, s.background = append(s.reads, reads), append(s.background, reads-got.StoreReads["session"])
}

// TestVisitorsFailover reports the store reads that follow the crash of one of three nodes and the start of its
// replacement, and how many sessions stay readable during a store outage. The traffic is non-sticky.
func TestVisitorsFailover(t *testing.T) {
	for _, kind := range visitorStores(t) {
		t.Run(kind+"/on", func(t *testing.T) { disrupt(t, startVisitedCluster(t, kind, 3, nil)) })
		t.Run(kind+"/off", func(t *testing.T) { disrupt(t, startVisitedCluster(t, kind, 3, replicationOff)) })
	}
}

func disrupt(t *testing.T, c visitedCluster) {
	crowd := make(crowd, *activeCount)
	live := slices.Clone(c.nodes)
	crowd.send(t, func() (*node, string) { return live[rand.N(len(live))], http.MethodPost })
	browse := func(rounds int) {
		for range rounds {
			served := crowd.send(t, func() (*node, string) {
				if rand.N(5) == 0 {
					return live[rand.N(len(live))], http.MethodPut
				}
				return live[rand.N(len(live))], http.MethodGet
			})
			if served < len(crowd) {
				t.Errorf("%d of %d requests succeeded, want all", served, len(crowd))
			}
		}
	}
	// report counts the reads from the start of an event until each session has had one request.
	report := func(event string, do func()) {
		single, batched := live.sessionReads()
		do()
		browse(1)
		singleNow, batchedNow := live.sessionReads()
		t.Logf("%s: %d single and %d batched store reads for %d sessions",
			event, singleNow-single, batchedNow-batched, len(crowd))
	}
	browse(5)
	report("steady state", func() {})

	live = live[:2]
	crowd[:min(100, len(crowd))].reportWhile(t, live, "from a crash until the others are in sync", func() {
		c.nodes[2].kill()
		for _, n := range live { // they stay in sync for two seconds, so waitWhole alone would return at once
			testkit.Eventually(t, maxWait, func() error {
				if n.counter("klatch_bus_barriers_total", `reason="vanished"`) == 0 {
					return fmt.Errorf("%s has not seen the record of the crashed node expire", n.name)
				}
				return nil
			})
		}
		live.waitWhole()
	})
	report("after that", func() {
		for _, n := range live { // the embedded store may have to elect a leader
			testkit.Eventually(t, maxWait, func() error {
				_, err := n.call(http.MethodPost, "/v1/sessions", `{}`)
				return err
			})
		}
	})
	browse(5)
	report("after adding a node", func() {
		added := newNodes(t, 1)
		added[0].name = "added"
		c.join(added[0])
		t.Cleanup(added.stop)
		live = append(live, added...)
		live.waitWhole()
	})

	if c.stopStore == nil {
		return
	}
	browse(5)
	c.stopStore()
	time.Sleep(*outageFor)
	for _, n := range live {
		readable := crowd.send(t, func() (*node, string) { return n, http.MethodGet })
		t.Logf("%s without the store: %s reads %.1f %% of the sessions",
			*outageFor, n.name, 100*float64(readable)/float64(len(crowd)))
	}
	for _, n := range live {
		n.kill() // a graceful shutdown would wait for the store
	}
}

// crowd holds the session cookie of each visitor.
type crowd []string

// send sends one request for each visitor to the test application, and returns how many succeeded.
func (c crowd) send(t *testing.T, choose func() (n *node, method string)) int {
	const clients = 16
	// The default client keeps only two idle connections per node, and would run out of ports.
	client := &http.Client{Timeout: maxWait, Transport: &http.Transport{MaxIdleConnsPerHost: clients}}
	defer client.CloseIdleConnections()
	var next, served atomic.Int64
	var running sync.WaitGroup
	for range clients {
		running.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(c)); i = next.Add(1) - 1 {
				n, method := choose()
				got, err := requestWith(t.Context(), client, method, "http://"+n.app+"/app", "", "Cookie: klatch="+c[i])
				if err == nil && got.status < http.StatusMultipleChoices {
					served.Add(1)
				}
				if got.cookie != "" {
					c[i] = got.cookie
				}
			}
		})
	}
	running.Wait()
	return int(served.Load())
}

// reportWhile reads the sessions on the given nodes five times a second while do runs, and logs the store reads.
func (c crowd) reportWhile(t *testing.T, live nodes, event string, do func()) {
	single, batched := live.sessionReads()
	began, served := time.Now(), 0
	func() {
		var reading sync.WaitGroup
		defer reading.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		reading.Go(func() {
			for clock.Sleep(ctx, 200*time.Millisecond) == nil {
				served += c.send(t, func() (*node, string) { return live[rand.N(len(live))], http.MethodGet })
			}
		})
		do()
	}()
	singleNow, batchedNow := live.sessionReads()
	t.Logf("%s (%.0f s): %d single and %d batched store reads for %d requests",
		event, time.Since(began).Seconds(), singleNow-single, batchedNow-batched, served)
}

// sessionReads returns the number of sessions that the nodes have read from the store, one by one and in batches.
func (all nodes) sessionReads() (single, batched int) {
	for _, n := range all {
		single += n.counter("klatch_store_operations_total", `kind="session"`, `verb="get"`)
		batched += n.counter("klatch_store_operations_total", `kind="session"`, `verb="get_many"`)
	}
	return single, batched
}

func ratios(a, b []float64) (all []float64) {
	for i := range a {
		all = append(all, a[i]/b[i])
	}
	return all
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// spread returns the median of the ratios, with the quartiles in parentheses.
func spread(ratios []float64) string {
	slices.Sort(ratios)
	return fmt.Sprintf("%.3f (%.3f to %.3f)", median(ratios), ratios[len(ratios)/4], ratios[3*len(ratios)/4])
}

// cpuSeconds returns the total CPU time used by all nodes since they started.
func (all nodes) cpuSeconds() (sum float64) {
	for _, n := range all {
		for line := range strings.SplitSeq(n.metrics(), "\n") {
			if text, ok := strings.CutPrefix(line, "process_cpu_seconds_total "); ok {
				seconds, err := strconv.ParseFloat(text, 64)
				if err != nil {
					n.t.Fatal(err)
				}
				sum += seconds
			}
		}
	}
	return sum
}
