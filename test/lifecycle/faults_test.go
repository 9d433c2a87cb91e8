//go:build e2e && linux

package lifecycle

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"klatch/internal/telemetry/health"
)

// longFault is long enough for a node that neither recovers nor reports not ready to exceed grayBound.
const longFault = 10 * time.Second

// faults are failures that the store tolerates. Each is repaired before the next action.
var faults = []action{
	{name: "kill a server", run: func(s *site) { s.crash(s.anyVictim(), noDamage) }},
	{name: "kill a server and lose its disk", run: func(s *site) { s.crash(s.anyVictim(), s.wipe) }},
	{name: "kill a server and replace it", run: (*site).replaceCrashed},
	{name: "kill all nodes", run: func(s *site) {
		all := s.nodes()
		s.kill(all...)
		s.start(shuffled(s, all)...)
	}},
	{name: "pause a server", run: func(s *site) {
		resume := s.pause(s.anyVictim())
		s.endure(s.kind != onSQLite) // the process may hold the SQLite file lock
		resume()
	}},
	{name: "a server returns briefly after being written off", run: func(s *site) {
		s.returnBriefly(pick(s, writtenOff, forgotten))
	}},

	networkFault("partition: isolate a server", (*site).isolate),
	networkFault("partition: a server receives nothing", func(s *site, victim *machine, others []*machine) {
		s.cut(others, victim)
	}),
	networkFault("partition: a server sends nothing", func(s *site, victim *machine, others []*machine) {
		s.cut([]*machine{victim}, others...)
	}),
	networkFault("partition: one link is down", func(s *site, victim *machine, others []*machine) {
		s.cut(others[:1], victim)
		if pick(s, true, false) {
			s.cut([]*machine{victim}, others[0])
		}
	}),
	networkFault("partition: random links of a server", func(s *site, victim *machine, others []*machine) {
		s.cut(shuffled(s, others)[:1+s.random.IntN(len(others))], victim)
		s.cut([]*machine{victim}, shuffled(s, others)[:s.random.IntN(len(others))]...)
	}),
	networkFault("packet loss", func(s *site, victim *machine, others []*machine) {
		s.drop(victim, fmt.Sprintf("ip saddr %s numgen random mod 100 < %d", addresses(others), pick(s, 10, 30, 60)))
	}),
	{
		name: "partition: a server from the database", stores: onPostgres | onCouchbase,
		run: partition(func(s *site, victim *machine, others []*machine) {
			s.drop(victim, "tcp "+pick(s, "sport ", "dport ")+s.storePorts())
			if pick(s, true, false) {
				s.cut(others, victim)
			}
		}),
	},
	{name: "open connections die silently", run: func(s *site) {
		victim := s.anyVictim()
		s.silenceConnections(pick(s, s.nodes(), []*machine{victim})...)
	}},

	{name: "hung disk", stores: onCluster | onSQLite, run: func(s *site) {
		thaw := s.victimDisk().freeze()
		s.endure(s.kind == onCluster)
		thaw()
	}},
	{name: "slow disk", stores: onCluster | onSQLite, run: (*site).slowDisk},
	{name: "full disk", stores: onCluster | onSQLite, run: func(s *site) {
		release := s.victimDisk().fill()
		s.endure(s.kind == onCluster)
		s.awaitAnyProblem("disk-low", "store-read-only")
		release()
		for _, m := range s.servers() {
			if strings.Contains(m.process.status(), "restart the node once its disk") { // etcd has hit ENOSPC
				s.stop(m)
				s.start(m)
			}
		}
	}},
	{name: "corrupt file", stores: onCluster, run: func(s *site) { s.crash(s.anyVictim(), s.corrupt) }},
	{name: "disk rolled back", stores: onCluster, run: (*site).rollBackDisk},
	{name: "quorum lost for good", stores: onCluster, run: (*site).loseQuorum},

	{name: "failover", stores: onPostgres, run: func(s *site) { s.database.(*postgres).failOver(false) }},
	{name: "failover to a partitioned standby", stores: onPostgres, run: func(s *site) {
		db := s.database.(*postgres)
		db.standby().Stop()
		s.endure(false)
		db.failOver(true)
	}},
	{name: "failover to a lagging standby", stores: onPostgres, run: func(s *site) {
		db := s.database.(*postgres)
		s.rollBack(func() {
			db.setSynchronous(false)
			db.standby().Stop()
		}, func() { db.failOver(true) })
	}},
	{name: "database outage", stores: onPostgres | onCouchbase, run: (*site).databaseOutage},
	{name: "SQLite file moved away and back", stores: onSQLite, run: (*site).moveFileAway},
	{name: "SQLite file replaced", stores: onSQLite, run: (*site).replaceFile},
}

