//go:build e2e && linux

package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/prometheus/procfs"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
	"klatch/test/applications"
)

// BenchmarkApplicationCaches compares klatch's cache with the libraries that applications use on Redis: the CPU time of
// pages that only hit, and what happens in races between two servers. It fails if klatch loses a race.
func BenchmarkApplicationCaches(b *testing.B) {
	b.Run("express", benchmarkExpressCaches)
	b.Run("django", benchmarkDjangoCaches)
	b.Run("spring", benchmarkSpringCaches)
}

func benchmarkExpressCaches(b *testing.B) {
	app := applications.ExpressPages
	redis := testcluster.StartRedis(b)
	cluster := startCluster(b, 3, embedded, func(n *testcluster.Node) []string { return []string{"--redis", n.Redis} })
	onRedis, redisPID := "REDIS_URL=redis://"+redis.Address, []int{redis.PID()}
	caches := []cachingSite{
		startPages(b, app, "Keyv on Redis", redisPID, "CACHE=keyv", onRedis),
		startPages(b, app, "Keyv on klatch", pids(cluster), "CACHE=keyv", "REDIS_URL=redis://"+cluster[0].Redis),
		startPages(b, app, "node-redis with client-side caching", redisPID, "CACHE=tracking", onRedis),
		startPages(b, app, "bentocache", redisPID, "CACHE=bentocache", onRedis),
		startPages(b, app, "klatch", pids(cluster), "CACHE=klatch", "KLATCH_NODES="+nodeURLs(cluster)),
	}
	sites := append(slices.Clone(caches),
		startPages(b, app, "only decoding", nil, "CACHE=decode"),
		startPages(b, app, "no cache", nil, "CACHE=none"))
	b.Run("hits", func(b *testing.B) { compareHits(b, sites, twentyInTurn, twentyAtOnce, oneHit) })
	b.Run("races", func(b *testing.B) { compareRaces(b, caches, withLoadFunction) })
}

func benchmarkDjangoCaches(b *testing.B) {
	app := applications.DjangoPages
	redis := testcluster.StartRedis(b)
	cluster := startCluster(b, 3, embedded, func(*testcluster.Node) []string { return nil })
	hiredis := applications.PythonPath(b, testcluster.Binary(b, "alternatives/python"))
	onRedis := "REDIS_URL=redis://" + redis.Address
	caches := []cachingSite{
		startPages(b, app, "RedisCache", []int{redis.PID()}, "CACHE=redis", onRedis, hiredis),
		startPages(b, app, "klatch", pids(cluster), "CACHE=klatch", "KLATCH_NODES="+nodeURLs(cluster)),
	}
	sites := append(slices.Clone(caches), startPages(b, app, "only decoding", nil, "CACHE=decode"))
	b.Run("hits", func(b *testing.B) { compareHits(b, sites, twentyInTurn, twentyGets, twentyAtOnce, oneHit) })
	b.Run("races", func(b *testing.B) { compareRaces(b, caches, withLoadFunction) })
	b.Run("races-of-puts", func(b *testing.B) { compareRaces(b, caches, withPuts) })
}

func benchmarkSpringCaches(b *testing.B) {
	app := applications.SpringPages
	redis := testcluster.StartRedis(b)
	cluster := startCluster(b, 3, embedded, func(*testcluster.Node) []string { return nil })
	caches := []cachingSite{
		startPages(b, app, "Spring Data Redis", []int{redis.PID()},
			"SPRING_CACHE_TYPE=redis", "SPRING_DATA_REDIS_URL=redis://"+redis.Address),
		startPages(b, app, "Caffeine", nil, "SPRING_CACHE_TYPE=caffeine"),
		startPages(b, app, "klatch", pids(cluster),
			"KLATCH_CACHE_ENABLED=true", "KLATCH_CACHE_TTL=1h", "KLATCH_NODES="+nodeURLs(cluster)),
	}
	sites := append(slices.Clone(caches), startPages(b, app, "only decoding", nil, "CACHE=decode"))
	b.Run("hits", func(b *testing.B) {
		pages := []page{twentyInTurn, twentyGets, oneHit}
		for _, s := range sites {
			s.warmUpJVM(b, pages)
		}
		compareHits(b, sites, pages...)
	})
	b.Run("races", func(b *testing.B) { compareRaces(b, caches, withLoadFunction) })
	b.Run("races-of-puts", func(b *testing.B) { compareRaces(b, caches, withPuts) })
}

