//go:build e2e && linux

package e2e

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	_ "github.com/ncruces/go-sqlite3/driver" // a second program that locks the store's file
	"golang.org/x/sys/unix"
)

// fault is an operator error or component failure in a three-node cluster under load.
type fault struct {
	name string
	// always marks faults that are injected in every run. The rest require -long.
	always bool
	victim func(r *faulty) *netNode // nil lets the test choose
	inject func(r *faulty)
	// seen returns nil once the cluster reports the fault as expected.
	seen   func(r *faulty) error
	repair func(r *faulty)
}

// faulty is a cluster under fault injection.
type faulty struct {
	*network
	t        *testing.T
	storeDir string
	victim   *netNode
	undo     func() // optionally set by inject, for use by repair

	shown, healthy string        // time to detection, and time to recovery after the repair
	readPause      time.Duration // longest stall of cached reads on the other nodes
}

var faults = []fault{
	{
		name: "a process is killed", always: true,
		inject: func(r *faulty) { r.victim.kill() },
		seen:   (*faulty).missed,
		repair: func(r *faulty) { r.victim.incarnation() },
	},
	{
		name:   "a machine is cut off",
		inject: func(r *faulty) { r.link(r.victim, "down") },
		seen:   (*faulty).missed,
		repair: func(r *faulty) { r.link(r.victim, "up") },
	},
	{
		name:   "the network delivers gossip twice",
		inject: func(r *faulty) { r.undo = r.duplicate() },
		seen:   (*faulty).whole,
		repair: func(r *faulty) { time.Sleep(5 * time.Second); r.undo() },
	},
	{
		name:   "the network passes only packets of 1,280 bytes",
		inject: func(r *faulty) { r.packetSize(1280) },
		seen:   (*faulty).whole,
		repair: func(r *faulty) { time.Sleep(5 * time.Second); r.packetSize(1500) },
	},
	frozen(time.Second), frozen(10 * time.Second), frozen(time.Minute),
	{
		name: "a node has a store of its own", always: true,
		inject: func(r *faulty) {
			r.addMisconfigured(func(*netNode) { r.store = "sqlite:" + filepath.Join(r.t.TempDir(), "klatch.db") })
		},
		seen:   func(r *faulty) error { return r.refuses("other-store") },
		repair: (*faulty).correct,
	},
	{
		name:   "a node has the name of another",
		inject: func(r *faulty) { r.addMisconfigured(func(n *netNode) { n.name = r.nodes[0].name }) },
		seen:   func(r *faulty) error { return r.refuses("name-taken") },
		repair: (*faulty).correct,
	},
	{
		name:   "a node has a wrong clock",
		inject: func(r *faulty) { r.addMisconfigured(func(n *netNode) { n.clock = 5 * time.Second }) },
		seen:   func(r *faulty) error { return r.refuses("clock-off") },
		repair: (*faulty).correct,
	},
	{
		name: "the disk of the store is full", always: true,
		inject: func(r *faulty) { r.undo = fill(r.t, r.storeDir) },
		// Small writes may still fit on the disk.
		seen:   func(r *faulty) error { return r.allReport("store-read-only", "disk-low") },
		repair: func(r *faulty) { r.undo() },
	},
	{
		name:   "the store's file is moved away",
		inject: func(r *faulty) { r.moveStore("", ".away") },
		seen:   func(r *faulty) error { return r.allReport("store-read-only") },
		repair: func(r *faulty) { r.moveStore(".away", "") },
	},
	{
		name: "another program locks the store's file for 10 s",
		inject: func(r *faulty) {
			db, err := sql.Open("sqlite3", "file:"+filepath.Join(r.storeDir, "klatch.db"))
			if err == nil {
				db.SetMaxOpenConns(1)
				_, err = db.ExecContext(r.t.Context(), "PRAGMA busy_timeout = 10000; BEGIN IMMEDIATE")
			}
			if err != nil {
				r.t.Fatal(err)
			}
			r.undo = func() { db.Close() }
		},
		seen:   func(r *faulty) error { return r.allReport("store-read-only") },
		repair: func(r *faulty) { time.Sleep(8 * time.Second); r.undo() },
	},
	{
		name: "a process runs out of file descriptors",
		inject: func(r *faulty) {
			pid := r.victim.process.Process.Pid
			var old unix.Rlimit
			open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
			if err == nil {
				err = unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &old)
			}
			if err == nil {
				err = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: uint64(len(open)) + 4, Max: old.Max}, nil)
			}
			if err != nil {
				r.t.Fatal(err)
			}
			r.undo = func() { _ = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &old, nil) }
		},
		seen:   func(r *faulty) error { return r.victim.reports("files-low") },
		repair: func(r *faulty) { r.undo() },
	},
}