// chaosFaults are drawn only by the chaos profile.
var chaosFaults = []action{
	networkFault("partition: a minority from the majority", func(s *site, _ *machine, others []*machine) {
		// others begins with the voters, so the majority keeps its quorum.
		majority := others[:len(s.nodes())/2+1]
		minority := without(s.nodes(), majority...)
		s.cut(majority, minority...)
		s.cut(minority, majority...)
	}),
	networkFault("packet loss everywhere", func(s *site, _ *machine, _ []*machine) {
		s.dropEverywhere("numgen random mod 100 < 20")
	}),
	networkFault("datagrams blocked", func(s *site, _ *machine, _ []*machine) { s.dropEverywhere("meta l4proto udp") }),
	{name: "small MTU", run: func(s *site) {
		s.setMTU(1280)
		s.endure(true)
		s.awaitHealthy()
		s.setMTU(1500)
	}},
	{name: "fast restarts", run: func(s *site) { s.restartFast(noDamage) }},
	{name: "fast restarts at new addresses", run: func(s *site) { s.restartFast(s.readdress) }},
	{name: "kill two servers", run: func(s *site) {
		victim, others := s.victim()
		s.kill(victim, others[0])
		s.endure(s.kind != onCluster)
		s.start(victim, others[0])
	}},
}

// soakFaults restart any server but the first.
var soakFaults = []action{
	{name: "kill a server", run: func(s *site) { s.crash(s.anyButFirst(), noDamage) }},
	{name: "kill a server and lose its disk", run: func(s *site) { s.crash(s.anyButFirst(), s.wipe) }},
	{name: "restart a server", run: func(s *site) {
		m := s.anyButFirst()
		s.stop(m)
		s.endure(true)
		s.start(m)
	}},
}

// victim picks a server and returns it with the remaining nodes. On cluster: it first waits until the store can
// tolerate a failure. The victim is then a voter, and the leader is either the victim or others[0].
func (s *site) victim() (victim *machine, others []*machine) {
	s.t.Helper()
	candidates := shuffled(s, s.servers())
	if s.kind == onCluster {
		candidates = s.awaitTolerance()
		s.logf("voters, the leader first: %v", candidates)
	}
	victim = pick(s, candidates[:2]...)
	return victim, without(slices.Concat(candidates, without(s.nodes(), candidates...)), victim)
}

func (s *site) anyVictim() *machine {
	s.t.Helper()
	victim, _ := s.victim()
	return victim
}

// anyButFirst picks a server other than the first, once the embedded store can tolerate its failure.
func (s *site) anyButFirst() *machine {
	s.awaitTolerance()
	return pick(s, s.servers()[1:]...)
}

func (s *site) victimDisk() *disk {
	if db, ok := s.database.(*sqlite); ok {
		return db.disk
	}
	victim := s.anyVictim()
	s.logf("the disk of %s", victim)
	return victim.disk
}

// endure waits out a fault. If survives is set, some ready node must complete a write before the fault ends.
func (s *site) endure(survives bool) {
	s.t.Helper()
	s.sleep(s.faultDuration)
	if survives {
		s.awaitAnyWrite()
	}
	s.logf("the fault ends")
}

func (s *site) awaitAnyWrite() {
	s.t.Helper()
	since := time.Now().Add(-probeTimeout)
	s.await("a write on any ready node", func() error {
		for _, p := range s.processes() {
			if _, ok := p.writesSince(since); ok && p.ready.Load() {
				return nil
			}
		}
		return errors.New("all fail")
	})
}

