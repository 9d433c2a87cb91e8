//go:build e2e && linux

package bench

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"testing"
	"text/tabwriter"
	"time"

	"klatch/internal/testkit/testcluster"
)

// BenchmarkRealPage compares klatch with Redis for a page that reads a session of 2 KB and ten cached values of 1 KB,
// with networkDelay between the application and its store. Of 100 pages, 10 write the session, 20 have a miss, and 2
// invalidate a key. One page runs at a time.
func BenchmarkRealPage(b *testing.B) {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\t\t\tround trips\tadded ms\t÷ Redis (quartiles; range)\t"+
		"CPU µs: application + store\t÷ Redis (quartiles; range)")
	for _, f := range frameworks {
		b.Run(f.name, func(b *testing.B) { compareRealPages(b, f, table) })
	}
	check(b, table.Flush())
}

// pagesPerMix is the number of pages after which their kinds repeat.
const pagesPerMix = 50

// reading is how a page reads its values. Each has its own keys, because a cache may treat a value that a load function
// has returned differently from one that was set.
type reading struct {
	name, query string
	keys        []string
}

var (
	inTurn  = reading{"in-turn", "", numberedKeys("t", 10)}
	batched = reading{"batched", "&many=1", numberedKeys("b", 10)}
)

func compareRealPages(b *testing.B, f framework, table io.Writer) {
	readings := []reading{inTurn}
	if f.hasBulkCalls {
		readings = append(readings, batched)
	}
	sites := startRealSites(b, f)
	for _, s := range sites {
		s.warmUp(b, readings)
	}
	for _, r := range readings {
		b.Run(r.name, func(b *testing.B) {
			results := make([]pageCosts, len(sites))
			for b.Loop() {
				for _, i := range rand.Perm(len(sites)) {
					results[i].measure(b, sites[i], r)
				}
			}
			b.ReportMetric(0, "ns/op") // hides the duration of a round
			for i, s := range sites {
				fmt.Fprintf(table, "\t%s, %s\t%s\t%s\n", f.name, r.name, s.name, results[i].row(results[0], results[1]))
			}
		})
	}
}

// realSite is one server with sessions and a cache, and its visitors.
type realSite struct {
	cachingSite
	framework framework
	link      *link
	visitors  []*pageClient
	pages     int    // how many it has served
	missed    string // the key of the latest miss
}

// startRealSites returns the site that keeps everything in memory, the one on Redis, and those on klatch.
func startRealSites(b *testing.B, f framework) (sites []*realSite) {
	add := func(l *link, name, store string, pids []int, env ...string) {
		s := &realSite{cachingSite: f.start(b, name, store, pids, env...), framework: f, link: l}
		for range 7 { // no divisor of pagesPerMix, so that each visitor gets each kind of page
			visitor := s.connect(b, 0)
			_, err := visitor.request(http.MethodPost, "/session")
			check(b, err)
			s.visitors = append(s.visitors, visitor)
		}
		sites = append(sites, s)
	}
	add(new(link), "in memory", inMemory, nil)

	// The usual persistence, with which no command waits for the disk. klatch syncs each write of a session.
	redis := testcluster.StartRedis(b, "--appendonly", "yes", "--appendfsync", "everysec")
	toRedis := new(link)
	add(toRedis, "Redis", inRedis, []int{redis.PID()}, "REDIS_URL=redis://"+toRedis.to(b, "tcp", redis.Address))

	for _, k := range []struct {
		name  string
		nodes int
	}{{"1 node", 1}, {"3 nodes", 3}} {
		for _, build := range builds(b) {
			cluster, l := build.start(b, k.nodes, defaultStore(b, k.nodes)), new(link)
			const noDiscovery = "KLATCH_DISCOVERY=false" // the nodes' own addresses would bypass the link
			add(l, build.name+", "+k.name, inKlatch, pids(cluster), l.toNodes(b, cluster), noDiscovery)
		}
	}
	return sites
}

// warmUp fills the cache, and warms up the compiler. That needs many pages, so the network gets its delay afterwards.
func (s *realSite) warmUp(b *testing.B, readings []reading) {
	deadline := time.Now().Add(s.framework.warmUpTime())
	for done := false; !done; done = time.Now().After(deadline) {
		for _, r := range readings {
			s.serveMix(b, r)
		}
	}
	s.link.delay.Store(int64(networkDelay))
}

// serveMix requests pagesPerMix pages, and returns how many of them have a miss.
func (s *realSite) serveMix(b *testing.B, r reading) (misses int) {
	for range pagesPerMix {
		s.pages++
		method, keys, query := http.MethodGet, r.keys, r.query
		if s.pages%5 == 2 {
			s.missed = fmt.Sprint("m", s.pages)
			keys = slices.Clone(keys)
			keys[s.pages/5%len(keys)] = s.missed
			misses++
		}
		if s.pages%10 == 0 {
			method = http.MethodPut
		}
		if s.pages%50 == 0 {
			query += "&invalidate=" + s.missed
		}
		_, err := s.visitors[s.pages%len(s.visitors)].request(method, "/session/page?"+keysQuery(keys)+query)
		check(b, err)
	}
	return misses
}

// pageCosts has the means of a site's pages, with one element per round.
type pageCosts struct {
	roundTrips, milliseconds      []float64
	serverCPU, storeCPU, totalCPU []float64 // in µs
}

// measure adds a round of whole mixes, which takes at least turnTime.
func (c *pageCosts) measure(b *testing.B, s *realSite, r reading) {
	pagesBefore, loadsBefore, tripsBefore := s.pages, s.AllLoads(), s.link.roundTrips.Load()
	serverBefore, storeBefore := s.framework.cpuSeconds(b, s.cachingSite), familyCPUSeconds(b, s.store)
	misses := 0
	began := time.Now()
	for time.Since(began) < turnTime {
		misses += s.serveMix(b, r)
	}
	took := time.Since(began)
	pages := float64(s.pages - pagesBefore)
	serverCPU := 1e6 * (s.framework.cpuSeconds(b, s.cachingSite) - serverBefore) / pages
	storeCPU := 1e6 * (familyCPUSeconds(b, s.store) - storeBefore) / pages
	c.roundTrips = append(c.roundTrips, float64(s.link.roundTrips.Load()-tripsBefore)/pages)
	c.milliseconds = append(c.milliseconds, milliseconds(took)/pages)
	c.serverCPU = append(c.serverCPU, serverCPU)
	c.storeCPU = append(c.storeCPU, storeCPU)
	c.totalCPU = append(c.totalCPU, serverCPU+storeCPU)
	if got := s.AllLoads() - loadsBefore; got != misses {
		b.Errorf("%s: got %d loads, want %d", s.name, got, misses)
	}
}

// row formats medians over the rounds. The added time and the ratios compare sites in the same round.
func (c pageCosts) row(memory, redis pageCosts) string {
	added := differences(c.milliseconds, memory.milliseconds)
	return fmt.Sprintf("%.2f\t%.2f\t%s\t%.0f + %.0f\t%s", median(c.roundTrips),
		median(added), spread(ratios(added, differences(redis.milliseconds, memory.milliseconds))),
		median(c.serverCPU), median(c.storeCPU), spread(ratios(c.totalCPU, redis.totalCPU)))
}

// differences subtracts two series round by round.
func differences(minuends, subtrahends []float64) (results []float64) {
	for round, minuend := range minuends {
		results = append(results, minuend-subtrahends[round])
	}
	return results
}
