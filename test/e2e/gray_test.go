//go:build e2e && linux

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"klatch/internal/testkit"
)

// grayBound is the documented time within which a degraded node either switches to a healthy peer or reports not ready.
const grayBound = 5 * time.Second

// mountLoop mounts a freezable ext4 file system over the node's data directory, which also holds the image.
func (n *netNode) mountLoop() {
	n.t.Helper()
	image := filepath.Join(n.data(), "image")
	if out, err := exec.Command(testkit.Program(n.t, "mkfs.ext4", "/usr/sbin"), "-q", "-m0", image,
		"1G").CombinedOutput(); err != nil {
		n.t.Fatalf("mkfs.ext4: %v: %s", err, out)
	}
	if out, err := exec.Command("mount", "-o", "loop", image, n.data()).CombinedOutput(); err != nil {
		testkit.Unavailable(n.t, fmt.Sprintf("loop devices are unavailable (%v: %s); run as root", err, out))
	}
	n.t.Cleanup(func() {
		if err := unix.Unmount(n.data(), 0); err != nil {
			n.t.Error(err)
		}
	})
}

// stallDisk freezes the mountLoop file system until thaw is called. If seconds is nonzero, it releases pending writes
// at that interval to simulate a very slow disk. The shell thaws the file system even if the test is killed.
func (n *netNode) stallDisk(seconds float64) (thaw func()) {
	n.t.Helper()
	if !n.network.freezable {
		n.t.Fatal("the test has not created this file system")
	}
	script := `"$0" -f "$1"; echo; read; "$0" -u "$1"`
	if seconds > 0 {
		script = fmt.Sprintf(
			`echo; while "$0" -f "$1"; read -t %g; status=$?; "$0" -u "$1"; [ $status -gt 128 ]; do :; done`, seconds)
	}
	shell := exec.Command("bash", "-c", "trap '' INT TERM; "+script, testkit.Program(n.t, "fsfreeze", "/usr/sbin"),
		n.data())
	in, _ := shell.StdinPipe() // the pipes fail only after Start
	out, _ := shell.StdoutPipe()
	if err := shell.Start(); err != nil {
		n.t.Fatal(err)
	}
	thaw = sync.OnceFunc(func() {
		in.Close()
		if err := shell.Wait(); err != nil {
			n.t.Errorf("fsfreeze: %v", err)
		}
	})
	n.t.Cleanup(thaw)
	if _, err := out.Read(make([]byte, 1)); err != nil {
		n.t.Fatal(err)
	}
	return thaw
}

// grayFault degrades one of three voters. inject returns a function that repairs the fault.
type grayFault struct {
	name   string
	always bool // if false, runs only with -long
	leader bool // target the leader rather than a follower
	disk   bool
	total  bool // the victim cannot reach any other node
	inject func(r *faulty, leader *netNode) (repair func())
}

func networkFault(inject func(r *faulty, leader *netNode)) func(*faulty, *netNode) func() {
	return func(r *faulty, leader *netNode) func() {
		inject(r, leader)
		return func() { r.heal() }
	}
}

func diskFault(seconds float64) func(*faulty, *netNode) func() {
	return func(r *faulty, _ *netNode) func() { return r.victim.stallDisk(seconds) }
}

var (
	isolateVictim = networkFault(func(r *faulty, _ *netNode) { split([]*netNode{r.victim}, r.others()) })
	lossAtVictim  = networkFault(func(r *faulty, _ *netNode) {
		r.victim.rule("numgen random mod 100 < 30")
		for _, n := range r.others() {
			n.rule("ip saddr " + r.hub.Address(r.victim.host) + " numgen random mod 100 < 30")
		}
	})
)

var grayFaults = []grayFault{
	{name: "follower receives nothing from leader", always: true,
		inject: networkFault(func(r *faulty, leader *netNode) { cut(leader, r.victim) })},
	{name: "follower and leader partitioned",
		inject: networkFault(func(r *faulty, leader *netNode) { split([]*netNode{leader}, []*netNode{r.victim}) })},
	{name: "follower isolated", total: true, inject: isolateVictim},
	{name: "leader isolated", leader: true, total: true, inject: isolateVictim},
	{name: "follower loses packets", total: true, inject: lossAtVictim},
	{name: "leader loses packets", leader: true, total: true, inject: lossAtVictim},
	{name: "follower disk frozen", disk: true, inject: diskFault(0)},
	{name: "leader disk frozen", always: true, leader: true, disk: true, inject: diskFault(0)},
	{name: "follower disk slow", disk: true, inject: diskFault(0.7)},
	{name: "leader disk slow", leader: true, disk: true, inject: diskFault(0.7)},
}

