//go:build e2e && linux

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"klatch/internal/sys/secret"
	"klatch/internal/testkit"
)

// data returns the node's data directory, which is a separate file system.
func (n *netNode) data() string { return filepath.Join(n.dir, "data") }

// bootstrapOrJoin prepares a machine as an operator would: it runs klatch init on the first one and copies the secret
// to the others.
func (n *netNode) bootstrapOrJoin() {
	n.t.Helper()
	if err := errors.Join(os.Mkdir(n.data(), 0o700),
		unix.Mount("tmpfs", n.data(), "tmpfs", 0, "size=512m")); err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() {
		if err := unix.Unmount(n.data(), unix.MNT_DETACH); err != nil { // a loop device may still hold its image
			n.t.Error(err)
		}
	})
	if n.network.freezable {
		n.mountLoop()
	}
	n.secret = filepath.Join(n.data(), "secret")
	first := n.network.nodes[0]
	if n == first {
		if said, err := exec.Command(binary, "init", n.data()).CombinedOutput(); err != nil {
			n.t.Fatalf("klatch init: %v: %s", err, said)
		}
		return
	}
	n.copySecret(first)
}

func (n *netNode) copySecret(from *netNode) {
	n.t.Helper()
	text, err := os.ReadFile(from.secret)
	if err == nil {
		err = os.WriteFile(n.secret, text, 0o600)
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

// loseData wipes a stopped node's disk and restores only the secret.
func (n *netNode) loseData(r *faulty) {
	n.t.Helper()
	entries, err := os.ReadDir(n.data())
	for _, entry := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(n.data(), entry.Name())))
	}
	if err != nil {
		n.t.Fatal(err)
	}
	n.copySecret(r.others()[0])
}

// others returns all nodes except the victim.
func (r *faulty) others() (others []*netNode) {
	for _, n := range r.nodes {
		if n != r.victim {
			others = append(others, n)
		}
	}
	return others
}

// heldState is the embedded store state that a node reports to its peers.
type heldState struct {
	Member, Leader, Applied uint64
	Peers                   []struct{ Learner bool }
}

// held queries the node as a peer would, on its gossip address and with a cluster certificate.
func (n *netNode) held() (state heldState, err error) {
	secrets, err := secret.File(n.secret).Load()
	if err != nil {
		return state, err
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	defer transport.CloseIdleConnections()
	transport.ForceAttemptHTTP2 = false // HTTP/2 is reserved for etcd clients
	if transport.TLSClientConfig, err = secret.TLS(secrets); err != nil {
		return state, err
	}
	got, err := (&http.Client{Transport: transport, Timeout: time.Second}).Get("https://" + n.gossip + "/klatch/state")
	if err != nil {
		return state, err
	}
	defer got.Body.Close()
	return state, json.NewDecoder(got.Body).Decode(&state)
}

// leader returns the Raft leader.
func (r *faulty) leader() (leader *netNode) {
	r.t.Helper()
	testkit.Eventually(r.t, maxWait, func() error {
		failed := errors.New("no node leads")
		for _, n := range r.nodes {
			state, err := n.held()
			if err == nil && state.Member != 0 && state.Member == state.Leader {
				leader = n
				return nil
			}
			failed = errors.Join(failed, err)
		}
		return failed
	})
	return leader
}

// heldFaults target a three-node cluster with embedded storage. All but the first hit the leader.
var heldFaults = []fault{
	{
		name:   "a node that does not lead is killed",
		victim: func(r *faulty) *netNode { return r.others()[0] },
		inject: func(r *faulty) { r.victim.kill() },
		seen:   (*faulty).missed,
		repair: func(r *faulty) { r.victim.incarnation() },
	},
	{
		name: "the leader is killed", always: true,
		inject: func(r *faulty) { r.victim.kill() },
		seen:   (*faulty).missed,
		repair: func(r *faulty) { r.victim.incarnation() },
	},
	{
		name:   "the leader is stopped and starts again",
		inject: func(r *faulty) { r.victim.drain() },
		seen:   (*faulty).missed,
		repair: func(r *faulty) { r.victim.incarnation() },
	},
	{
		name:   "the leader is cut off",
		inject: func(r *faulty) { r.link(r.victim, "down") },
		seen:   (*faulty).missed,
		repair: func(r *faulty) { r.link(r.victim, "up") },
	},
	{
		name: "the leader is frozen for 10 s",
		inject: func(r *faulty) {
			r.victim.freeze()
			r.undo = sync.OnceFunc(func() { time.Sleep(10 * time.Second); r.victim.thaw() })
		},
		seen:   (*faulty).missed,
		repair: func(r *faulty) { r.undo() },
	},
	{
		name: "the disk of the leader is full", always: true,
		inject: func(r *faulty) { r.undo = fill(r.t, r.victim.data()) },
		seen:   func(r *faulty) error { return r.victim.reports("disk-low", "store-read-only") },
		repair: func(r *faulty) { r.undo() },
	},
	{
		name: "the leader loses its data", always: true,
		inject: func(r *faulty) { r.victim.kill(); r.victim.loseData(r) },
		seen:   (*faulty).missed,
		repair: func(r *faulty) { r.victim.incarnation() },
	},
	{
		name: "all nodes are killed and started again",
		inject: func(r *faulty) {
			for _, n := range r.nodes {
				n.kill()
			}
			for _, n := range r.nodes {
				n.incarnation()
			}
		},
		seen:   func(r *faulty) error { return nil },
		repair: func(r *faulty) {},
	},
}

// TestChaosHeld is TestChaosFaults with embedded storage.
func TestChaosHeld(t *testing.T) {
	t.Parallel()
	fmt.Println("| fault | shown after | healthy after the repair | requests | failed | longest pause of a client | " +
		"longest pause of reads from memory |\n|---|---|---|---|---|---|---|")
	for _, f := range heldFaults {
		if !f.always && !*long {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			r := startHeld(t, 3)
			balancer := r.balance()
			r.victim = r.leader()
			if f.victim != nil {
				r.victim = f.victim(r)
			}
			clients := f.round(r, balancer.nonsticky)
			fmt.Printf("| %s | %s | %s | %d | %d | %.1f s | %.0f ms |\n", f.name, r.shown, r.healthy, clients.requests,
				len(clients.failures), clients.pause.Seconds(), r.readPause.Seconds()*1000)
		})
	}
}

