//go:build e2e && linux

package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"klatch/internal/testkit/testcluster"
)

// mapBound is how long a node may take to follow a failover. The simulated servers do not announce it, so nodes poll.
const mapBound = 3 * time.Second

// bucket is a way to set up Couchbase.
type bucket struct {
	servers, replicas int
	fast              bool // durability=fast
}

// buckets is indexed by the tens of a seed, modulo its length. The manual advises the first two.
var buckets = []bucket{
	{servers: 3, replicas: 2},
	{servers: 1},
	{servers: 3, replicas: 1},
	{servers: 3, replicas: 2, fast: true},
	{servers: 1, fast: true},
}

// couchbase is a simulated Couchbase cluster. It advertises loopback addresses, so each machine reaches it through
// relays on the same loopback ports.
type couchbase struct {
	*testcluster.Couchbase
	bucket
	site         *site
	passwordFile string
}

func startCouchbase(s *site) *couchbase {
	db := &couchbase{bucket: buckets[int(s.seed/10)%len(buckets)], site: s}
	s.logf("Couchbase: %+v", db.bucket)
	db.Couchbase = testcluster.StartCouchbaseCluster(s.t, db.servers, db.replicas)
	db.Control("lag 4s") // as on a busy server, so that every crash has writes to lose
	if db.fast {
		db.URL += "?durability=fast"
	}
	db.passwordFile = filepath.Join(s.dir, "password")
	s.write(db.passwordFile, "password")
	return db
}

func (db *couchbase) connect(m *machine) {
	for _, address := range db.Addresses {
		relay(db.site, m, address, func() (net.Conn, error) { return net.Dial("tcp", address) })
	}
}

func (db *couchbase) flags(*machine) []string {
	return []string{"--store=" + db.URL, "--store.user=Administrator", "--store.password-file=" + db.passwordFile}
}

// warnings returns the problems that nodes list while all servers are up.
func (db *couchbase) warnings() []string {
	if db.replicas == 1 {
		return []string{"store-unsafe"}
	}
	return nil
}

// do sends a command to one server.
func (db *couchbase) do(command string, server int) {
	db.site.logf("Couchbase: %s %d", command, server)
	db.Control(fmt.Sprint(command, " ", server))
}

// doAll sends a command to each server.
func (db *couchbase) doAll(command string) {
	for server := range db.servers {
		db.do(command, server)
	}
}

func (db *couchbase) anyServer() int { return db.site.random.IntN(db.servers) }

// couchbaseFaults are the failures of Couchbase's own servers.
var couchbaseFaults = []action{
	couchbaseFault("crash", 1, (*couchbase).crash),
	couchbaseFault("a server is down", 3, (*couchbase).serverDown),
	couchbaseFault("failover and rebalance", 3, (*couchbase).failOver),
	couchbaseFault("full bucket", 1, (*couchbase).fill),
	couchbaseFault("a node starts during a restart", 1, (*couchbase).startDuringRestart),
}

// couchbaseFault returns an action that runs fault under the load of a ledger, and then audits that.
func couchbaseFault(name string, minServers int, fault func(*couchbase, *ledger)) action {
	return action{
		name:   "Couchbase: " + name,
		stores: onCouchbase,
		when:   func(s *site) bool { return s.database.(*couchbase).servers >= minServers },
		run: func(s *site) {
			load := startLedger(s)
			s.sleep(time.Second)
			fault(s.database.(*couchbase), load)
			load.audit()
		},
	}
}

// withCouchbaseFaults extends a profile for a site on Couchbase.
func withCouchbaseFaults(p profile, s *site) profile {
	db, ok := s.database.(*couchbase)
	if !ok {
		return p
	}
	p.actions = slices.Concat(p.actions, couchbaseFaults)
	if db.fast { // the other counters may lose their latest increments
		p.workloads = []workload{deletions, func(c *clients) { c.addCounters(lockedCounter, transactionCounter) }}
	}
	return p
}

// couchbaseFailures is a script that injects each of the couchbaseFaults once.
func (s *site) couchbaseFailures() {
	s.boot()
	s.clients.start(boundedCounters)
	for _, fault := range couchbaseFaults {
		s.perform(fault)
	}
	s.clients.finish()
}

// crash restarts a server before it is failed over, so that it resumes from its disk.
func (db *couchbase) crash(*ledger) {
	server := db.anyServer()
	db.do("crash", server)
	db.site.sleep(pick(db.site, 0, time.Second))
	db.do("start", server)
}