// cachingSite is the servers of an application such as [applications.ExpressPages], and their catalog.
type cachingSite struct {
	*applications.Catalog
	name    string
	servers []*applications.Server
	store   []int // the process IDs of Redis or of the nodes
}

// startPages starts two servers. env selects their cache.
func startPages(b *testing.B, app applications.Application, name string, store []int, env ...string) cachingSite {
	s := cachingSite{Catalog: applications.StartCatalog(b), name: name, store: store}
	for range 2 {
		s.startServer(b, app, env)
	}
	return s
}

func (s *cachingSite) startServer(b *testing.B, app applications.Application, env []string) {
	s.servers = append(s.servers, app.StartAlone(b, append(env, "CATALOG="+s.URL)...))
}

// pageClient is one connection to a server of a cachingSite.
type pageClient struct {
	loadgen.Conn
	cookies map[string]string
}

func (s cachingSite) connect(b *testing.B, server int) *pageClient {
	c := &pageClient{
		Conn:    loadgen.Conn{Address: s.servers[server].Address, Timeout: testcluster.Timeout},
		cookies: map[string]string{},
	}
	b.Cleanup(c.Close)
	return c
}

func (c *pageClient) send(method, query string) (body []byte, err error) {
	return c.request(method, "/page?"+query)
}

func (c *pageClient) request(method, target string) (body []byte, err error) {
	err = c.Send(method, target, "", func(response *http.Response) (err error) {
		c.keep(response.Cookies())
		body, err = io.ReadAll(response.Body)
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s %.100s: %s: %s", method, target, response.Status, body)
		}
		return err
	})
	return body, err
}

// keep adds cookies to the later requests, and removes those that have expired.
func (c *pageClient) keep(cookies []*http.Cookie) {
	if len(cookies) == 0 {
		return
	}
	for _, cookie := range cookies {
		c.cookies[cookie.Name] = cookie.Name + "=" + cookie.Value
		if cookie.MaxAge < 0 {
			delete(c.cookies, cookie.Name)
		}
	}
	c.Header = "Host: bench.test\r\nCookie: " + strings.Join(slices.Collect(maps.Values(c.cookies)), "; ") + "\r\n"
}

// read returns the versions that a page has read.
func (c *pageClient) read(query string) (versions []int, err error) {
	body, err := c.send(http.MethodGet, query)
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(body, &versions)
	return versions, err
}

func (c *pageClient) invalidate(query string) error {
	_, err := c.send(http.MethodDelete, query)
	return err
}

// version reads one key, which must succeed.
func (c *pageClient) version(b *testing.B, key, way string) int {
	versions, err := c.read("keys=" + key + way)
	check(b, err)
	return versions[0]
}

