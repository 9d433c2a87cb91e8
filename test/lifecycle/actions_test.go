//go:build e2e && linux

package lifecycle

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"klatch/internal/secret"
)

// operations are the routine actions of an operator or orchestrator. They wait only for /readyz and for process exit,
// which shows that no other precautions are needed.
var operations = []action{
	{name: "add a server", when: fewerServersThan(6), run: func(s *site) { s.add(1) }},
	{name: "add two servers", when: fewerServersThan(5), run: func(s *site) { s.add(2) }},
	{name: "stop a server and keep its disk", run: func(s *site) { s.retire(1, true) }},
	{name: "stop a server and delete its disk", run: func(s *site) { s.retire(1, false) }},
	{name: "stop two servers and delete their disks", run: func(s *site) { s.retire(2, false) }},
	{
		name: "start a server that was stopped long ago",
		when: func(s *site) bool { return len(s.stopped()) > 0 && len(s.servers()) < 6 },
		run:  func(s *site) { s.start(s.stopped()[0]) },
	},
	{name: "blue/green", run: (*site).blueGreen},
	{name: "scale to one and back", run: (*site).scaleToOne},
	{name: "rolling restart", run: func(s *site) { s.restartEach(false) }},
	{name: "rolling restart at new addresses", run: func(s *site) { s.restartEach(true) }},
	{name: "full stop", run: func(s *site) { s.restartAll(false) }},
	{name: "full stop and new addresses", run: func(s *site) { s.restartAll(true) }},
	{name: "backup and restore", stores: onCluster | onPostgres | onSQLite, run: (*site).backUpAndRestore},
	{name: "rotate the cluster secret", run: (*site).rotateSecret},
	{
		name: "rotate the store key", stores: onCluster | onPostgres | onSQLite,
		when: func(s *site) bool { return s.keyFile != "" }, run: (*site).rotateStoreKey,
	},
	{name: "deploy applications", run: func(s *site) { s.deployApplications(s.stop) }},
	{name: "deploy applications and kill the old ones", run: func(s *site) { s.deployApplications(s.kill) }},
	{name: "cron jobs", stores: onPostgres | onSQLite | onCouchbase, run: (*site).runCronJobs},
}

func fewerServersThan(n int) func(*site) bool {
	return func(s *site) bool { return len(s.servers()) < n }
}

// add starts servers with empty disks and waits until they are ready.
func (s *site) add(count int) {
	var added []*machine
	for range count {
		added = append(added, s.newMachine(false))
	}
	s.start(added...)
	s.awaitReady(added...)
}

// stopAll shuts machines down gracefully, either all at once or one by one, and calls after for those that have exited.
func (s *site) stopAll(machines []*machine, after func(...*machine)) {
	if pick(s, true, false) {
		s.stop(machines...)
		after(machines...)
		return
	}
	pause := pick(s, 0, time.Second, 3*time.Second)
	for _, m := range machines {
		s.stop(m)
		after(m)
		s.sleep(pause)
	}
}

func keepDisks(...*machine) {}

// retire stops servers, lets the rest run for a while, and then scales back up if fewer than three remain.
func (s *site) retire(count int, keepDisk bool) {
	after := s.discard
	if keepDisk {
		after = keepDisks
	}
	s.stopAll(shuffled(s, s.servers())[:count], after)
	s.settle()
	s.clients.verify()
	if missing := 3 - len(s.servers()); missing > 0 {
		s.add(missing)
	}
}

// blueGreen replaces all servers with three new ones.
func (s *site) blueGreen() {
	old := shuffled(s, s.servers())
	s.add(3)
	s.stopAll(old, s.discard)
}

func (s *site) scaleToOne() { s.retire(len(s.servers())-1, false) }

func (s *site) restartEach(newAddresses bool) {
	for _, m := range shuffled(s, s.nodes()) {
		s.stop(m)
		if newAddresses {
			s.readdress(m)
		}
		s.start(m)
		s.awaitReady(m)
	}
}

func (s *site) restartAll(newAddresses bool) {
	all := s.nodes()
	s.stopAll(shuffled(s, all), keepDisks)
	if newAddresses {
		for _, m := range all {
			s.readdress(m)
		}
	}
	s.start(shuffled(s, all)...)
}

// rollBack rewinds the store. save captures its state, and after further writes, load restores it. No node may serve
// the discarded state beyond the staleness bound.
func (s *site) rollBack(save, load func()) {
	var rollBackModel func()
	s.clients.paused(func() {
		save()
		rollBackModel = s.clients.checkpoint()
	})
	s.sleep(3 * time.Second)
	s.clients.paused(func() {
		s.clients.verifyCaches()
		load()
		rollBackModel()
		s.settle()
		s.sleep(stalenessBound)
		s.clients.verifyCaches()
	})
}

func (s *site) backUpAndRestore() {
	file := filepath.Join(s.dir, "klatch.backup")
	m := pick(s, s.servers()...)
	s.rollBack(
		func() { s.klatch(m, "store", "backup", file) },
		func() { s.klatch(m, append([]string{"store", "restore", "--replace", file}, s.storeFlags(m)...)...) },
	)
}

