//go:build e2e && linux

package bench

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"klatch/internal/testkit/testcluster"
)

var (
	valueSizes = flag.String("value-sizes", fmt.Sprint("1000,", maxValueBytes), "`bytes` per value in Calls, CallsCPU")
	callsStore = flag.String("store", "", "`URL` of an empty store for Calls; its login comes from the environment")
)

const (
	maxValueBytes = 920_000 // with its encoding, it is just under the limit of 900 KiB
	manyKeys      = 1000
	maxCallBytes  = 8 << 20 // large values come in fewer keys
)

// BenchmarkCalls compares the time of each call to a cache or a session store with that on Redis. Each call has a
// request of its own, so its time includes the cache's check. A request that makes no call is subtracted. The stores
// are on loopback, and Redis persists nothing.
func BenchmarkCalls(b *testing.B) {
	for _, f := range frameworks {
		b.Run(f.name, func(b *testing.B) { compareCalls(b, f) })
	}
}

// step is one request of a script.
type step struct {
	name           string // empty if the step is not timed
	method, target string // ID in the target stands for a number that is new in each run of the script
	want           string // the body of the response, or empty for any
}

// pause waits for as long as the previous step took, so that a fill in the background delays no later step.
var pause = step{}

// script is a sequence of requests by a new visitor, which can be repeated.
type script struct {
	name     string
	prepare  []step // runs once
	steps    []step
	baseline step // is like the steps, but makes no call
}

// calls is the keys and values of the steps that call a cache.
type calls struct{ count, size int }

// step returns a request that runs an op of /call.
func (c calls) step(name, op, prefix string, want int) step {
	target := fmt.Sprintf("/call?op=%s&count=%d&size=%d&prefix=%s-%[2]d-%[3]d-", op, c.count, c.size, prefix)
	return step{name, http.MethodPost, target, fmt.Sprint(want)}
}

func (c calls) baseline() step { return c.step("no call", "none", "ID", 0) }

func (c calls) valueScript() script {
	const reads = 20 // a value that Django has set stays at its node until it has been read often
	return script{
		name:     fmt.Sprintf("%d × %d bytes", c.count, c.size),
		baseline: c.baseline(),
		prepare: append([]step{c.step("", "load", "hot", c.count)},
			slices.Repeat([]step{c.step("", "load", "hot", 0)}, reads)...),
		steps: []step{
			c.step("hit", "load", "hot", 0),
			c.step("miss", "get", "missingID", 0),
			c.step("write", "set", "writtenID", 0),
			c.step("first read of a write", "get", "writtenID", c.count),
			c.step("delete of a write", "delete", "writtenID", 0),
			c.step("miss with a load", "load", "loadedID", c.count),
			pause,
			c.step("", "get", "loadedID", c.count),
			c.step("delete of a load", "invalidate", "loadedID", 0),
			c.step("", "get", "loadedID", 0),
		},
	}
}

func (c calls) counterScript() script {
	return script{
		name:     fmt.Sprintf("%d × counter", c.count),
		baseline: c.baseline(),
		steps: []step{
			c.step("", "zero", "counterID", 0),
			c.step("increment", "incr", "counterID", 1),
			c.step("", "delete", "counterID", 0),
		},
	}
}

var sessionScript = script{
	name:     "session of 2 KB",
	baseline: calls{1, 1}.baseline(),
	steps: []step{
		{"new session", http.MethodPost, "/session", "0"},
		{"read", http.MethodGet, "/session", "0"},
		{"small write", http.MethodPut, "/session", "1"},
		{"login", http.MethodPost, "/user?name=userID", ""},
		{"logout", http.MethodDelete, "/user", ""},
	},
}

func parseValueSizes(b *testing.B) (sizes []int) {
	for text := range strings.SplitSeq(*valueSizes, ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < 1 || size > maxValueBytes {
			b.Fatalf("-value-sizes has %q, want a number from 1 to %d", text, maxValueBytes)
		}
		sizes = append(sizes, size)
	}
	return sizes
}

func callScripts(b *testing.B, f framework) (scripts []script) {
	for _, size := range parseValueSizes(b) {
		many := min(manyKeys, maxCallBytes/size)
		scripts = append(scripts, calls{1, size}.valueScript(), calls{many, size}.valueScript())
	}
	if f.hasCounters {
		scripts = append(scripts, calls{1, 1}.counterScript(), calls{manyKeys, 1}.counterScript())
	}
	return append(scripts, sessionScript)
}

