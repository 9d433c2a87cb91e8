//go:build e2e && linux

package bench

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/pgtest"
	"klatch/internal/testkit/testcluster"
	"klatch/test/applications"
)

var warmUpTime = flag.Duration("warm-up", 25*time.Second, "`time` per deployment of Tomcat, Express or Django")

// BenchmarkExpress compares klatch with connect-redis.
func BenchmarkExpress(b *testing.B) {
	deployments := []deployment{
		deployOnRedis(b, applications.Express, "connect-redis", 0),
		deployOnRedis(b, applications.Express, "connect-redis, 2 replicas", 2),
		deployOnKlatch(b, applications.Express, "klatch, 1 node", 1),
		deployOnKlatch(b, applications.Express, "klatch, 3 nodes", 3),
	}
	warmUp(b, deployments)
	compareDeployments(b, deployments, typical)
}

// BenchmarkSpringSession compares Spring Session's repositories for klatch and for Redis. Each gets one server without
// a load balancer, since more JVMs would take too long to warm up.
func BenchmarkSpringSession(b *testing.B) {
	alone := func(b *testing.B, app applications.Application, name string, store []int, env string) deployment {
		s := app.StartAlone(b, env, "JDK_JAVA_OPTIONS=-Xms1g -Xmx1g")
		return deployment{name: name, url: "http://" + s.Address, servers: []int{s.PID()}, store: store}
	}
	for _, stack := range []string{applications.Jetty.Name, applications.WebFlux.Name} {
		b.Run(stack, func(b *testing.B) {
			redis, redisPIDs := startDurableRedis(b, 0)
			node := startKlatch(b, 1)
			deployments := []deployment{
				alone(b, applications.SpringSessionOnRedis(stack), "Redis", redisPIDs, "REDIS_URL=redis://"+redis),
				alone(b, applications.SpringSession(stack), "klatch", pids(node), "KLATCH_NODES="+nodeURLs(node)),
			}
			if *beforeClients != "" {
				app := applications.SpringSession(stack)
				deployments = append(deployments, startBefore(b, app, node, "JDK_JAVA_OPTIONS=-Xms1g -Xmx1g"))
			}
			warmUp(b, deployments)
			results := takeTurns(b, deployments, typical, typicalWritePercent)
			for i, r := range results {
				b.Logf("%s: %.0f requests/s, to Redis %s; CPU µs/request %.0f server, %.0f store; %d errors, %d lost",
					deployments[i].name, median(r.perSecond), r.ratioTo(results[0]),
					median(r.serverCPU), median(r.storeCPU), r.errors, r.lost)
			}
		})
	}
}

// BenchmarkDjango compares klatch with Django's own session engines. It does not count the CPU time of PostgreSQL.
func BenchmarkDjango(b *testing.B) {
	django := djangoOnWSGI()
	drivers := pythonAlternatives(b)
	deployments := []deployment{
		deployOnRedis(b, django, "Redis", 0, drivers, "SESSIONS=redis"),
		deployOnRedis(b, django, "Redis, 2 replicas", 2, drivers, "SESSIONS=redis"),
		deployOnKlatch(b, django, "klatch, 1 node", 1),
		deployOnKlatch(b, django, "klatch, 3 nodes", 3),
		deploy(b, django, "PostgreSQL", nil, startDjangoDatabase(b)...),
	}
	warmUp(b, deployments)
	compareDeployments(b, deployments, typical)
}

// pythonAlternatives returns the environment variable that gives a Python application the other stores' libraries.
// Without the hiredis among them, redis-py would use its slower parser.
func pythonAlternatives(b *testing.B) string {
	return applications.PythonPath(b, testcluster.Binary(b, "alternatives/python"))
}

// startDjangoDatabase starts PostgreSQL with Django's tables, and returns the environment for the database engine.
func startDjangoDatabase(b *testing.B) []string {
	address, user := startDurablePostgres(b)
	database, err := url.Parse(address)
	check(b, err)
	env := []string{
		pythonAlternatives(b), "SESSIONS=database", "DATABASE_URL=" + address,
		"PGHOST=" + database.Query().Get("host"), "PGUSER=" + user,
	}
	migrateDjango(b, env...)
	return env
}

// migrateDjango creates Django's tables in the database that env names.
func migrateDjango(b *testing.B, env ...string) {
	migrate := exec.Command(testcluster.Binary(b, "python/bin/python"), "../applications/django/app.py", "migrate")
	migrate.Env = append(migrate.Environ(), env...)
	testcluster.Output(b, migrate)
}

// djangoOnWSGI avoids ASGI, under which Django would connect to Redis and PostgreSQL anew for each request.
func djangoOnWSGI() applications.Application {
	django := applications.Django
	django.Command = func(t testing.TB, s *applications.Server) *exec.Cmd {
		s.Route = s.Name // selects WSGI
		return applications.Django.Command(t, s)
	}
	return django
}

