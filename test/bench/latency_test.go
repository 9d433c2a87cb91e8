//go:build e2e && linux

package bench

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/cookiejar"
	"os"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
	"klatch/test/applications"
)

const (
	pageTime     = 10 * time.Millisecond // what a handler spends on other things, such as its database
	networkDelay = time.Millisecond      // the round trip between an application server and its session store
)

// BenchmarkAddedLatency measures by how much each session store delays a page, on a machine that is mostly idle. Every
// deployment has two servers, and each request goes to a random one.
func BenchmarkAddedLatency(b *testing.B) {
	b.Run("express", func(b *testing.B) {
		app := applications.Express
		redis := distantRedis(b)
		database := distantPostgres(b)
		libraries := fmt.Sprintf("NODE_PATH=%s/clients/node/node_modules:%s",
			testcluster.Root(b), testcluster.Binary(b, "old-stores/node_modules"))
		compareLatency(b,
			startPair(b, app, "klatch, 1 node", distantKlatch(b, 1)),
			startPair(b, app, "klatch, 3 nodes", distantKlatch(b, 3)),
			startPair(b, app, "connect-redis", redis),
			startPair(b, app, "connect-redis with disableTouch", redis, "SESSIONS=no-touch-redis"),
			startPair(b, app, "connect-pg-simple", database, libraries, "SESSIONS=database"))
	})
	b.Run("django", func(b *testing.B) {
		app := djangoOnWSGI()
		drivers := pythonAlternatives(b)
		database := distantPostgres(b)
		migrateDjango(b, drivers, database, "SESSIONS=database")
		compareLatency(b,
			startPair(b, app, "klatch, 1 node", distantKlatch(b, 1)),
			startPair(b, app, "klatch, 3 nodes", distantKlatch(b, 3)),
			startPair(b, app, "cache engine on Redis", distantRedis(b), drivers, "SESSIONS=redis"),
			startPair(b, app, "database engine on PostgreSQL", database, drivers, "SESSIONS=database"))
	})
	b.Run("spring-session", func(b *testing.B) {
		app := applications.Jetty
		compareLatency(b,
			startPair(b, app, "klatch, 1 node", distantKlatch(b, 1)),
			startPair(b, app, "klatch, 3 nodes", distantKlatch(b, 3)),
			startPair(b, applications.SpringSessionOnRedis(app.Name), "Redis", distantRedis(b)))
	})
}

// distantKlatch starts a cluster, and returns the environment variable that reaches it through the network's delay.
// The nodes reach each other without that delay.
func distantKlatch(b *testing.B, size int) string {
	l := new(link)
	l.delay.Store(int64(networkDelay))
	return l.toNodes(b, startKlatch(b, size))
}

// toNodes returns the environment variable that reaches a cluster through the link.
func (l *link) toNodes(b *testing.B, cluster testcluster.Cluster) string {
	var urls []string
	for _, n := range cluster {
		urls = append(urls, "http://"+l.to(b, "tcp", n.API))
	}
	return "KLATCH_NODES=" + strings.Join(urls, ",")
}

func distantRedis(b *testing.B) string {
	address, _ := startDurableRedis(b, 0)
	return "REDIS_URL=redis://" + startDelay(b, "tcp", address, networkDelay)
}

func distantPostgres(b *testing.B) string {
	direct, name := startDurablePostgres(b)
	proxy := startDelay(b, "unix", postgresSocket(direct), networkDelay)
	return "DATABASE_URL=postgres://" + name + "@" + proxy + "/" + name
}

// pair is two servers of an application that share a session store.
type pair struct {
	name string
	urls [2]string
}

func startPair(b *testing.B, app applications.Application, name string, env ...string) pair {
	env = append(env, "KLATCH_DISCOVERY=false") // the nodes' own addresses would bypass the delay
	p := pair{name: name}
	for i := range p.urls {
		server := &applications.Server{Name: fmt.Sprint("n", i+1), Address: testkit.ReserveAddress(b)}
		app.StartServer(b, server, env...)
		p.urls[i] = "http://" + server.Address
	}
	return p
}