// caller runs scripts on one server.
type caller struct {
	name   string
	client *pageClient
	runs   int
}

// forgetCookies makes the client a new visitor.
func (c *pageClient) forgetCookies() {
	clear(c.cookies)
	c.Header = ""
}

// run sends the requests of some steps, and adds their times in ms to those of their names.
func (c *caller) run(b *testing.B, steps []step, times map[string][]float64) {
	c.runs++
	c.client.forgetCookies()
	var took time.Duration
	for _, s := range steps {
		if s == pause {
			time.Sleep(took)
			continue
		}
		target := strings.ReplaceAll(s.target, "ID", fmt.Sprint(c.runs))
		began := time.Now()
		got, err := c.client.request(s.method, target)
		took = time.Since(began)
		times[s.name] = append(times[s.name], milliseconds(took))
		check(b, err)
		if s.want != "" && string(got) != s.want {
			b.Fatalf("%s: %s %s: got %s, want %s", c.name, s.method, target, got, s.want)
		}
	}
}

// repeat runs a script at least once and for some time, and returns the times of each step.
func (c *caller) repeat(b *testing.B, s script, duration time.Duration) map[string][]float64 {
	times := map[string][]float64{}
	const baselines = 5 // an error in the baseline would affect every step
	steps := append(slices.Repeat([]step{s.baseline}, baselines), s.steps...)
	for began := time.Now(); len(times) == 0 || time.Since(began) < duration; {
		c.run(b, steps, times)
	}
	return times
}

// callTimes has the median time of each step of a script, with one element per round.
type callTimes map[string][]float64

func compareCalls(b *testing.B, f framework) {
	redis := testcluster.StartRedis(b)
	sites := []cachingSite{f.start(b, "Redis", inRedis, nil, "REDIS_URL=redis://"+redis.Address)}
	if *callsStore != "" && *before != "" {
		b.Fatal("-store cannot be combined with -before, because two clusters cannot share a store")
	}
	for _, build := range builds(b) {
		cluster := build.start(b, *nodes, cmp.Or(*callsStore, defaultStore(b, *nodes)))
		sites = append(sites, f.start(b, build.name, inKlatch, nil, "KLATCH_NODES="+nodeURLs(cluster)))
	}
	var callers []*caller
	for _, s := range sites {
		callers = append(callers, &caller{name: s.name, client: s.connect(b, 0)})
	}
	scripts := callScripts(b, f)
	results := make([][]callTimes, len(scripts)) // by script and caller
	for i, s := range scripts {
		for _, c := range callers {
			c.run(b, s.prepare, callTimes{})
			c.repeat(b, s, f.warmUpTime()/time.Duration(len(scripts)))
			results[i] = append(results[i], callTimes{})
		}
	}
	for b.Loop() {
		for i, s := range scripts {
			for _, j := range rand.Perm(len(callers)) {
				for name, times := range callers[j].repeat(b, s, turnTime/4) {
					results[i][j][name] = append(results[i][j][name], median(times))
				}
			}
		}
	}
	b.ReportMetric(0, "ns/op") // hides the duration of a round
	printCalls(b, scripts, results)
}

// printCalls prints medians over the rounds. Both sides subtract the baseline on Redis, so that klatch's times include
// what its middleware costs a request without any call.
func printCalls(b *testing.B, scripts []script, results [][]callTimes) {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "\t\t\tklatch ms\tRedis ms\tklatch ÷ Redis (quartiles; range)")
	if *before != "" {
		fmt.Fprint(table, "\tbefore ms\tbefore ÷ klatch (quartiles; range)")
	}
	fmt.Fprintln(table)
	for i, s := range scripts {
		onRedis, onKlatch := results[i][0], results[i][len(results[i])-1]
		baseline := onRedis[s.baseline.name]
		for _, step := range s.steps {
			if step.name == "" {
				continue
			}
			klatch, redis := differences(onKlatch[step.name], baseline), differences(onRedis[step.name], baseline)
			fmt.Fprintf(table, "\t%s\t%s\t%.2f\t%.2f\t%s",
				s.name, step.name, median(klatch), median(redis), spread(ratios(klatch, redis)))
			if *before != "" {
				earlier := differences(results[i][1][step.name], baseline)
				fmt.Fprintf(table, "\t%.2f\t%s", median(earlier), spread(ratios(earlier, klatch)))
			}
			fmt.Fprintln(table)
		}
	}
	check(b, table.Flush())
}
