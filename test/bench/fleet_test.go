//go:build e2e && linux

package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/cookiejar"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/test/applications"
)

const (
	fleetSettling = 7 * time.Second // until the pools have closed the extra connections of their start
	fleetIdleTime = 8 * time.Second
	fleetLoadTime = 10 * time.Second
	fleetVisitors = 50 // each sends one request a second
)

// BenchmarkFleet measures what many replicas of a Go application cost on PostgreSQL, at rest and under a light load
// that is the same for every size. It prints the figures for docs/operations/capacity.md#large-clusters, and takes
// under five minutes.
func BenchmarkFleet(b *testing.B) {
	run := func(name string, f fleet) {
		b.Run(fmt.Sprint(f.size, "-", name), func(b *testing.B) { measureFleet(b, f) })
	}
	for _, size := range []int{3, 12, 32} {
		run("gossip", fleet{size: size, gossip: "127.0.0.1:0"})
		run("off", fleet{size: size, gossip: "off"})
	}
	run("off-pgbouncer", fleet{size: 64, gossip: "off", pooled: true})
}

// fleet is the replicas of an application, and their database.
type fleet struct {
	size   int
	gossip string
	pooled bool

	// Set by start.
	postgres *pgtest.Server
	urls     []string
	pids     []int
}

func measureFleet(b *testing.B, f fleet) {
	f.start(b)
	visitors := make([]*http.Client, fleetVisitors)
	for i := range visitors {
		jar, err := cookiejar.New(nil)
		check(b, err)
		visitors[i] = &http.Client{Jar: jar, Timeout: fleetLoadTime}
		check(b, f.request(visitors[i], http.MethodPost))
	}
	time.Sleep(fleetSettling)
	f.measureIdle(b)
	f.measureLoad(b, visitors)
	b.ReportMetric(0, "ns/op") // hides the duration of the run
}

func (f *fleet) start(b *testing.B) {
	var err error
	f.postgres, err = pgtest.Start("fsync = on", "max_connections = 100",
		"shared_preload_libraries = pg_stat_statements")
	check(b, err)
	b.Cleanup(f.postgres.Close)
	_, err = f.postgres.Exec("postgres", "CREATE EXTENSION pg_stat_statements")
	check(b, err)
	url, name, err := f.postgres.Database()
	check(b, err)
	if f.pooled {
		url, err = f.postgres.Bouncer("transaction", name, "max_client_conn = 1000", "default_pool_size = 20")
		check(b, err)
	}
	settings, err := json.Marshal(map[string]string{"store.url": url + "&user=" + name, "gossip": f.gossip})
	check(b, err)
	for i := range f.size {
		server := &applications.Server{Name: fmt.Sprint("n", i+1), Address: testkit.ReserveAddress(b)}
		applications.Go.StartServer(b, server, "SETTINGS="+string(settings))
		f.urls = append(f.urls, "http://"+server.Address+"/app")
		f.pids = append(f.pids, server.PID())
	}
}

func (f *fleet) measureIdle(b *testing.B) {
	f.query(b, "SELECT 0 FROM pg_stat_statements_reset()")
	time.Sleep(fleetIdleTime)
	const perSecond = `SELECT sum(%s) / extract(epoch FROM now() - min(stats_reset))
		FROM pg_stat_statements, pg_stat_statements_info WHERE query NOT LIKE '%%pg_stat_statements%%'`
	b.ReportMetric(f.query(b, fmt.Sprintf(perSecond, "calls"))/float64(f.size), "idle-statements/s/replica")
	b.ReportMetric(f.query(b, fmt.Sprintf(perSecond, "rows"))/float64(f.size), "idle-rows/s/replica")
	b.ReportMetric(f.query(b, "SELECT count(*) FROM pg_stat_activity WHERE datname <> 'postgres'"), "connections")
}

// measureLoad reports the CPU time per request, which includes the idle work.
func (f *fleet) measureLoad(b *testing.B, visitors []*http.Client) {
	replicas, database := familyCPUSeconds(b, f.pids), f.databaseCPUSeconds(b)
	requests := len(visitors) * int(fleetLoadTime.Seconds())
	pace := time.Tick(time.Second / fleetVisitors)
	var inFlight sync.WaitGroup
	for i := range requests {
		<-pace
		method := http.MethodGet
		if rand.N(100) < typicalWritePercent {
			method = http.MethodPut
		}
		inFlight.Go(func() {
			if err := f.request(visitors[i%len(visitors)], method); err != nil {
				b.Error(err)
			}
		})
	}
	inFlight.Wait()
	b.ReportMetric(1000*(familyCPUSeconds(b, f.pids)-replicas)/float64(requests), "replicas-ms/request")
	b.ReportMetric(1000*(f.databaseCPUSeconds(b)-database)/float64(requests), "database-ms/request")
}

// databaseCPUSeconds returns the CPU time of PostgreSQL and PgBouncer, including that of closed connections.
func (f *fleet) databaseCPUSeconds(b *testing.B) float64 {
	const ticksPerSecond = 100
	pids := f.postgres.PIDs()
	postmaster, err := procfs.NewProc(pids[0])
	check(b, err)
	stat, err := postmaster.Stat()
	check(b, err)
	return familyCPUSeconds(b, pids) + float64(stat.CUTime+stat.CSTime)/ticksPerSecond
}

// request sends a request to a random replica.
func (f *fleet) request(visitor *http.Client, method string) error {
	request, err := http.NewRequest(method, f.urls[rand.N(f.size)], nil)
	if err != nil {
		return err
	}
	response, err := visitor.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s %s: %s: %s", method, request.URL, response.Status, body)
	}
	return err
}

// query returns the number that a statement selects.
func (f *fleet) query(b *testing.B, sql string) float64 {
	text, err := f.postgres.Exec("postgres", sql)
	check(b, err)
	number, err := strconv.ParseFloat(text, 64)
	check(b, err)
	return number
}