// latencies has the response times of a pair, by kind of request.
type latencies struct{ withoutSession, reads, writes loadgen.Recorder }

// browse lets new visitors request pages that take pageTime, for turnTime. A write replaces one attribute.
func (p pair) browse(b *testing.B, size sessionSize, visitors int, pageTime time.Duration, into *latencies) {
	runners := make([]*loadgen.Runner, visitors)
	// Spring Security loads the session for any request that has its cookie, so this client keeps none.
	withoutCookies := &loadgen.Runner{Context: b.Context(), Client: &http.Client{Transport: &http.Transport{}}}
	defer withoutCookies.Client.CloseIdleConnections()
	send := func(runner *loadgen.Runner, method, path string) error {
		request := loadgen.Request{Method: method, URL: p.urls[rand.N(len(p.urls))] + path}
		_, err := runner.Try(b.Context(), request)
		return err
	}
	for i := range runners {
		jar, err := cookiejar.New(nil)
		check(b, err)
		client := &http.Client{Jar: jar, Transport: &http.Transport{}, Timeout: testcluster.Timeout}
		defer client.CloseIdleConnections()
		runners[i] = &loadgen.Runner{Context: b.Context(), Client: client}
		fill := fmt.Sprintf("/app?attributes=%d&size=%d", size.attributes, size.bytes)
		check(b, send(runners[i], http.MethodPost, fill))
	}
	page := fmt.Sprint("/app?sleep=", pageTime.Milliseconds())
	generate(b, loadgen.Workload{Clients: visitors, Duration: turnTime}, func(visitor, _ int) error {
		runner := runners[visitor]
		method, path, recorder := http.MethodGet, page, &into.reads
		switch {
		case rand.N(10) == 0:
			runner = withoutCookies
			path, recorder = "/readyz", &into.withoutSession
		case rand.N(100) < typicalWritePercent:
			method, recorder = http.MethodPut, &into.writes
		}
		began := time.Now()
		err := send(runner, method, path)
		recorder.Add(time.Since(began), err)
		return err
	})
}

// compareLatency prints a table for a small session and one for a large session.
func compareLatency(b *testing.B, pairs ...pair) {
	sizes := []sessionSize{typical, {20, 5000}}
	// The JIT compilers need many requests, so these pages do not wait.
	for range *warmUpTime / turnTime {
		for _, p := range pairs {
			p.browse(b, sizes[rand.N(len(sizes))], 4, 0, new(latencies))
		}
	}
	for _, size := range sizes {
		b.Run(fmt.Sprint(size.attributes*size.bytes/1000, "KB"), func(b *testing.B) {
			results := make([]latencies, len(pairs))
			for b.Loop() {
				for _, i := range rand.Perm(len(pairs)) {
					pairs[i].browse(b, size, 1, pageTime, &results[i])
				}
			}
			b.ReportMetric(0, "ns/op") // hides the duration of a round

			table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
			fmt.Fprintln(table, "\t\tms added to a read: p50, p90 (requests)\tto a write")
			for i, p := range pairs {
				r := &results[i]
				base := r.withoutSession.Stats().P50 + milliseconds(pageTime)
				fmt.Fprintf(table, "\t%s\t%s\t%s\n", p.name, added(b, &r.reads, base), added(b, &r.writes, base))
			}
			check(b, table.Flush())
		})
	}
}

// added formats by how many milliseconds the recorded requests exceed base, the time of a page without a session.
func added(b *testing.B, requests *loadgen.Recorder, base float64) string {
	stats := requests.Stats()
	if stats.P50-base < milliseconds(networkDelay) {
		b.Errorf("the store added %.1f ms, want at least the network's delay of %s", stats.P50-base, networkDelay)
	}
	return fmt.Sprintf("%.1f, %.1f (%d)", stats.P50-base, stats.P90-base, stats.Count)
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