func startHeld(t *testing.T, nodes int, flags ...string) *faulty {
	t.Helper()
	return &faulty{network: setUp{held: true}.start(t, nodes, flags...), t: t}
}

// TestChaosHeldGrows scales a cluster from three nodes to five and back while clients update sessions.
func TestChaosHeldGrows(t *testing.T) {
	t.Parallel()
	r := startHeld(t, 3, "--store.replace-after", "3s")
	traffic := newTraffic(r.network, 10)
	traffic.run(2, 50*time.Millisecond, "reads", (*client).reads, r.nodes[:3]...)
	traffic.run(3, 50*time.Millisecond, "changes", (*client).writesAndReads, r.nodes[:3]...)
	r.add("n4")
	r.add("n5")
	for _, n := range r.nodes[3:] {
		n.incarnation()
	}
	r.voters(5)
	for len(r.nodes) > 3 {
		last := len(r.nodes) - 1
		r.nodes[last].drain()
		r.nodes = r.nodes[:last]
	}
	r.voters(3)
	traffic.finish()
	traffic.check()
	if failed := traffic.failures(); failed > 0 {
		t.Errorf("%d requests failed, although no node has failed", failed)
	}
}

// voters waits until the store has want voters and no learners.
func (r *faulty) voters(want int) {
	r.t.Helper()
	testkit.Eventually(r.t, maxWait, func() error { return r.leader().hasVoters(want) })
}

// hasVoters returns nil if the node is a member of a store with want voters and no learners.
func (n *netNode) hasVoters(want int) error {
	state, err := n.held()
	voters := 0
	for _, p := range state.Peers {
		if !p.Learner {
			voters++
		}
	}
	if err == nil && (state.Member == 0 || voters != want || len(state.Peers) != want) {
		err = fmt.Errorf("store on %s = %+v, want a member among %d voters", n.name, state, want)
	}
	return err
}