// deployment is the servers of an application, and their session store.
type deployment struct {
	name, url      string
	servers, store []int // process IDs
	sessions       int   // per browser and turn; set by warmUp
}

// deploy starts two servers behind Apache, without sticky routing. env selects their store.
func deploy(b *testing.B, app applications.Application, name string, store []int, env ...string) deployment {
	app.Balancer = "apache"
	servers, url := app.Start(b, "non-sticky", env...)
	return deployment{name: name, url: url, servers: []int{servers[0].PID(), servers[1].PID()}, store: store}
}

func deployOnRedis(b *testing.B, app applications.Application, name string, replicas int, env ...string) deployment {
	address, pids := startDurableRedis(b, replicas)
	return deploy(b, app, name, pids, append(env, "REDIS_URL=redis://"+address)...)
}

func deployOnKlatch(b *testing.B, app applications.Application, name string, size int) deployment {
	cluster := startKlatch(b, size)
	return deploy(b, app, name, pids(cluster), "KLATCH_NODES="+nodeURLs(cluster))
}

func startKlatch(b *testing.B, size int) testcluster.Cluster {
	return startCluster(b, size, defaultStore(b, size), func(*testcluster.Node) []string { return nil })
}

func nodeURLs(cluster testcluster.Cluster) string {
	var urls []string
	for _, n := range cluster {
		urls = append(urls, "http://"+n.API)
	}
	return strings.Join(urls, ",")
}

// startDurableRedis returns the address of a primary, once its replicas follow it, and the process IDs of all. Each
// syncs every write. Only a client that sends WAIT waits for the replicas, and no framework's session store does.
func startDurableRedis(b *testing.B, replicas int) (address string, pids []int) {
	durable := []string{"--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"}
	primary := testcluster.StartRedis(b, durable...)
	pids = []int{primary.PID()}
	for range replicas {
		flags := append(durable, "--replicaof", "127.0.0.1", testcluster.Port(primary.Address))
		replica := testcluster.StartRedis(b, flags...)
		replica.WaitLog("REPLICA sync: Finished with success")
		pids = append(pids, replica.PID())
	}
	return primary.Address, pids
}

func startDurablePostgres(b *testing.B) (url, user string) {
	postgres, err := pgtest.Start("fsync = on", "shared_buffers = 128MB", "autovacuum_naptime = 10s")
	check(b, err)
	b.Cleanup(postgres.Close)
	url, user, err = postgres.Database()
	check(b, err)
	return url, user
}

type sessionSize struct{ attributes, bytes int }

var typical = sessionSize{20, 100}

const typicalWritePercent = 20

// loadReport is the output of klatch bench sessions.
type loadReport struct {
	loadgen.Failures
	Operations          map[string]loadgen.Times
	Seconds             float64
	OperationsPerSecond float64
}

// load runs klatch bench sessions with two tabs per browser. Each browser goes through the given number of sessions.
func (d deployment) load(b *testing.B, size sessionSize, writePercent, browsers, sessions int) (report loadReport) {
	args := fmt.Sprintf("bench sessions -o json -t %d -ct 2 -ci 50 -ur %d -i %d -a %d -s %d -b %s",
		browsers, writePercent, sessions, size.attributes, size.bytes, d.url)
	// The exit status is 1 if a request fails, which is a result like any other.
	output, err := exec.Command(testcluster.Binary(b, "klatch"), strings.Fields(args)...).Output()
	if json.Unmarshal(output, &report) != nil || report.Operations["UPDATE"].Count == 0 {
		b.Fatalf("%s: %v: %s", d.name, err, output)
	}
	if report.Errors > report.Kinds["LOST"] {
		b.Logf("%s: %v, for example %q", d.name, report.Kinds, report.Samples)
	}
	return report
}

// fullLoad is the number of browsers during a measurement.
const fullLoad = 16

// warmUp loads the deployments in turn, and finds out how many sessions fill a turn. Most of the load is light,
// which leaves CPU time to the JIT compilers. The log shows whether throughput has leveled off.
func warmUp(b *testing.B, deployments []deployment) {
	deadline := time.Now().Add(*warmUpTime * time.Duration(len(deployments)))
	for done := false; !done; done = time.Now().After(deadline) {
		var perSecond []float64
		for i, d := range deployments {
			d.load(b, typical, typicalWritePercent, 2, fullLoad)
			got := d.load(b, typical, typicalWritePercent, fullLoad, 1)
			deployments[i].sessions = 1 + int(turnTime.Seconds()/got.Seconds)
			perSecond = append(perSecond, got.OperationsPerSecond)
		}
		b.Logf("warming up: %.0f requests/s", perSecond)
	}
}