// moveToPostgres follows docs/operations/backup.md#migrating-to-another-store. It is not in operations, because it runs
// as the final action for a third of the cluster: seeds.
var moveToPostgres = action{name: "move to PostgreSQL", run: func(s *site) {
	all, db := shuffled(s, s.nodes()), startPostgres(s)
	for _, m := range all {
		db.connect(m)
	}
	operator := pick(s, s.servers()...)
	file := filepath.Join(s.dir, "migration.backup")
	s.clients.paused(func() { // writes after the backup would be lost
		s.klatch(operator, "store", "backup", file)
		s.stop(all...)
		s.kind = onPostgres
		s.database = db
		s.klatch(operator, append([]string{"store", "restore", file}, s.storeFlags(operator)...)...)
		s.start(all...)
	})
}}

// rotateSecret follows docs/operations/security.md, which says to retry a rejected step.
func (s *site) rotateSecret() {
	next, file := secret.New(), filepath.Join(s.dir, "new.secret")
	s.write(file, next.Encode())
	m := pick(s, s.servers()...)
	for _, step := range [][]string{
		{"install", file}, {"use", next.Fingerprint()}, {"remove", s.secret.Fingerprint()},
	} {
		s.repeatCommand(m, append([]string{"keyring"}, step...)...)
	}
	s.secret = next
}

func (s *site) repeatCommand(m *machine, args ...string) {
	s.t.Helper()
	s.logf("on %s: klatch %s", m, strings.Join(args[:2], " "))
	s.await("klatch "+args[0]+" "+args[1], func() error {
		_, err := s.try(m, "klatch", args...)
		if err != nil {
			s.sleep(time.Second)
		}
		return err
	})
}

// rotateStoreKey follows docs/operations/security.md.
func (s *site) rotateStoreKey() {
	text, err := os.ReadFile(s.keyFile)
	s.check(err)
	old, next := strings.TrimSpace(string(text)), secret.New().Encode() // old may have several lines
	step := func(keys ...string) {
		offsets := s.logOffsets()
		s.write(s.keyFile, keys...)
		s.awaitLog(offsets, "the new contents of a changed file")
	}
	step(old, next)
	step(next, old)
	m := pick(s, s.servers()...)
	s.repeatCommand(m, append([]string{"store", "encrypt"}, s.storeFlags(m)...)...)
	step(next)
}

// deployApplications starts two Go applications with embedded nodes and then terminates all applications but one.
func (s *site) deployApplications(end func(...*machine)) {
	added := []*machine{s.newMachine(true), s.newMachine(true)}
	s.start(added...)
	s.awaitReady(added...)
	s.sleep(3 * time.Second)
	old := without(s.applications(), added[1])
	for _, m := range old {
		if _, err := os.Stat(filepath.Join(m.data(), "etcd")); err == nil {
			s.violation("the application %s holds data of the store", m)
		}
	}
	end(old...)
	s.discard(old...)
}

// runCronJobs changes cached records from short-lived programs.
func (s *site) runCronJobs() {
	m := pick(s, s.servers()...)
	s.writeFromCronJob(m)
	s.revokeFromCronJob(m)
}

// cronJob runs a program of which the nodes can learn only through the store, and then waits out the staleness bound.
func (s *site) cronJob(m *machine, verb, argument string) {
	_, err := s.try(m, "lifecycle-application", append([]string{verb, argument, "--gossip=off"}, s.storeFlags(m)...)...)
	s.check(err)
	s.sleep(stalenessBound)
}

// writeFromCronJob overwrites a document. A write does not wait for the nodes, as a revocation does, so the program can
// come and go between two of their liveness checks.
func (s *site) writeFromCronJob(m *machine) {
	call := func(p *process, method, body string) (got response) {
		s.await(method+" of a document", func() (err error) {
			got, err = p.call(requestTimeout, method, apiPort+"/v1/documents/cron", body)
			return err
		})
		return got
	}
	call(m.process, http.MethodPut, "old")
	for _, p := range s.processes() {
		call(p, http.MethodGet, "")
	}
	s.cronJob(m, "put", "cron")
	for _, p := range s.processes() {
		s.wantIn("the document on "+p.name, string(call(p, http.MethodGet, "").body), "new")
	}
}

func (s *site) revokeFromCronJob(m *machine) {
	var id string
	s.await("a login", func() (err error) {
		id, err = logIn(m.process)
		return err
	})
	for _, p := range s.processes() {
		s.await("a read", func() error { return readSession(p, id) })
	}
	user, _, _ := strings.Cut(id, "/")
	s.cronJob(m, "revoke", user)
	for _, p := range s.processes() {
		if err := readSession(p, id); !errors.Is(err, errNotFound) {
			s.violation("read of a revoked session on %s = %v, want not found", p.name, err)
		}
	}
}