// grayWrite records a write to a node and the readiness probe that immediately preceded it.
type grayWrite struct {
	at        time.Time
	ready, ok bool
	took      time.Duration
}

// writeTo writes to each node every 100 ms until stop is called. stop returns each node's writes in chronological
// order.
func writeTo(t *testing.T, nodes []*netNode) (stop func() map[*netNode][]grayWrite) {
	var (
		running sync.WaitGroup
		mu      sync.Mutex // guards writes
		writes  = map[*netNode][]grayWrite{}
	)
	get := func(method, url, body string) int {
		ctx, cancel := context.WithTimeout(context.Background(), maxWait)
		defer cancel()
		got, _ := request(ctx, method, url, body) // the status is 0 after an error
		return got.status
	}
	body := `{"attributes":{"cart":"book"}}`
	ctx, cancel := context.WithCancel(t.Context())
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			for _, n := range nodes {
				running.Go(func() {
					w := grayWrite{
						at: time.Now(), ready: get(http.MethodGet, "http://"+n.app+"/readyz", "") == http.StatusOK,
					}
					w.ok = get(http.MethodPost, "http://"+n.api+"/v1/sessions", body) == http.StatusCreated
					w.took = time.Since(w.at)
					mu.Lock()
					defer mu.Unlock()
					writes[n] = append(writes[n], w)
				})
			}
		}
	})
	stop = sync.OnceValue(func() map[*netNode][]grayWrite {
		cancel()
		running.Wait()
		for _, list := range writes {
			slices.SortFunc(list, func(a, b grayWrite) int { return a.at.Compare(b.at) })
		}
		return writes
	})
	t.Cleanup(func() { stop() })
	return stop
}

// lastWrite returns the offset of the last write in the interval that satisfies condition, relative to the start of the
// interval, and the number of such writes.
func lastWrite(
	writes []grayWrite, from, to time.Time, condition func(grayWrite) bool,
) (after time.Duration, count int) {
	for _, w := range writes {
		if w.at.After(from) && w.at.Before(to) && condition(w) {
			after, count = w.at.Sub(from).Round(100*time.Millisecond), count+1
		}
	}
	return after, count
}

// TestGrayFailure degrades one voter in a cluster that also has a client-only node. Nodes that can still reach a
// healthy voter must keep acknowledging writes; all others must report not ready.
func TestGrayFailure(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, f := range grayFaults {
		if f.always || *long {
			t.Run(f.name, f.run)
		}
	}
}

func (f grayFault) run(t *testing.T) {
	r := &faulty{network: setUp{held: true, freezable: f.disk}.start(t, 3), t: t}
	r.voters(3)
	r.flags = []string{"--store.voters", "0"}
	r.add("client")
	r.nodes[3].incarnation()
	r.waitWhole()
	leader := r.leader()
	if r.victim = leader; !f.leader {
		r.victim = r.others()[0]
	}
	stop := writeTo(t, r.nodes)
	repair := f.inject(r, leader)
	began := time.Now()
	for _, n := range r.nodes {
		if n != r.victim || !f.total {
			n.awaitServing()
		}
	}
	if f.disk {
		testkit.Eventually(t, maxWait, func() error { return r.victim.reports("disk-slow") })
		r.victim.checkResponsive()
	}
	if *long {
		time.Sleep(time.Until(began.Add(3 * grayBound)))
	}
	var other heldState
	testkit.Eventually(t, maxWait, func() (err error) {
		other, err = r.others()[0].held()
		return err
	})
	repaired := time.Now()
	repair()
	testkit.Eventually(t, maxWait, func() error {
		if own, err := r.victim.held(); err != nil || own.Applied < other.Applied {
			return fmt.Errorf("the member has applied %d entries (%v), want %d", own.Applied, err, other.Applied)
		}
		return nil
	})
	t.Logf("the member has caught up %.1fs after the repair", time.Since(repaired).Seconds())
	r.victim.awaitServing()
	for n, writes := range stop() {
		f.report(t, n, n == r.victim, writes, began, repaired)
	}
	testkit.Eventually(t, maxWait, r.isHealthy)
}