// TestChaosHeldIsLinearizable does repeated short runs with random faults. Clients update sessions, documents and
// locked sessions on all nodes, and the histories must be linearizable. A failure reports the seed that selected the
// fault.
func TestChaosHeldIsLinearizable(t *testing.T) {
	t.Parallel()
	r := startHeld(t, 3)
	r.pause = 20 * time.Millisecond
	for seed := *heldSeed; seed < *heldSeed+*heldRuns; seed++ {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		traffic := newTraffic(r.network, 3)
		traffic.addLocked(2)
		traffic.addDocuments(3)
		traffic.run(2, 20*time.Millisecond, "reads", (*client).reads, r.nodes...)
		traffic.run(3, 20*time.Millisecond, "changes", (*client).writesAndReads, r.nodes...)
		traffic.run(3, 20*time.Millisecond, "documents", (*client).changesDocuments, r.nodes...)
		traffic.run(3, 20*time.Millisecond, "locks", (*client).locks, r.nodes...)
		f := briefFaults[random.IntN(len(briefFaults))]
		r.victim = r.nodes[random.IntN(3)]
		time.Sleep(time.Duration(random.Int64N(int64(500 * time.Millisecond))))
		f.inject(r)
		time.Sleep(time.Duration(random.Int64N(int64(3 * time.Second))))
		f.repair(r)
		r.waitWhole()
		r.voters(3) // a wiped node must catch up before the next one is wiped
		traffic.finish()
		traffic.check()
		if t.Failed() {
			t.Fatalf("seed %d: %s happened to %s", seed, f.name, r.victim.name)
		}
	}
}

// briefFaults last as long as TestChaosHeldIsLinearizable chooses to wait.
var briefFaults = []fault{
	{name: "kill", inject: func(r *faulty) { r.victim.kill() }, repair: func(r *faulty) { r.victim.incarnation() }},
	{
		name: "cut", inject: func(r *faulty) { r.link(r.victim, "down") },
		repair: func(r *faulty) { r.link(r.victim, "up") },
	},
	{name: "freeze", inject: func(r *faulty) { r.victim.freeze() }, repair: func(r *faulty) { r.victim.thaw() }},
	{name: "restart", inject: func(r *faulty) { r.victim.drain() }, repair: func(r *faulty) { r.victim.incarnation() }},
	{
		name: "empty", inject: func(r *faulty) { r.victim.kill(); r.victim.loseData(r) },
		repair: func(r *faulty) { r.victim.incarnation() },
	},
	{
		name: "all",
		inject: func(r *faulty) {
			for _, n := range r.nodes {
				n.kill()
			}
		},
		repair: func(r *faulty) {
			for _, n := range r.nodes {
				n.incarnation()
			}
		},
	},
}

// TestPartitionedNodeIsReadyOnceItsStoreWorks probes the node as a load balancer would.
func TestPartitionedNodeIsReadyOnceItsStoreWorks(t *testing.T) {
	t.Parallel()
	r := startHeld(t, 3)
	r.voters(3)
	victim := r.leader()
	var others []*netNode
	for _, n := range r.nodes {
		if n != victim {
			others = append(others, n)
		}
	}
	path, _ := victim.create(`{"x":1}`)
	split([]*netNode{victim}, others)
	testkit.Eventually(t, maxWait, func() error {
		got, err := request(t.Context(), http.MethodDelete, "http://"+others[0].api+path, "")
		if err != nil || got.status >= http.StatusInternalServerError {
			return fmt.Errorf("logout on the majority side: got %d, %v, want success", got.status, err)
		}
		return nil
	})
	time.Sleep(3 * time.Second) // the staleness bound
	victim.do(http.MethodGet, path, "", []int{http.StatusServiceUnavailable})
	testkit.Eventually(t, maxWait, func() error {
		got, err := request(t.Context(), http.MethodPost, "http://"+victim.app+"/app", "")
		if err != nil || got.status != http.StatusServiceUnavailable {
			return fmt.Errorf("the node still saves sessions: %d, %v", got.status, err)
		}
		return nil
	})
	testkit.Eventually(t, maxWait, func() error { return victim.reports("isolated") })
	if status, _ := victim.readiness(); status != http.StatusServiceUnavailable {
		t.Errorf("/readyz of the partitioned node: got %d, want 503", status)
	}
	r.heal()
	refused := 0
	testkit.Eventually(t, maxWait, func() error {
		ready, err := request(t.Context(), http.MethodGet, "http://"+victim.app+"/readyz", "")
		if err != nil || ready.status != http.StatusOK {
			refused++
			return fmt.Errorf("/readyz = %d, %v", ready.status, err)
		}
		return nil
	})
	for range 20 {
		send(t, http.MethodPost, "http://"+victim.app+"/app", "", []int{http.StatusCreated})
	}
	t.Logf("after its return, the node said %d times that it was not ready", refused)
}
