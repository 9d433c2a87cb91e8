//go:build e2e && linux

package bench

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"klatch/internal/testkit/testcluster"
)

// BenchmarkCallsCPU compares the CPU time that one call to a cache takes in the application with that on Redis. As in
// [BenchmarkCalls], each call has a request of its own, and a request without a call on Redis is subtracted.
func BenchmarkCallsCPU(b *testing.B) {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\t\t\tRedis µs\t1 node µs\t÷ Redis (quartiles; range)\t3 nodes µs\t÷ Redis (quartiles; range)")
	for _, f := range frameworks {
		b.Run(f.name, func(b *testing.B) { compareCallsCPU(b, f, table) })
	}
	check(b, table.Flush())
}

// repeatedCall is a kind of request, and returns the nth of them.
type repeatedCall struct {
	name string
	nth  func(n int) step
}

// repeatedCalls returns the calls for a size of value. The first is the baseline.
func repeatedCalls(size int) []repeatedCall {
	one := calls{1, size}
	return []repeatedCall{
		{"no call", func(n int) step { return one.step("", "none", fmt.Sprint("missing", n), 0) }},
		{"hit", func(int) step { return one.step("", "load", "hot", 0) }},
		{"miss", func(n int) step { return one.step("", "get", fmt.Sprint("missing", n), 0) }},
		{"set", func(n int) step {
			// The keys repeat, to bound the memory. Each gets another value than it has, since an equal one is cheaper.
			const keys = 63
			s := one.step("", "set", fmt.Sprint("written", n%keys), 0)
			s.target = strings.Replace(s.target, fmt.Sprint("size=", size), fmt.Sprint("size=", size+n%2), 1)
			return s
		}},
	}
}

// cpuSite is a server whose CPU time is measured.
type cpuSite struct {
	cachingSite
	framework framework
	client    *pageClient
	requests  int
}

// measure repeats a call for some time, and returns the server's CPU time for one request, in µs.
func (s *cpuSite) measure(b *testing.B, call repeatedCall, duration time.Duration) float64 {
	requestsBefore, cpuBefore := s.requests, s.framework.cpuSeconds(b, s.cachingSite)
	for began := time.Now(); time.Since(began) < duration; {
		s.requests++
		s.send(b, call.nth(s.requests))
	}
	return 1e6 * (s.framework.cpuSeconds(b, s.cachingSite) - cpuBefore) / float64(s.requests-requestsBefore)
}

func (s *cpuSite) send(b *testing.B, request step) {
	got, err := s.client.request(request.method, request.target)
	check(b, err)
	if string(got) != request.want {
		b.Fatalf("%s: %s: got %s, want %s", s.name, request.target, got, request.want)
	}
}

// startCPUSites returns the site on Redis, and those on one node and on three.
func startCPUSites(b *testing.B, f framework) (sites []*cpuSite) {
	add := func(name, store, env string) {
		s := f.start(b, name, store, nil, env)
		sites = append(sites, &cpuSite{cachingSite: s, framework: f, client: s.connect(b, 0)})
	}
	add("Redis", inRedis, "REDIS_URL=redis://"+testcluster.StartRedis(b).Address)
	for _, nodes := range []int{1, 3} {
		add(fmt.Sprint("klatch on ", nodes), inKlatch, "KLATCH_NODES="+nodeURLs(startKlatch(b, nodes)))
	}
	return sites
}

func compareCallsCPU(b *testing.B, f framework, table io.Writer) {
	sites, sizes := startCPUSites(b, f), parseValueSizes(b)
	for _, size := range sizes {
		kinds := repeatedCalls(size)
		for _, s := range sites {
			s.send(b, calls{1, size}.step("", "load", "hot", 1))
			const passes = 4 // a compiler must see all kinds of call before it settles
			for range passes {
				for _, call := range kinds {
					s.measure(b, call, f.warmUpTime()/time.Duration(passes*len(kinds)*len(sizes)))
				}
			}
		}
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			results := make([]callTimes, len(sites))
			for i := range results {
				results[i] = callTimes{}
			}
			for b.Loop() {
				measureRound(b, sites, kinds, results)
			}
			b.ReportMetric(0, "ns/op") // hides the duration of a round
			printCallsCPU(table, fmt.Sprintf("%s, %d bytes", f.name, size), kinds, results)
		})
	}
}

// measureRound adds a median to each result. Its turns are short, so that a change in the machine's speed affects all
// of them alike.
func measureRound(b *testing.B, sites []*cpuSite, kinds []repeatedCall, results []callTimes) {
	const turns = 7
	samples := make([][]float64, len(sites)*len(kinds))
	for range turns {
		for _, i := range rand.Perm(len(samples)) {
			samples[i] = append(samples[i], sites[i/len(kinds)].measure(b, kinds[i%len(kinds)], turnTime/25))
		}
	}
	for i, sample := range samples {
		times, name := results[i/len(kinds)], kinds[i%len(kinds)].name
		times[name] = append(times[name], median(sample))
	}
}

// printCallsCPU prints medians over the rounds. The ratios compare sites in the same round.
func printCallsCPU(table io.Writer, name string, kinds []repeatedCall, results []callTimes) {
	baseline := results[0][kinds[0].name]
	fmt.Fprintf(table, "\t%s\t%s\t%.0f\t\t\t\t\n", name, kinds[0].name, median(baseline))
	for _, call := range kinds[1:] {
		redis := differences(results[0][call.name], baseline)
		fmt.Fprintf(table, "\t%s\t%s\t%.0f", name, call.name, median(redis))
		for _, r := range results[1:] {
			klatch := differences(r[call.name], baseline)
			fmt.Fprintf(table, "\t%.0f\t%s", median(klatch), spread(ratios(klatch, redis)))
		}
		fmt.Fprintln(table)
	}
}