// report logs what a node's clients observed. With -long, which needs an idle machine, it also enforces grayBound.
func (f grayFault) report(t *testing.T, n *netNode, victim bool, writes []grayWrite, began, repaired time.Time) {
	t.Helper()
	failed, failures := lastWrite(writes, began, repaired, func(w grayWrite) bool { return w.ready && !w.ok })
	slow, _ := lastWrite(writes, began, repaired, func(w grayWrite) bool {
		return w.ready && w.took > 500*time.Millisecond
	})
	unready, _ := lastWrite(writes, began, repaired, func(w grayWrite) bool { return !w.ready })
	healed, _ := lastWrite(writes, repaired, time.Now(), func(w grayWrite) bool { return !w.ready || !w.ok })
	t.Logf("%s (victim %v): %d failed while ready, the last at %s; last slow at %s; "+
		"last unready at %s; works %s after the repair",
		n.name, victim, failures, failed, slow, unready, healed)
	bound := grayBound
	if victim && f.leader { // no peer is better until the leader is replaced
		bound *= 2
	}
	if *long && failed > bound {
		t.Errorf("%s failed a write while ready %s after the fault, want none after %s", n.name, failed, bound)
	}
}

// awaitServing waits until the node is ready and acknowledges ten writes in a row.
func (n *netNode) awaitServing() {
	n.t.Helper()
	testkit.Eventually(n.t, maxWait, func() error {
		ctx, cancel := context.WithTimeout(n.t.Context(), grayBound)
		defer cancel()
		for range 10 {
			got, err := request(ctx, http.MethodPost, "http://"+n.api+"/v1/sessions", "{}")
			if got.status != http.StatusCreated {
				return fmt.Errorf("write to %s = %d, %v, want 201", n.name, got.status, err)
			}
		}
		if got, err := request(ctx, http.MethodGet, "http://"+n.admin+"/readyz", ""); got.status != http.StatusOK {
			return fmt.Errorf("/readyz of %s = %s, %v, want 200", n.name, got.body, err)
		}
		return nil
	})
}

// checkResponsive checks that a node with a stalled disk reports it in /readyz, the admin API, the metrics and the CLI.
func (n *netNode) checkResponsive() {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), maxWait)
	defer cancel()
	for path, want := range map[string]string{
		"/readyz": `"disk-slow"`, "/v1/cluster": "the disk of " + n.data(),
		"/metrics": `klatch_problem{problem="disk-slow"} 1`,
	} {
		got, err := request(ctx, http.MethodGet, "http://"+n.admin+path, "")
		if err != nil || !strings.Contains(string(got.body), want) {
			n.t.Errorf("GET %s = %.500s, %v, want %s in it", path, got.body, err, want)
		}
	}
	var out []byte
	err := n.network.hub.Do(func() (err error) {
		out, err = exec.CommandContext(ctx, binary, "status", "--admin", "http://"+n.admin).CombinedOutput()
		return err
	})
	if !strings.Contains(string(out), "the disk of "+n.data()) {
		n.t.Errorf("klatch status = %s, %v, want it to name the disk", out, err)
	}
}

// TestStopWithHungDisk stops the leader while its disk is frozen. The process cannot exit until the thaw, but the node
// must leave the cluster and report the disk before then.
func TestStopWithHungDisk(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := &faulty{network: setUp{held: true, freezable: true}.start(t, 3), t: t}
	r.voters(3)
	r.victim = r.leader()
	thaw := r.victim.stallDisk(0)
	r.victim.expectedToDie = true
	if err := r.victim.process.Process.Signal(unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, maxWait, func() error {
		log, err := os.ReadFile(r.victim.log)
		if err != nil || !strings.Contains(string(log), "has not closed its data: check the disk") {
			return fmt.Errorf("log = %s, %v, want an error that names the disk", log, err)
		}
		return nil
	})
	for _, n := range r.others() {
		n.awaitServing()
	}
	thaw()
	if <-r.victim.ended; r.victim.exit == nil {
		t.Error("exit status = 0, want a failure")
	}
	r.victim.incarnation()
	r.waitWhole()
}