// awaitAnyProblem waits until some node reports one of the problems.
func (s *site) awaitAnyProblem(problems ...string) {
	s.t.Helper()
	s.await(fmt.Sprint("a node to report one of ", problems), func() error {
		for _, p := range s.processes() {
			if slices.ContainsFunc(problems, func(name string) bool { return p.shows("/readyz", name) == nil }) {
				return nil
			}
		}
		return errors.New("none does")
	})
}

// crash kills a server, calls damage while it is down, and starts it again.
func (s *site) crash(victim *machine, damage func(*machine)) {
	s.kill(victim)
	damage(victim)
	s.sleep(pick(s, 0, 4*time.Second))
	s.start(victim)
}

func noDamage(*machine) {}

func (s *site) wipe(m *machine) { s.check(os.RemoveAll(m.data())) }

// restartFast restarts a server five times, each as soon as it is ready, by turns with SIGKILL and SIGTERM. It calls
// change while the server is down.
func (s *site) restartFast(change func(*machine)) {
	victim := s.anyVictim()
	for _, end := range []func(...*machine){s.kill, s.stop, s.kill, s.stop, s.kill} {
		end(victim)
		change(victim)
		s.start(victim)
		s.awaitReady(victim)
	}
}

// replaceCrashed follows docs/operations/production.md for a machine that will never come back.
func (s *site) replaceCrashed() {
	victim, others := s.victim()
	s.kill(victim)
	s.discard(victim)
	s.add(1)
	s.repeatCommand(others[0], "members", "remove", victim.name)
}

// pause suspends a node, as a hypervisor might.
func (s *site) pause(m *machine) (resume func()) {
	p := m.process
	s.logf("SIGSTOP %s", m)
	p.pauses.Add(1)
	p.Pause()
	return func() {
		p.Resume()
		p.pauses.Add(1)
	}
}

func (s *site) slowDisk() {
	d, stall := s.victimDisk(), pick(s, 300*time.Millisecond, time.Second, 3*time.Second)
	s.logf("each write takes up to %s", stall)
	for began := time.Now(); time.Since(began) < s.faultDuration; {
		thaw := d.freeze()
		s.sleep(stall)
		thaw()
	}
}

// corrupt corrupts a random data file of a stopped server in a random way.
func (s *site) corrupt(m *machine) {
	pattern := pick(s, "etcd/member/snap/db", "etcd/member/snap/db", "etcd/member/snap/*.snap", "etcd/member/wal/*.wal",
		"etcd/member/wal/*.wal", "members", "tls/*")
	how := pick(s, "delete", "empty", "truncate", "zero a block", "scramble a block")
	choice, position := s.random.Float64(), s.random.Float64()
	paths, err := filepath.Glob(filepath.Join(m.data(), pattern))
	s.check(err)
	if len(paths) == 0 {
		s.logf("%s has no file %s", m, pattern)
		return
	}
	path := paths[int(choice*float64(len(paths)))]
	text, err := os.ReadFile(path)
	s.check(err)
	used := len(strings.TrimRight(string(text), "\x00")) // etcd preallocates its files
	offset := int(position * float64(used))
	block := text[offset:min(offset+4096, used)]
	s.logf("%s %s, at byte %d of %d", how, path, offset, used)
	switch how {
	case "delete":
		s.check(os.Remove(path))
		return
	case "empty":
		text = nil
	case "truncate":
		text = text[:offset]
	case "zero a block":
		clear(block)
	default:
		rand.Read(block)
	}
	s.check(os.WriteFile(path, text, 0o600))
}

// rollBackDisk reverts a server's disk to an earlier state, like restoring a VM snapshot.
func (s *site) rollBackDisk() {
	victim := s.anyVictim()
	saved := filepath.Join(s.t.TempDir(), "data")
	thaw := victim.disk.freeze()
	s.shell("cp", "-a", "--sparse=always", victim.data(), saved)
	thaw()
	s.sleep(5 * time.Second)
	s.awaitTolerance()
	s.kill(victim)
	s.check(os.RemoveAll(victim.data()))
	s.shell("cp", "-a", saved, victim.data())
	s.start(victim)
}