// fill writes a file until the disk is full. undo removes it.
func fill(t *testing.T, dir string) (undo func()) {
	t.Helper()
	filler := filepath.Join(dir, "filler")
	file, err := os.Create(filler)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	block := make([]byte, 4096)
	for err == nil {
		_, err = file.Write(block)
	}
	return func() { _ = os.Remove(filler) }
}

// frozen suspends a process temporarily, as a hypervisor or memory pressure might.
func frozen(lasts time.Duration) fault {
	return fault{
		name: fmt.Sprintf("a process is frozen for %s", lasts),
		inject: func(r *faulty) {
			r.victim.freezeUnlocked(r.other())
			r.undo = sync.OnceFunc(func() { time.Sleep(lasts); r.victim.thaw() })
		},
		seen: func(r *faulty) error {
			if lasts < 5*time.Second {
				return nil // may be too short to detect
			}
			return r.missed()
		},
		repair: func(r *faulty) { r.undo() },
	}
}

// other returns a node that is not the victim.
func (r *faulty) other() *node {
	if r.victim == r.nodes[0] {
		return r.nodes[1].node
	}
	return r.nodes[0].node
}

// missed returns nil if no other node shows the victim as ready.
func (r *faulty) missed() error {
	for _, n := range r.nodes {
		if n == r.victim {
			continue
		}
		var cluster struct {
			Members []struct{ Name, State string }
		}
		if err := getJSON("http://"+n.admin+"/v1/cluster", &cluster); err != nil {
			return err
		}
		for _, m := range cluster.Members {
			if m.Name == r.victim.name && m.State == "ready" {
				return fmt.Errorf("%s still shows %s as ready", n.name, m.Name)
			}
		}
	}
	return nil
}

// packetSize sets the MTU on all nodes.
func (r *faulty) packetSize(most int) {
	for _, n := range r.nodes {
		n.space.Command(r.t, fmt.Sprintf("link set eth0 mtu %d\n", most), "ip", "-batch", "-")
	}
}

// link sets a node's network link up or down.
func (r *faulty) link(n *netNode, state string) {
	r.hub.Command(r.t, "link set "+n.name+" "+state+"\n", "ip", "-batch", "-")
}

// addMisconfigured adds a misconfigured node and makes it the victim.
func (r *faulty) addMisconfigured(setUp func(*netNode)) {
	store := r.store
	if len(r.nodes) == 3 {
		r.add("n4")
	} else { // already added by an earlier fault
		r.nodes[3].kill()
	}
	r.victim = r.nodes[3]
	setUp(r.victim)
	r.victim.incarnation()
	r.store = store
}

// correct restarts the misconfigured node with valid settings.
func (r *faulty) correct() {
	select {
	case <-r.victim.ended: // the cluster rejected it
	default:
		r.victim.kill()
	}
	r.victim.name, r.victim.clock = "n4", 0
	r.victim.incarnation()
}

// refuses returns nil if the problem made the victim unready or kept it from starting.
func (r *faulty) refuses(problem string) error {
	select {
	case <-r.victim.ended:
		r.victim.expectedToDie = true
		log, err := os.ReadFile(r.victim.log)
		if err == nil && !strings.Contains(string(log), problem) {
			err = fmt.Errorf("it exited without a word about %s: %s", problem, log)
		}
		return err
	default:
	}
	if status, _ := r.victim.readiness(); status != http.StatusServiceUnavailable {
		return fmt.Errorf("/readyz = %d", status)
	}
	return r.victim.reports(problem)
}

// reports returns nil if the node's /readyz lists any of the problems.
func (n *node) reports(problems ...string) error {
	got, err := request(n.t.Context(), http.MethodGet, "http://"+n.admin+"/readyz", "")
	for _, problem := range problems {
		if err != nil || strings.Contains(string(got.body), `"`+problem+`"`) {
			return err
		}
	}
	return fmt.Errorf("%s says %s", n.name, got.body)
}

func (r *faulty) allReport(problems ...string) error {
	for _, n := range r.nodes {
		if err := n.reports(problems...); err != nil {
			return err
		}
	}
	return nil
}

// isHealthy returns nil if membership has converged and no node reports a problem.
func (r *faulty) isHealthy() error {
	for _, n := range r.nodes {
		got, err := request(r.t.Context(), http.MethodGet, "http://"+n.admin+"/readyz", "")
		if err != nil {
			return err
		}
		if !strings.Contains(string(got.body), `"problems":[]`) {
			return fmt.Errorf("%s says %s", n.name, got.body)
		}
	}
	return r.whole()
}