// numberedKeys returns the keys prefix0, prefix1 and so on.
func numberedKeys(prefix string, count int) (keys []string) {
	for i := range count {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

func keysQuery(keys []string) string { return "keys=" + strings.Join(keys, ",") }

// The ways in which a page reads a key, as parameters of its query.
const (
	withLoadFunction = ""
	withPuts         = "&put=1" // it gets the key, and puts it after a miss
)

// page is a kind of page that only hits.
type page struct{ name, query string }

var (
	pageKeys = numberedKeys("p", 20)

	twentyInTurn = page{"20-in-turn", keysQuery(pageKeys)}
	twentyGets   = page{"20-gets", keysQuery(pageKeys) + withPuts}
	twentyAtOnce = page{"20-at-once", keysQuery(pageKeys) + "&many=1"}
	oneHit       = page{"1", keysQuery(pageKeys[:1])}
)

// warmUpJVM requests a mix of pages from the first server, until its optimizing compiler has almost no more work.
func (s cachingSite) warmUpJVM(b *testing.B, pages []page) {
	const turn = 5 * time.Second
	conns := []*pageClient{s.connect(b, 0), s.connect(b, 0), s.connect(b, 0), s.connect(b, 0)}
	for i := range 60 {
		before := compilerSeconds(b, s.servers[0].PID())
		generate(b, loadgen.Workload{Clients: len(conns), Duration: turn}, func(client, n int) error {
			_, err := conns[client].send(http.MethodGet, pages[n%len(pages)].query)
			return err
		})
		if compilerSeconds(b, s.servers[0].PID())-before < 0.03*turn.Seconds() {
			b.Logf("%s: the JVM is warm after %d turns of %s", s.name, i+1, turn)
			return
		}
	}
	b.Fatalf("%s: the JVM does not stop compiling", s.name)
}

// compilerSeconds returns the CPU time of a JVM's optimizing compiler.
func compilerSeconds(b *testing.B, pid int) (sum float64) {
	threads, err := procfs.AllThreads(pid)
	check(b, err)
	for _, thread := range threads {
		stat, _ := thread.Stat() // zero if the thread has just exited
		if strings.HasPrefix(stat.Comm, "C2 Compiler") {
			scheduled, _ := thread.Schedstat() // stat counts only whole ticks of 10 ms
			sum += time.Duration(scheduled.RunningNanoseconds).Seconds()
		}
	}
	if sum == 0 {
		b.Fatalf("the JVM %d has no thread of HotSpot's optimizing compiler", pid)
	}
	return sum
}

// compareHits runs each kind of page with one client, and with so many that the libraries can combine their calls.
func compareHits(b *testing.B, sites []cachingSite, pages ...page) {
	for _, page := range pages {
		for _, clients := range []int{fullLoad, 1} {
			b.Run(fmt.Sprint(page.name, "/clients=", clients), func(b *testing.B) {
				results := make([]turns, len(sites))
				var loads []int
				for _, s := range sites {
					new(turns).measurePages(b, s, page.query, clients) // fills the cache, and warms up the JIT compiler
					loads = append(loads, s.Loads(pageKeys...))
				}
				for b.Loop() {
					for _, i := range rand.Perm(len(sites)) {
						results[i].measurePages(b, sites[i], page.query, clients)
					}
				}
				b.ReportMetric(0, "ns/op")
				printPageCPU(b, sites, results)
				for i, s := range sites {
					if got := s.Loads(pageKeys...) - loads[i]; got > 0 {
						b.Errorf("%s: got %d loads, want only hits", s.name, got)
					}
				}
			})
		}
	}
}

// measurePages adds a turn in which the first server serves one page as often as it can.
func (t *turns) measurePages(b *testing.B, s cachingSite, query string, clients int) {
	var conns []*pageClient
	for range clients {
		conn := s.connect(b, 0)
		defer conn.Close()
		conns = append(conns, conn)
	}
	server := []int{s.servers[0].PID()}
	serverBefore, storeBefore := familyCPUSeconds(b, server), familyCPUSeconds(b, s.store)
	got := generate(b, loadgen.Workload{Clients: clients, Duration: turnTime}, func(client, _ int) error {
		_, err := conns[client].send(http.MethodGet, query)
		return err
	})
	serverCPU := 1e6 * (familyCPUSeconds(b, server) - serverBefore) / got.requests
	storeCPU := 1e6 * (familyCPUSeconds(b, s.store) - storeBefore) / got.requests
	t.serverCPU = append(t.serverCPU, serverCPU)
	t.storeCPU = append(t.storeCPU, storeCPU)
	t.totalCPU = append(t.totalCPU, serverCPU+storeCPU)
	t.perSecond = append(t.perSecond, got.perSecond)
}

// printPageCPU prints medians over the rounds. Ratios are to the first site in the same round, so lower is better.
func printPageCPU(b *testing.B, sites []cachingSite, results []turns) {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\t\tapplication µs\tratio (quartiles; range)\tRedis or nodes µs\tratio of the sums\tpages/s")
	for i, r := range results {
		fmt.Fprintf(table, "\t%s\t%.0f\t%s\t%.0f\t%.2f\t%.0f\n", sites[i].name,
			median(r.serverCPU), spread(ratios(r.serverCPU, results[0].serverCPU)),
			median(r.storeCPU), median(ratios(r.totalCPU, results[0].totalCPU)), median(r.perSecond))
	}
	check(b, table.Flush())
}

// compareRaces provokes each race in each round, with new keys. way is withLoadFunction or withPuts.
func compareRaces(b *testing.B, sites []cachingSite, way string) {
	const changes = 200 // per round
	results := make([]struct{ loads, stored, old int }, len(sites))
	for _, s := range sites {
		for server := range s.servers { // without this read, a server would start late in the first stampede
			s.connect(b, server).version(b, fmt.Sprint("first", server), way)
		}
	}
	rounds := 0
	for b.Loop() {
		rounds++
		prefix := fmt.Sprint(path.Base(b.Name()), rounds, "-")
		for i, s := range sites {
			results[i].loads += s.stampede(b, prefix+"stampede", way)
			if s.storesSlowLoad(b, prefix+"slow", way) {
				results[i].stored++
			}
			results[i].old += s.oldReads(b, numberedKeys(prefix+"changed", changes), way)
		}
	}
	b.ReportMetric(0, "ns/op")
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\t\tloads in a stampede\tslow loads stored after their invalidation\told values read")
	for i, r := range results {
		fmt.Fprintf(table, "\t%s\t%.1f\t%d of %d\t%d of %d\n",
			sites[i].name, float64(r.loads)/float64(rounds), r.stored, rounds, r.old, changes*rounds)
		if sites[i].name != "klatch" {
			continue
		}
		if r.stored > 0 || r.old > 0 {
			b.Errorf("klatch: got %+v, want no old value", r)
		}
		if way == withLoadFunction && r.loads != rounds { // a plain get waits for no load, since no put may follow
			b.Errorf("klatch: got %d loads, want %d", r.loads, rounds)
		}
	}
	check(b, table.Flush())
}

// slowly makes a load last long enough for other requests to overlap it.
const slowly = "&delay=250ms"

// stampede requests a missing key many times at once, on both servers, and returns the number of loads.
func (s cachingSite) stampede(b *testing.B, key, way string) int {
	generate(b, loadgen.Workload{Clients: fullLoad, Requests: 1}, func(client, _ int) error {
		_, err := s.connect(b, client%2).read("keys=" + key + way + slowly)
		return err
	})
	return s.Loads(key)
}

// storesSlowLoad changes and invalidates a key on one server while the other loads it. It reports whether either
// server still has the old value after that load.
func (s cachingSite) storesSlowLoad(b *testing.B, key, way string) bool {
	reader, writer := s.connect(b, 0), s.connect(b, 1)
	loaded := make(chan error, 1)
	go func() {
		_, err := reader.read("keys=" + key + way + slowly)
		loaded <- err
	}()
	for s.Loads(key) == 0 && len(loaded) == 0 {
		time.Sleep(time.Millisecond)
	}
	want := s.Change(key)
	check(b, writer.invalidate("key="+key))
	if len(loaded) > 0 {
		b.Fatalf("%s: the load ended before the invalidation: %v", s.name, <-loaded)
	}
	check(b, <-loaded)
	return reader.version(b, key, way) != want || writer.version(b, key, way) != want
}

// oldReads changes and invalidates each key on one server, and then reads it on the other, which had read it before. It
// returns how many of those reads got the old value.
func (s cachingSite) oldReads(b *testing.B, keys []string, way string) (old int) {
	reader, writer := s.connect(b, 0), s.connect(b, 1)
	for _, key := range keys {
		reader.version(b, key, way)
	}
	for _, key := range keys {
		want := s.Change(key)
		check(b, writer.invalidate("key="+key))
		if reader.version(b, key, way) != want {
			old++
		}
	}
	return old
}
