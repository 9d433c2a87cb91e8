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
)

// faultDuration is long enough for a node that neither recovers nor reports not ready to exceed grayBound.
const faultDuration = 10 * time.Second

// faults are failures that the store tolerates. Each is repaired before the next action.
var faults = []action{
	{name: "kill a server", run: func(s *site) { s.crash(func(*machine) {}) }},
	{name: "kill a server and lose its disk", run: func(s *site) {
		s.crash(func(m *machine) { s.check(os.RemoveAll(m.data())) })
	}},
	{name: "kill a server and replace it", run: (*site).replaceCrashed},
	{name: "kill all nodes", run: func(s *site) {
		all := s.nodes()
		s.kill(all...)
		s.start(shuffled(s, all)...)
	}},
	{name: "pause a server", run: (*site).pause},

	{name: "partition: isolate a server", run: partition(func(s *site, victim *machine, others []*machine) {
		s.cut(others, victim)
		s.cut([]*machine{victim}, others...)
	})},
	{name: "partition: a server receives nothing", run: partition(func(s *site, victim *machine, others []*machine) {
		s.cut(others, victim)
	})},
	{name: "partition: a server sends nothing", run: partition(func(s *site, victim *machine, others []*machine) {
		s.cut([]*machine{victim}, others...)
	})},
	{name: "partition: one link is down", run: partition(func(s *site, victim *machine, others []*machine) {
		s.cut(others[:1], victim)
		if pick(s, true, false) {
			s.cut([]*machine{victim}, others[0])
		}
	})},
	{name: "partition: random links of a server", run: partition(func(s *site, victim *machine, others []*machine) {
		s.cut(shuffled(s, others)[:1+s.random.IntN(len(others))], victim)
		s.cut([]*machine{victim}, shuffled(s, others)[:s.random.IntN(len(others))]...)
	})},
	{name: "packet loss", run: partition(func(s *site, victim *machine, others []*machine) {
		s.drop(victim, fmt.Sprintf("ip saddr %s numgen random mod 100 < %d", addresses(others), pick(s, 10, 30, 60)))
	})},
	{
		name: "partition: a server from the database", stores: onPostgres | onCouchbase,
		run: partition(func(s *site, victim *machine, others []*machine) {
			s.drop(victim, "tcp "+pick(s, "sport ", "dport ")+s.storePorts())
			if pick(s, true, false) {
				s.cut(others, victim)
			}
		}),
	},

	{name: "hung disk", stores: onCluster | onSQLite, run: func(s *site) {
		thaw := s.victimDisk().freeze()
		s.endure(s.kind == onCluster)
		thaw()
	}},
	{name: "slow disk", stores: onCluster | onSQLite, run: (*site).slowDisk},
	{name: "full disk", stores: onCluster | onSQLite, run: func(s *site) {
		release := s.victimDisk().fill()
		s.endure(s.kind == onCluster)
		release()
		for _, m := range s.servers() {
			if strings.Contains(m.process.status(), "restart the node once its disk") { // etcd has hit ENOSPC
				s.stop(m)
				s.start(m)
			}
		}
	}},
	{name: "corrupt file", stores: onCluster, run: func(s *site) { s.crash(s.corrupt) }},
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

func (s *site) victimDisk() *disk {
	if db, ok := s.database.(*sqlite); ok {
		return db.disk
	}
	victim, _ := s.victim()
	s.logf("the disk of %s", victim)
	return victim.disk
}

// endure waits out a fault. If survives is set, some ready node must complete a write before the fault ends.
func (s *site) endure(survives bool) {
	s.t.Helper()
	s.sleep(faultDuration)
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

// crash kills a server, calls damage while it is down, and starts it again.
func (s *site) crash(damage func(*machine)) {
	victim, _ := s.victim()
	s.kill(victim)
	damage(victim)
	s.sleep(pick(s, 0, 4*time.Second))
	s.start(victim)
}

// replaceCrashed follows docs/how-to/high-availability.md for a machine that will never come back.
func (s *site) replaceCrashed() {
	victim, others := s.victim()
	s.kill(victim)
	s.discard(victim)
	s.add(1)
	s.repeatCommand(others[0], "members", "remove", victim.name)
}

func (s *site) pause() {
	victim, _ := s.victim()
	p := victim.process
	s.logf("SIGSTOP %s", victim)
	p.pauses.Add(1)
	s.check(p.command.Process.Signal(syscall.SIGSTOP))
	s.endure(s.kind != onSQLite) // the process may hold the SQLite file lock
	s.check(p.command.Process.Signal(syscall.SIGCONT))
	p.pauses.Add(1)
}

// partition returns an action that drops packets for a while. Clients still reach every node.
func partition(begin func(s *site, victim *machine, others []*machine)) func(*site) {
	return func(s *site) {
		victim, others := s.victim()
		key := s.clients.cacheAbsence()
		begin(s, victim, others)
		s.clients.createAndDelete(key, others[0].process, victim.process) // before the victim detects the fault
		s.endure(true)
		for _, m := range s.nodes() {
			m.net.Command(s.t, "flush chain inet faults input", "nft", "-f", "-")
		}
	}
}

func (s *site) cut(senders []*machine, receivers ...*machine) {
	for _, m := range receivers {
		s.drop(m, "ip saddr "+addresses(senders))
	}
}

// drop discards a machine's incoming packets that match an nftables expression.
func (s *site) drop(m *machine, match string) {
	s.logf("%s (%s) drops %s", m, m.ip, match)
	m.net.Command(s.t, "add rule inet faults input "+match+" drop", "nft", "-f", "-")
}

func addresses(machines []*machine) string {
	var ips []string
	for _, m := range machines {
		ips = append(ips, m.ip)
	}
	return "{ " + strings.Join(ips, ", ") + " }"
}

func (s *site) slowDisk() {
	d, stall := s.victimDisk(), pick(s, 300*time.Millisecond, time.Second, 3*time.Second)
	s.logf("each write takes up to %s", stall)
	for began := time.Now(); time.Since(began) < faultDuration; {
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
	victim, _ := s.victim()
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

// loseQuorum destroys all servers but the leader and runs the recovery command that klatch status suggests.
func (s *site) loseQuorum() {
	s.clients.paused(func() { // recovery may lose the latest writes, so pause them
		survivor := s.awaitTolerance()[0]
		s.sleep(time.Second)
		lost := without(s.servers(), survivor)
		s.kill(lost...)
		s.discard(lost...)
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
		s.add(2)
	})
}

func (s *site) databaseOutage() {
	switch db := s.database.(type) {
	case *couchbase:
		commands := pick(s, [2]string{"freeze", "thaw"}, [2]string{"stop", "start"})
		db.command(commands[0])
		s.endure(false)
		db.command(commands[1])
	case *postgres:
		db.primary().Stop()
		s.endure(false)
		s.check(db.primary().Restart())
	}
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