// until polls check until it succeeds and returns the time since begin, formatted for the results table.
func (r *faulty) until(begin time.Time, failure string, check func() error) string {
	r.t.Helper()
	for {
		err := check()
		if err == nil {
			return fmt.Sprintf("%.1f s", time.Since(begin).Seconds())
		}
		if time.Since(begin) > maxWait {
			r.t.Errorf("%s after %s: %v", failure, maxWait, err)
			return "never"
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// moveStore renames the store's files. The database is never in place without its log: a node that saw that would stop
// using the files for good.
func (r *faulty) moveStore(from, to string) {
	suffixes := []string{"", "-wal", "-shm"}
	if to == "" {
		slices.Reverse(suffixes)
	}
	for _, suffix := range suffixes {
		path := filepath.Join(r.storeDir, "klatch.db")
		if err := os.Rename(path+from+suffix, path+to+suffix); err != nil {
			r.t.Fatal(err)
		}
	}
}

// TestChaosFaults injects each fault under load through HAProxy, and measures the time to detection and the time to
// recovery after the repair. Acknowledged writes must survive, and deleted sessions must stay deleted.
func TestChaosFaults(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	rows := map[string]string{}
	t.Run("all", func(t *testing.T) {
		for _, f := range faults {
			if !f.always && !*long {
				continue
			}
			t.Run(f.name, func(t *testing.T) {
				t.Parallel()
				r, balancer := startFaulty(t)
				clients := f.round(r, balancer.nonsticky)
				mu.Lock()
				defer mu.Unlock()
				rows[f.name] = fmt.Sprintf("| %s | %s | %s | %d | %d | %.1f s |\n",
					f.name, r.shown, r.healthy, clients.requests, len(clients.failures), clients.pause.Seconds())
			})
		}
	})
	fmt.Println("| fault | shown after | healthy after the repair | requests | failed | longest pause of a client |\n" +
		"|---|---|---|---|---|---|")
	for _, f := range faults {
		fmt.Print(rows[f.name])
	}
}

// readMemory polls an unchanging session, which every node serves from its cache. stop ends the polling and returns the
// longest gap between two responses from the same node.
func (r *faulty) readMemory(nodes []*netNode) (stop func() time.Duration) {
	path, _ := nodes[0].create(`{}`)
	ctx, cancel := context.WithCancel(r.t.Context())
	var reading sync.WaitGroup
	slowest := make([]time.Duration, len(nodes))
	for i, n := range nodes {
		n.do(http.MethodGet, path, "", ok)
		reading.Go(func() {
			for last := time.Now(); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				got, err := request(r.t.Context(), http.MethodGet, "http://"+n.api+path, "")
				if err == nil && got.status == http.StatusOK {
					slowest[i], last = max(slowest[i], time.Since(last)), time.Now()
				}
			}
		})
	}
	return func() time.Duration {
		cancel()
		reading.Wait()
		return slices.Max(slowest)
	}
}

func startFaulty(t *testing.T) (*faulty, haproxy) {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=32m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	r := &faulty{network: setUp{storeDir: dir}.start(t, 3, "--store-min-free", "1"), t: t, storeDir: dir}
	r.victim = r.nodes[2]
	return r, r.balance()
}

// round injects and repairs the fault under load through the balancer. It returns the stopped clients.
func (f fault) round(r *faulty, balancer string) *counters {
	// Skip the fourth node, which may be misconfigured and is not behind the balancer.
	others := slices.DeleteFunc(slices.Clone(r.nodes[:3]), func(n *netNode) bool { return n == r.victim })
	clients := r.count(6, balancer)
	traffic := newTraffic(r.network, 10)
	traffic.run(2, 50*time.Millisecond, "reads", (*client).reads, others...)
	traffic.run(1, 50*time.Millisecond, "changes", (*client).writesAndReads, others...)
	traffic.run(1, 200*time.Millisecond, "deletes", (*client).deletes, others...)
	stopReading := r.readMemory(others)
	time.Sleep(time.Second)

	begin := time.Now()
	f.inject(r)
	r.shown = r.until(begin, "the fault is not shown", func() error { return f.seen(r) })
	time.Sleep(time.Second)
	f.repair(r)
	r.healthy = r.until(time.Now(), "the cluster is not healthy after the repair", r.isHealthy)
	time.Sleep(time.Second)

	r.readPause = stopReading()
	clients.stop(r.network)
	for _, failed := range clients.failures {
		r.t.Logf("%s after the fault: %s", failed.at.Sub(begin).Round(time.Millisecond), failed.what)
	}
	traffic.finish()
	traffic.check()
	return clients
}