// awaitLastResort waits until a release build may advise a recovery. The build with small limits takes only seconds.
func (s *site) awaitLastResort() {
	if s.realSizes {
		s.sleep(health.LastResortDelay)
	}
}

// loseQuorum destroys all servers but the leader and runs the recovery command that klatch status suggests.
func (s *site) loseQuorum() {
	s.clients.paused(func() { // recovery may lose the latest writes, so pause them
		survivor := s.awaitTolerance()[0]
		s.sleep(time.Second)
		lost := without(s.servers(), survivor)
		s.kill(lost...)
		s.discard(lost...)
		s.awaitLastResort()
		advice := regexp.MustCompile(`klatch store recover (/[\w/-]+)?`)
		var dir string
		s.await("klatch status to name a remedy", func() error {
			out, _ := s.try(survivor, "klatch", "status") // it exits with status 1 if there is a problem
			match := advice.FindStringSubmatch(out)
			if match == nil {
				return errors.New(out)
			}
			dir = match[1]
			return nil
		})
		if dir == "" {
			dir = survivor.data()
		}
		s.signal(syscall.SIGTERM, []*machine{survivor}) // without a quorum, any exit status is acceptable
		s.klatch(survivor, "store", "recover", "--yes", dir)
		s.start(survivor)
		s.awaitReady(survivor)
		for _, m := range lost {
			_, _ = s.try(survivor, "klatch", "members", "remove", m.name) // it may have been too new to be missed
		}
		s.add(2)
	})
}

func (s *site) databaseOutage() {
	switch db := s.database.(type) {
	case *couchbase:
		commands := pick(s, [2]string{"freeze", "thaw"}, [2]string{"stop", "start"})
		db.doAll(commands[0])
		s.endure(false)
		db.doAll(commands[1])
	case *postgres:
		db.primary().Stop()
		s.endure(false)
		s.check(db.primary().Restart())
	}
}

// failOverAfterCrash is a script that promotes a standby on which a restarted server's crashed process is registered.
func (s *site) failOverAfterCrash() {
	s.boot()
	db, victim := s.database.(*postgres), s.anyVictim()
	db.setSynchronous(false)
	db.standby().Stop()
	s.kill(victim)
	s.start(victim)
	s.awaitReady(victim)
	db.failOver(true)
	s.endure(true) // a node that exits by itself is a violation
	s.settle()
}

// moveFileAway starts a node while the SQLite file is missing, and then puts the file back.
func (s *site) moveFileAway() {
	path := s.database.(*sqlite).path()
	s.check(os.Rename(path, path+".moved"))
	m := s.newMachine(false)
	s.start(m)
	m.process.mayExit.Store(true) // it may refuse to start
	s.endure(false)
	s.check(os.Rename(path+".moved", path))
	s.kill(m)
	s.discard(m)
}

// replaceFile overwrites the SQLite file with an older copy while the nodes are running.
func (s *site) replaceFile() {
	path := s.database.(*sqlite).path()
	s.rollBack(func() {
		all := s.nodes()
		for _, m := range all {
			s.stop(m) // the last one checkpoints the WAL
		}
		if info, err := os.Stat(path + "-wal"); !errors.Is(err, fs.ErrNotExist) && (err != nil || info.Size() > 0) {
			s.t.Fatalf("a WAL is left after a graceful stop: %v", err)
		}
		s.shell("cp", path, path+".copy")
		s.start(all...)
		s.settle()
	}, func() {
		s.check(os.Rename(path+".copy", path))
		s.sleep(3 * time.Second)
		for _, m := range s.applications() { // only klatch serve reopens a replaced file automatically
			s.await("the advice of "+m.name, func() error {
				if status := m.process.status(); !strings.Contains(status, "start other programs again") {
					return errors.New(status)
				}
				return nil
			})
			s.signal(syscall.SIGTERM, []*machine{m}) // without a store, any exit status is acceptable
			s.start(m)
		}
	})
}