// compareDeployments prints a table for each size. Errors and updates are totals, and the rest are medians. Ratios are
// to the first two deployments in the same round, which are one Redis, and Redis with two replicas.
func compareDeployments(b *testing.B, deployments []deployment, sizes ...sessionSize) {
	for _, size := range sizes {
		b.Run(fmt.Sprintf("%dx%d", size.attributes, size.bytes), func(b *testing.B) {
			results := takeTurns(b, deployments, size, typicalWritePercent)
			table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
			fmt.Fprintln(table, "\t\trequests/s\tto one Redis (range)\tto three\tread ms p50, p99\t"+
				"write ms p50, p99\tCPU µs/request servers, store\terrors\tlost updates")
			for i, r := range results {
				fmt.Fprintf(table, "\t%s\t%s\n", deployments[i].name, r.row(results[0], results[1]))
			}
			check(b, table.Flush())
		})
	}
}

// takeTurns loads each deployment once per round. The order is random, because a store's background work can spill
// into the next turn.
func takeTurns(b *testing.B, deployments []deployment, size sessionSize, writePercent int) []turns {
	results := make([]turns, len(deployments))
	for b.Loop() {
		for _, i := range rand.Perm(len(deployments)) {
			results[i].measure(b, deployments[i], size, writePercent)
		}
	}
	b.ReportMetric(0, "ns/op") // hides the duration of a round
	return results
}

// turns has the results of a deployment, with one element per round.
type turns struct {
	perSecond                            []float64
	serverCPU, storeCPU, totalCPU        []float64 // in µs per request
	readP50, readP99, writeP50, writeP99 []float64
	errors, lost, updates                int
}

func (t *turns) measure(b *testing.B, d deployment, size sessionSize, writePercent int) {
	servers, store := familyCPUSeconds(b, d.servers), familyCPUSeconds(b, d.store)
	got := d.load(b, size, writePercent, fullLoad, d.sessions)
	requests := got.OperationsPerSecond * got.Seconds
	serverCPU := 1e6 * (familyCPUSeconds(b, d.servers) - servers) / requests
	storeCPU := 1e6 * (familyCPUSeconds(b, d.store) - store) / requests
	t.serverCPU = append(t.serverCPU, serverCPU)
	t.storeCPU = append(t.storeCPU, storeCPU)
	t.totalCPU = append(t.totalCPU, serverCPU+storeCPU)
	t.perSecond = append(t.perSecond, got.OperationsPerSecond)

	reads, writes := got.Operations["REFRESH"], got.Operations["UPDATE"]
	t.readP50 = append(t.readP50, reads.P50)
	t.readP99 = append(t.readP99, reads.P99)
	t.writeP50 = append(t.writeP50, writes.P50)
	t.writeP99 = append(t.writeP99, writes.P99)
	t.errors += got.Errors - got.Kinds["LOST"]
	t.lost += got.Kinds["LOST"]
	t.updates += writes.Count
}

// ratios divides two series round by round.
func ratios(dividends, divisors []float64) (quotients []float64) {
	for round, dividend := range dividends {
		quotients = append(quotients, dividend/divisors[round])
	}
	return quotients
}

func (t *turns) ratioTo(baseline turns) string {
	rounds := ratios(t.perSecond, baseline.perSecond)
	return fmt.Sprintf("%.2f (%.2f to %.2f)", median(rounds), slices.Min(rounds), slices.Max(rounds))
}

func (t *turns) row(single, replicated turns) string {
	return fmt.Sprintf("%.0f\t%s\t%s\t%.1f, %.0f\t%.1f, %.0f\t%.0f, %.0f\t%d\t%d of %d",
		median(t.perSecond), t.ratioTo(single), t.ratioTo(replicated),
		median(t.readP50), median(t.readP99), median(t.writeP50), median(t.writeP99),
		median(t.serverCPU), median(t.storeCPU), t.errors, t.lost, t.updates)
}

// familyCPUSeconds returns the CPU time of some processes and their children, such as Gunicorn's workers.
func familyCPUSeconds(b *testing.B, pids []int) (sum float64) {
	all, err := procfs.AllProcs()
	check(b, err)
	for _, process := range all {
		stat, _ := process.Stat() // zero if the process has just exited
		if slices.Contains(pids, stat.PID) || slices.Contains(pids, stat.PPID) {
			sum += processCPUTime(stat.PID).Seconds()
		}
	}
	return sum
}

// processCPUTime reads the clock of clock_getcpuclockid(3), because /proc counts only whole ticks of 10 ms.
func processCPUTime(pid int) time.Duration {
	const schedulerClock = 2
	var used unix.Timespec
	_ = unix.ClockGettime(int32(^pid<<3|schedulerClock), &used) // zero if the process has just exited
	return time.Duration(used.Nano())
}
