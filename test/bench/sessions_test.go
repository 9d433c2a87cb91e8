//go:build e2e && linux

package bench

import (
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"testing"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// BenchmarkRedisSessions compares klatch with Redis as the session store of two Go programs. It counts how many
// concurrent updates of one session survive, and measures reads.
func BenchmarkRedisSessions(b *testing.B) {
	redis := testcluster.StartRedis(b).Address
	onSCS := startSCSSite(b, "go-scs", 2, redis)
	onKlatch := startKlatchSite(b, "go-klatch", 2, testcluster.SQLite(b))
	for _, s := range []site{onKlatch, onSCS} {
		b.Run("updates/"+s.name, s.countKeptUpdates)
	}

	var contenders []contender
	for _, s := range []site{onSCS, onKlatch} {
		cookie := newVisitor(b, s.urls[0]).Client.Jar.Cookies(&url.URL{Scheme: "http", Host: "127.0.0.1"})[0]
		contenders = append(contenders, contender{s.name, s.pids, func(b *testing.B, _ string) sample {
			return runWrk(b, "wrk", "-c16", "-H", "Cookie: "+cookie.String(), s.urls[0]+readPath)
		}})
	}
	compare(b, contenders, "reads")
}

// countKeptUpdates sets different values of a new session in concurrent requests, and reports how many survive.
func (s site) countKeptUpdates(b *testing.B) {
	const updates = 20
	kept := 0
	for b.Loop() {
		v := newVisitor(b, s.urls[0])
		// Each value is read where it was written. Responses can arrive out of order and leave the visitor with an
		// older cookie, and the other server may then be slightly behind.
		url := func(route string, i int) string {
			return fmt.Sprintf("%s/%s?name=v%d&work=30", s.urls[i%len(s.urls)], route, i)
		}
		generate(b, loadgen.Workload{Clients: updates, Requests: 1}, func(i, _ int) error {
			return v.get(url("count", i), nil)
		})
		for i := range updates {
			var count int
			check(b, v.get(url("look", i), &count))
			kept += count
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(kept)/float64(b.N), fmt.Sprint("kept-of-", updates))
}

// BenchmarkSessionStores measures a Go application on each store, and with scs on Redis. Each client has its own
// session, and stays with one web server. The CPU time excludes that of PostgreSQL and Redis.
func BenchmarkSessionStores(b *testing.B) {
	database, user := startDurablePostgres(b)
	redis := func(fsync string) string {
		return testcluster.StartRedis(b, "--appendonly", "yes", "--appendfsync", fsync).Address
	}
	var contenders []contender
	for _, s := range []site{
		startKlatchSite(b, "SQLite, 3 nodes", 3, testcluster.SQLite(b)),
		startKlatchSite(b, "cluster:, 1 node", 1, embedded),
		startKlatchSite(b, "cluster:, 3 nodes", 3, embedded),
		startKlatchSite(b, "PostgreSQL, 3 nodes", 3, database+"&user="+user),
		startSCSSite(b, "scs, appendfsync everysec", 3, redis("everysec")),
		startSCSSite(b, "scs, appendfsync always", 3, redis("always")),
	} {
		visitors := make([]visitor, 48)
		for i := range visitors {
			visitors[i] = newVisitor(b, s.urls[i%len(s.urls)])
		}
		contenders = append(contenders, contender{s.name, s.pids, func(b *testing.B, load string) sample {
			return generate(b, loadgen.Workload{Clients: len(visitors), Duration: turnTime}, func(i, n int) error {
				path := readPath
				if load == "saves" || load == "mixed" && n%2 == 0 {
					path = savePath
				}
				return visitors[i].get(s.urls[i%len(s.urls)]+path, nil)
			})
		}})
	}
	compare(b, contenders, "reads", "saves", "mixed")
}

// site is a set of web servers that share their sessions.
type site struct {
	name string
	urls []string
	pids []int
}

// add waits for a web server, and adds it to the site.
func (s *site) add(server *testcluster.Process, address string) {
	server.WaitListening(address)
	s.urls = append(s.urls, "http://"+address)
	s.pids = append(s.pids, server.PID())
}

func startKlatchSite(b *testing.B, name string, size int, store string) site {
	self, err := os.Executable()
	check(b, err)
	cluster := startCluster(b, size, store, func(n *testcluster.Node) []string {
		n.Program = self
		return nil
	})
	s := site{name: name}
	for _, n := range cluster {
		s.add(n.Process, n.App)
	}
	return s
}

func startSCSSite(b *testing.B, name string, size int, redis string) site {
	s := site{name: name}
	for range size {
		address := testkit.ReserveAddress(b)
		s.add(testcluster.Start(b, exec.Command(os.Args[0], "scs", address, redis)), address)
	}
	return s
}

const (
	readPath = "/look?name=visits"
	savePath = "/count?name=visits&work=0"
)

// visitor is a browser. It sends its latest cookie to every port on 127.0.0.1, so the servers of a site look like one.
// This matters because klatch's cookie carries the session version.
type visitor struct{ *loadgen.Runner }

// newVisitor returns a visitor with a new session.
func newVisitor(b *testing.B, server string) visitor { return visitorFrom(b, server+savePath) }

// visitorFrom returns a visitor with the cookies that a first page has set.
func visitorFrom(b *testing.B, url string) visitor {
	jar, err := cookiejar.New(nil)
	check(b, err)
	client := &http.Client{Jar: jar, Transport: &http.Transport{}, Timeout: testcluster.Timeout}
	b.Cleanup(client.CloseIdleConnections)
	v := visitor{&loadgen.Runner{Context: b.Context(), Client: client}}
	check(b, v.get(url, nil))
	return v
}

// get requests a page, and decodes it as JSON unless result is nil.
func (v visitor) get(url string, result any) error {
	_, err := v.Try(v.Context, loadgen.Request{URL: url, JSON: result})
	return err
}
