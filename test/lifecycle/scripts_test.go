//go:build e2e && linux

package lifecycle

import (
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// TestScripts runs fixed sequences on the same sites as the profiles, for what random actions cannot assert.
func TestScripts(t *testing.T) {
	t.Parallel()
	for _, script := range []struct {
		name     string
		store    storeKind
		quarters int64 // see reserveCPU
		run      func(*site)
	}{
		{"Couchbase failures", onCouchbase, 1, (*site).couchbaseFailures},
		{"bootstrap", onCluster, 1, (*site).bootstrapWithDefaults},
		{"restore drill", onCluster, 2, (*site).restoreDrill},
		{"copies with the same secret", onCluster, 2, (*site).copiesWithSameSecret},
		{"gray network", onCluster, 1, (*site).grayNetwork},
		{"hung disk", onCluster, 1, (*site).hungLeaderDisk},
		{"silent connections on cluster", onCluster, 2, (*site).silentConnections},
		{"silent connections on Couchbase", onCouchbase, 1, (*site).silentConnections},
		{"silent connections on etcd", onEtcd, 1, (*site).silentConnections},
		{"silent connections on PostgreSQL", onPostgres, 1, (*site).silentConnections},
		{"broken link", onPostgres, 1, (*site).brokenLink},
		{"partitioned logout", onSQLite, 1, (*site).partitionedLogout},
		{"partitioned PHP session", onSQLite, 1, (*site).partitionedCart},
		{"paused lock holder", onCouchbase, 1, (*site).pausedLockHolder},
		{"killed lock holder", onSQLite, 1, (*site).killedLockHolder},
		{"brief return on cluster", onCluster, 2, (*site).briefReturn},
		{"brief return on Couchbase", onCouchbase, 1, (*site).briefReturn},
		{"brief return on etcd", onEtcd, 1, (*site).briefReturn},
		{"brief return on PostgreSQL", onPostgres, 1, (*site).briefReturn},
		{"brief return on SQLite", onSQLite, 1, (*site).briefReturn},
		{"failover after a crash", onPostgres, 1, (*site).failOverAfterCrash},
		{"rolling restart", onCluster, 2, behindHAProxy(func(s *site) { s.restartEach(false) })},
		{"blue-green", onCluster, 3, behindHAProxy((*site).replaceAtOnce)},
		{"scale at once", onCluster, 4, behindHAProxy((*site).scaleAtOnce)},
		{"scale one by one", onCluster, 4, behindHAProxy((*site).scaleOneByOne)},
	} {
		t.Run(script.name, func(t *testing.T) {
			t.Parallel()
			reserveCPU(t, script.quarters)
			script.run(newSite(t, script.store, 0))
		})
	}
}

func (s *site) wantIn(what, got, want string) {
	s.t.Helper()
	if !strings.Contains(got, want) {
		s.violation("%s = %s, want %q in it", what, got, want)
	}
}

// wantStatus sends a request, whose response must have the given status.
func (s *site) wantStatus(want int, m *machine, method, portAndPath string, headers ...string) response {
	s.t.Helper()
	got, err := m.process.call(requestTimeout, method, portAndPath, "", headers...)
	if got.status != want {
		s.violation("%s %s on %s = %s, %v, want %d", method, portAndPath, m, got, err, want)
	}
	return got
}

// total returns the sum of a metric over some nodes.
func (s *site) total(metric string, machines ...*machine) (total int64) {
	s.t.Helper()
	for _, m := range machines {
		metrics, err := scrape(m.ip)
		s.check(err)
		value, err := metrics.sum(metric)
		s.check(err)
		total += int64(value)
	}
	return total
}

// Metrics that show how far a request has come.
const (
	sessionLoaded = "klatch_near_reads_total"
	lockTaken     = `klatch_locks_total{event="taken"`
	lockAwaited   = `klatch_locks_total{event="waited"`
)

// beginAdd calls addInSession in the background, and returns when a metric of the node has risen.
func (s *site) beginAdd(m *machine, cookie string, takes time.Duration, metric string) (wait func() (int, error)) {
	s.t.Helper()
	p, before := m.process, s.total(metric, m)
	wait = sync.OnceValues(func() (int, error) { return addInSession(p, cookie, takes) })
	s.clients.running.Go(func() { _, _ = wait() }) // the caller gets the same result
	s.await("the request to begin", func() error { return atLeast(metric, s.total(metric, m), before+1) })
	return wait
}

// awaitServing waits until each node is ready and has completed ten writes in a row.
func (s *site) awaitServing(machines ...*machine) {
	s.t.Helper()
	for _, m := range machines {
		s.await(m.name+" to serve", func() error {
			for range 10 {
				if err := m.process.checkWrite(); err != nil {
					return err
				}
			}
			return m.process.checkReady()
		})
	}
}

// bootstrapWithDefaults follows docs/operations/stores.md#the-embedded-store, in which the nodes choose their own
// addresses.
func (s *site) bootstrapWithDefaults() {
	a, b, c := s.newMachine(false), s.newMachine(false), s.newMachine(false)
	s.wantIn("klatch init", s.klatch(a, "init", a.data()), "klatch serve --store cluster:"+a.data()+" --join ")
	for _, m := range []*machine{b, c} {
		s.shell("install", "-D", "-m600", a.secretFile(), m.secretFile())
	}
	for _, m := range s.machines {
		m.process = s.launch(m, exec.Command(s.program("klatch"), "serve", "--store", "cluster:"+m.data(),
			"--join", a.ip+","+b.ip+","+c.ip, "--name", m.name, "--drain-grace=0s")) // the machines share a hostname
	}
	for _, m := range s.machines {
		s.await("three voters", func() error {
			status, err := s.try(m, "klatch", "status")
			if !strings.Contains(status, "any one of them may fail") {
				return errors.New(status)
			}
			return err
		})
	}
	const document = "http://127.0.0.1" + apiPort + "/v1/documents/greeting"
	a.net.Command(s.t, "", "curl", "-sSf", "-X", "PUT", "-d", "hello", document)
	read := c.net.Command(s.t, "", "curl", "-sSf", "-H", "Klatch-Client: test", document)
	s.wantIn("the document on "+c.name, read, "hello")
	s.wantIn("the second klatch init", s.klatch(a, "init", a.data()), "exists already")
	s.stop(a, b, c)
}

// bootWithApplication starts three voters and a node that holds no data. It returns the voters, leader first.
func (s *site) bootWithApplication() []*machine {
	s.boot()
	s.start(s.newMachine(true))
	s.awaitHealthy()
	return s.awaitTolerance()
}

// grayNetwork checks that a node keeps serving while it can reach a healthy voter. A node that cannot must fail closed,
// and become ready only once its store works again.
func (s *site) grayNetwork() {
	voters := s.bootWithApplication()
	s.cut(voters[:1], voters[1])
	s.awaitServing(s.nodes()...)
	s.heal()
	s.awaitHealthy()

	leader := s.awaitTolerance()[0]
	others := without(s.nodes(), leader)
	cookie := s.newCookie(leader.process)
	s.isolate(leader, others)
	s.sleep(stalenessBound)
	s.awaitServing(others...)
	s.wantStatus(http.StatusServiceUnavailable, leader, http.MethodGet, appPort+"/app", "Cookie", cookie)
	s.await("a report", func() error { return leader.process.shows("/readyz", `"isolated"`) })
	s.wantStatus(http.StatusServiceUnavailable, leader, http.MethodGet, appPort+"/readyz")
	s.heal()
	s.awaitReady(leader)
	for range 20 {
		s.wantStatus(http.StatusCreated, leader, http.MethodPost, appPort+"/app")
	}
}

// hungLeaderDisk checks that all nodes keep serving while the leader's disk hangs, and that the leader names its disk
// wherever an operator looks. A leader that is stopped with a hung disk must leave, name the disk and report a failure.
func (s *site) hungLeaderDisk() {
	leader := s.bootWithApplication()[0]
	thaw := leader.disk.freeze()
	s.awaitServing(s.nodes()...)
	s.await("reports of the disk", func() error {
		return errors.Join(
			leader.process.shows("/readyz", `"disk-slow"`),
			leader.process.shows("/v1/cluster", "the disk of "+leader.data()),
			leader.process.shows("/metrics", `klatch_problem{problem="disk-slow"} 1`),
		)
	})
	status, _ := s.try(leader, "klatch", "status") // it exits with status 1 if there is a problem
	s.wantIn("klatch status", status, "the disk of "+leader.data())
	thaw()
	s.awaitHealthy()

	leader = s.awaitTolerance()[0]
	thaw = leader.disk.freeze()
	leader.process.mayExit.Store(true)
	leader.process.Signal(syscall.SIGTERM)
	leader.process.WaitLog("has not closed its data: check the disk")
	s.awaitServing(without(s.nodes(), leader)...)
	thaw()
	if leader.process.Wait() == nil {
		s.violation("exit status of %s = 0, want a failure", leader)
	}
	s.start(leader)
	s.settle()
}

// partitionedLogout ends sessions that a partitioned node has cached. The responses must name that node as unconfirmed,
// and it must neither save a request that was already running nor serve the sessions beyond the staleness bound.
func (s *site) partitionedLogout() {
	s.boot()
	s.awaitHealthy()
	victim, others := s.victim()
	created, err := callJSON[struct{ ID, Secret string }](victim.process, http.MethodPost, "/v1/sessions", "{}")
	s.check(err)
	login, err := logIn(victim.process)
	s.check(err)
	user, revoked, _ := strings.Cut(login, "/")
	s.check(readSession(victim.process, login))

	wait := s.beginAdd(victim, "klatch="+created.Secret, 2*time.Second, sessionLoaded)
	s.isolate(victim, others)
	for _, path := range []string{"/v1/sessions/" + created.ID, "/v1/users/" + user + "/sessions"} {
		got := s.wantStatus(http.StatusNoContent, others[0], http.MethodDelete, apiPort+path)
		s.wantIn("Klatch-Unconfirmed", got.header.Get("Klatch-Unconfirmed"), victim.name)
	}
	s.sleep(stalenessBound)
	if _, err := wait(); !errors.Is(err, errNotFound) {
		s.violation("save after the logout = %v, want not found", err)
	}
	for _, m := range s.nodes() {
		for _, id := range []string{created.ID, revoked} {
			s.wantStatus(http.StatusNotFound, m, http.MethodGet, apiPort+"/v1/sessions/"+id+"?consistency=local")
		}
	}
}

// addToCart is a PHP request with session locking. Its arguments are the address of a node and an item.
const addToCart = `ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://$argv[1]");
ini_set('redis.session.locking_enabled', '1');
session_id('cart');
session_start();
$_SESSION['cart'][] = $argv[2];
echo implode(' ', $_SESSION['cart']);`

// partitionedCart changes a session with phpredis on both sides of a new partition. No change may be lost.
func (s *site) partitionedCart() {
	s.boot()
	s.awaitHealthy()
	add := func(m *machine, item string) string {
		return m.net.Command(s.t, "", "php", "-r", addToCart, m.ip+redisPort, item)
	}
	victim, others := s.victim()
	add(victim, "ink")
	s.cut(others, victim)
	add(others[0], "pen")
	s.wantIn("the cart", add(victim, "book"), "ink pen book")
}

// pausedLockHolder pauses the holder of a lock until another node has taken over, and resumes it behind a partition.
// It must not overwrite the newer write, nor flood the store or its peers when it returns.
func (s *site) pausedLockHolder() {
	s.flags = append(s.flags, "--session.mode=sticky", "--session.locking=exclusive")
	s.boot()
	s.awaitHealthy()
	holder, others := s.victim()
	cookie := s.newCookie(holder.process)
	wantAdd := func(m *machine, want int) {
		if got, err := addInSession(m.process, cookie, 0); err != nil || got != want {
			s.violation("increment on %s = %d, %v, want %d", m, got, err, want)
		}
	}
	work := func() int64 {
		all := s.nodes()
		return s.total("klatch_store_operations_total", all...) + s.total("klatch_bus_batches_total", all...)
	}
	wantAdd(holder, 1) // a sticky node keeps the lock
	wait := s.beginAdd(holder, cookie, 4*time.Second, sessionLoaded)
	before, began := work(), time.Now()
	resume := s.pause(holder)
	wantAdd(others[0], 2)
	s.isolate(holder, others)
	resume()
	_, err := wait()
	s.wantIn("the paused request", fmt.Sprint(err), "lock-lost")
	wantAdd(holder, 3)
	s.heal()
	s.awaitHealthy()
	const floodRate = 200 // several times what the probes cause
	rate := float64(work()-before) / time.Since(began).Seconds()
	s.logf("%.0f store operations and batches per second", rate)
	if rate > floodRate {
		s.violation("store operations and batches per second = %.0f, want at most %d", rate, floodRate)
	}
}

// killedLockHolder kills the holder of a lock while two nodes wait for it. They are partitioned from each other, so the
// store alone must give them the lock one at a time.
func (s *site) killedLockHolder() {
	s.flags = append(s.flags, "--session.locking=exclusive", "--session.lock-wait=30s")
	s.boot()
	s.awaitHealthy()
	holder, waiters := s.victim()
	cookie := s.newCookie(holder.process)
	s.beginAdd(holder, cookie, time.Minute, lockTaken)
	s.isolate(waiters[0], waiters[1:])
	waitA := s.beginAdd(waiters[0], cookie, 500*time.Millisecond, lockAwaited)
	waitB := s.beginAdd(waiters[1], cookie, 500*time.Millisecond, lockAwaited)
	s.kill(holder)
	a, errA := waitA()
	b, errB := waitB()
	if err := errors.Join(errA, errB); err != nil || min(a, b) != 1 || max(a, b) != 2 {
		s.violation("increments of the waiters = %d and %d, %v; want 1 and 2", a, b, err)
	}
}