// breakServer crashes or freezes a server.
func (db *couchbase) breakServer() (server int, repair func()) {
	server = db.anyServer()
	commands := pick(db.site, [2]string{"crash", "start"}, [2]string{"freeze", "thaw"})
	db.do(commands[0], server)
	return server, func() { db.do(commands[1], server) }
}

// serverDown leaves a broken server in the cluster map. A node that starts now may have to wait for its own records,
// but it must say why.
func (db *couchbase) serverDown(*ledger) {
	_, repair := db.breakServer()
	db.wantPartialOutage()
	m := pick(db.site, db.site.servers()...)
	db.site.kill(m)
	db.site.start(m)
	db.site.wantProblem("store-partial", "store-down")
	repair()
}

// wantPartialOutage requires that every node reports the outage, completes some writes, and fails the others promptly.
func (db *couchbase) wantPartialOutage() {
	const writes = 30
	s := db.site
	s.wantProblem("store-partial")
	s.awaitReady(s.nodes()...)
	for _, p := range s.processes() {
		failed := 0
		for i := range writes {
			_, err := p.call(probeTimeout, http.MethodPut, fmt.Sprint(apiPort, "/v1/documents/spread", i), payload(20))
			if errors.Is(err, context.DeadlineExceeded) {
				s.violation("a write hangs in an outage that %s knows of: %v", p.name, err)
				return
			}
			if err != nil {
				failed++
			}
		}
		if failed == 0 || failed == writes {
			s.violation("%d of %d writes on %s failed in a partial outage, want some", failed, writes, p.name)
		}
	}
}

// failOver fails a server over, and adds it back. With two replicas, no request may fail after the failover.
func (db *couchbase) failOver(load *ledger) {
	s := db.site
	server, repair := db.breakServer()
	s.sleep(pick(s, 0, 2*time.Second))
	db.do("failover", server)
	s.sleep(mapBound)
	if db.replicas == 1 {
		db.wantPartialOutage()
	} else {
		load.forbidFailures()
		s.sleep(2 * time.Second)
		s.wantProblem("store-unsafe")
	}
	repair()
	s.logf("Couchbase: rebalance")
	db.Control("rebalance")
	s.sleep(mapBound)
	load.forbidFailures()
	s.sleep(time.Second)
	for _, warning := range db.warnings() {
		s.wantProblem(warning)
	}
}

// fill exhausts the bucket's memory. Deletions must still work, since they are the way out.
func (db *couchbase) fill(load *ledger) {
	s := db.site
	p := s.clients.anyNode()
	// Logging out everywhere is no deletion: it stores a revocation.
	apis := slices.DeleteFunc(slices.Clone(churnAPIs), func(api churnAPI) bool {
		return api.name == "logout everywhere"
	})
	var ids []string
	for _, api := range apis {
		id, err := api.create(p)
		s.check(err)
		ids = append(ids, id)
	}
	db.Control("fill")
	s.wantProblem("store-full", "store-read-only")
	for i, api := range apis {
		// For its first seconds, a document cannot go without a tombstone.
		s.await(api.name+" in a full bucket", func() error { return api.remove(p, ids[i]) })
		load.expectGone(api, ids[i])
	}
	db.Control("free")
}

// startDuringRestart starts a node while the servers do not have the bucket yet. It must wait for them.
func (db *couchbase) startDuringRestart(*ledger) {
	s := db.site
	m := pick(s, s.servers()...)
	s.stop(m)
	db.doAll("crash")
	db.doAll("boot")
	s.wantProblem("store-down")
	s.start(m)
	s.sleep(2 * time.Second)
	db.doAll("warm-up")
	s.sleep(time.Second)
	db.doAll("serve")
}

// wantProblem requires that every node lists one of the problems within longFault.
func (s *site) wantProblem(kinds ...string) {
	s.t.Helper()
	deadline := time.Now().Add(longFault)
	for _, p := range s.processes() {
		for {
			listed, err := p.problems()
			if len(without(kinds, listed...)) < len(kinds) {
				break
			}
			if time.Now().After(deadline) {
				s.violation("problems of %s = %v, %v, want %s", p.name, listed, err, strings.Join(kinds, " or "))
			}
			s.sleep(200 * time.Millisecond)
		}
	}
}
