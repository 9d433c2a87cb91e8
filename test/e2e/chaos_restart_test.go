//go:build e2e && linux

package e2e

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/history"
)

// counters is a group of clients that call the test application through a balancer. Each increments a counter in its
// own session.
type counters struct {
	t        *testing.T
	running  sync.WaitGroup
	over     atomic.Bool
	all      []*counting
	failures []failedRequest // set by stop, as are the fields below
	requests int
	pause    time.Duration // longest gap between successes for any client
}

type counting struct {
	id       string
	acked    int
	requests int
	pause    time.Duration // longest time between two successes
	failures []failedRequest
}

// count starts clients against the given balancer address.
func (n *network) count(clients int, address string) *counters {
	n.t.Helper()
	c := &counters{t: n.t}
	for i := range clients {
		_, created := n.nodes[i%len(n.nodes)].create(`{"n":0}`)
		one := &counting{id: created.session.ID}
		c.all = append(c.all, one)
		c.running.Go(func() {
			cookie := created.session.Secret + "~" + created.session.Version
			success := time.Now()
			for i := 1; !c.over.Load(); i++ {
				one.requests++
				got, err := request(n.t.Context(), http.MethodPut,
					fmt.Sprintf("http://%s/app?name=n&value=%d", address, i), "", "Cookie: klatch="+cookie)
				if err != nil || got.status != http.StatusOK {
					one.failures = append(one.failures,
						failedRequest{time.Now(), got.node, fmt.Sprintf("%d %s %v", got.status, got.problem.Type, err)})
				} else {
					one.acked, cookie = i, got.cookie
					one.pause, success = max(one.pause, time.Since(success)), time.Now()
				}
				time.Sleep(n.pause)
			}
		})
	}
	return c
}

// stop stops the clients and checks that no node returns a counter below its last acknowledged value.
func (c *counters) stop(n *network) {
	c.t.Helper()
	c.over.Store(true)
	c.running.Wait()
	for _, one := range c.all {
		c.requests += one.requests
		c.pause = max(c.pause, one.pause)
		c.failures = append(c.failures, one.failures...)
		for _, node := range n.nodes {
			for _, level := range []string{history.Latest, history.Session, history.Local} {
				got := node.do(http.MethodGet, "/v1/sessions/"+one.id+"?consistency="+level, "", ok)
				if have, _ := strconv.Atoi(got.attribute("n")); have < one.acked {
					c.t.Errorf("%s has %d at level %s, but %d was acknowledged", node.name, have, level, one.acked)
				}
			}
		}
	}
}

// load runs klatch bench sessions against address in a loop until stop is called. Any failed request fails the test.
func (n *network) load(address string) (stop func() (rounds, operations int)) {
	n.t.Helper()
	var over atomic.Bool
	var rounds, operations int
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ; !over.Load(); rounds++ {
			report, err := loadGenerator(n.t.Context(),
				func(process *exec.Cmd) error { return n.hub.Do(process.Start) },
				address, "-t", "4", "-ct", "2", "-i", "2", "-ci", "20", "-ts", "20")
			if err != nil {
				n.t.Errorf("load through %s: %v", address, err)
				return
			}
			for _, operation := range report.Operations {
				operations += operation.Count
			}
		}
	}()
	return func() (int, int) {
		over.Store(true)
		<-done
		return rounds, operations
	}
}

// The nodes drain and restart one at a time under load. No request may fail.
func TestChaosRollingRestart(t *testing.T) { rollingRestart(t, binary) }

// Like TestChaosRollingRestart, but the nodes start out on an older release.
func TestChaosRollingUpgrade(t *testing.T) {
	if *oldProgram == "" {
		t.Skip("NOT TESTED: make chaos builds an older release, and names it by -old")
	}
	rollingRestart(t, *oldProgram)
}

func rollingRestart(t *testing.T, program string) {
	t.Parallel()
	for _, mode := range []string{"sticky", "nonsticky"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			n := setUp{storeDir: t.TempDir(), program: program}.start(t, 3, "--drain-grace", "2s")
			balancer := n.balance()
			address := balancer.nonsticky
			if mode == "sticky" {
				address = balancer.sticky
			}
			clients := n.count(6, address)
			load := n.load(address)
			for _, node := range n.nodes {
				node.drain()
				node.program = binary
				node.incarnation()
				t.Logf("%s restarted; all nodes knew each other %s after its start",
					node.name, n.waitWhole().Round(time.Millisecond))
				time.Sleep(time.Second) // let HAProxy notice that the node is ready
			}
			rounds, operations := load()
			clients.stop(n)
			for _, f := range clients.failures {
				t.Errorf("a request failed: %s", f.what)
			}
			t.Logf("%d requests of counters, %d failed; %d operations in %d load generator runs",
				clients.requests, len(clients.failures), operations, rounds)
		})
	}
}

// Two of three nodes are killed and restarted in turn under load. Requests may fail only around the time of a kill.
func TestChaosKillUnderLoad(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 3)
	clients := n.count(12, n.balance().nonsticky)
	var kills []time.Time
	for _, node := range n.nodes[1:] {
		time.Sleep(time.Second)
		kills = append(kills, time.Now())
		node.kill()
		time.Sleep(time.Second)
		node.incarnation()
		t.Logf("%s was killed and restarted; all nodes knew each other %s after its start",
			node.name, n.waitWhole().Round(time.Millisecond))
	}
	time.Sleep(time.Second)
	clients.stop(n)
	// In-flight requests fail on a kill, and HAProxy may keep routing to the node until it detects the crash.
	const noticing = 2 * time.Second
	for _, f := range clients.failures {
		inFlight := false
		for _, kill := range kills {
			after := f.at.Sub(kill)
			inFlight = inFlight || after >= 0 && after < noticing
		}
		if !inFlight {
			t.Errorf("a request failed although no node was killed at that time: %s", f.what)
		}
		if f.servedBy != "" {
			t.Errorf("live node %s returned an error: %s", f.servedBy, f.what)
		}
	}
	t.Logf("%d requests, %d failed with the nodes that were killed", clients.requests, len(clients.failures))
}

// A node restarts five times at roughly two-second intervals, alternately killed and drained. It keeps its name, and
// either keeps its address or gets a new one each time.
func TestChaosFiveFastRestarts(t *testing.T) {
	t.Parallel()
	for _, moves := range []bool{false, true} {
		name := "same address"
		if moves {
			name = "new address each time"
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startNetwork(t, 3, "--drain-grace", "0s")
			traffic := newTraffic(n, 20)
			steady, restless := n.nodes[:2], n.nodes[2]
			traffic.run(2, 20*time.Millisecond, "changes", (*client).writes, steady...)
			traffic.run(1, 200*time.Millisecond, "deletes", (*client).deletes, steady...)
			traffic.run(3, 20*time.Millisecond, "reads", (*client).reads, steady...)
			var slowest time.Duration
			for i := range 5 {
				begin := time.Now()
				if i%2 == 0 {
					restless.kill()
				} else {
					restless.drain()
				}
				if moves {
					restless.move(10 + i)
				}
				restless.incarnation()
				restless.waitReady()
				reader := traffic.client("early", restless)
				for range 20 {
					reader.reads()
				}
				slowest = max(slowest, time.Since(begin))
				time.Sleep(max(0, 2*time.Second-time.Since(begin)))
			}
			whole := n.waitWhole()
			time.Sleep(time.Second)
			traffic.finish()
			t.Logf("a restart took up to %s; all nodes knew each other %s after the last one",
				slowest.Round(time.Millisecond), whole.Round(time.Millisecond))
			if failed := traffic.failures(); failed > 0 {
				t.Errorf("%d requests failed on nodes that were ready", failed)
			}
			traffic.check()
		})
	}
}

// A node is killed and restarts at a new address before its peers detect the crash. They must see it as ready at the
// new address within ten seconds.
func TestChaosNewAddressIsSeenSoon(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 5)
	node := n.nodes[4]
	node.kill()
	node.move(20)
	begin := time.Now()
	node.incarnation()
	var took time.Duration
	testkit.Eventually(t, maxWait, func() error {
		for _, other := range n.nodes {
			var cluster struct {
				Members []struct{ Name, State, Address string }
			}
			if err := getJSON("http://"+other.admin+"/v1/cluster", &cluster); err != nil {
				return err
			}
			seen := false
			for _, m := range cluster.Members {
				seen = seen || m.Name == node.name && m.State == "ready" && m.Address == node.gossip
			}
			if !seen {
				return fmt.Errorf("%s sees %+v", other.name, cluster.Members)
			}
		}
		took = time.Since(begin)
		return nil
	})
	t.Logf("all nodes saw it as ready %s after its start, and were in sync %s later",
		took.Round(time.Millisecond), n.waitWhole().Round(time.Millisecond))
	const soon = 10 * time.Second // shorter than the seed rejoin interval
	if took > soon {
		t.Errorf("it took %s until all nodes saw the node as ready at its new address, want at most %s", took, soon)
	}
}

// A node drains under load behind a non-sticky balancer. No request may fail.
func TestChaosDrainUnderLoad(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 3, "--drain-grace", "2s")
	address := n.balance().nonsticky
	clients := n.count(6, address)
	load := n.load(address)
	time.Sleep(time.Second)
	begin := time.Now()
	n.nodes[2].drain()
	t.Logf("the node had drained after %s", time.Since(begin).Round(time.Millisecond))
	time.Sleep(time.Second)
	rounds, operations := load()
	n.nodes[2].incarnation()
	n.waitWhole()
	clients.stop(n)
	for _, f := range clients.failures {
		t.Errorf("a request failed: %s", f.what)
	}
	t.Logf("%d requests of counters, %d failed; %d operations in %d load generator runs",
		clients.requests, len(clients.failures), operations, rounds)
}

// Random nodes are killed or drained, sometimes two at once, while clients update, delete and read sessions on all
// nodes.
func TestChaosRandomKillsAndRestarts(t *testing.T) {
	t.Parallel()
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	n := startNetwork(t, 5, "--drain-grace", "0s")
	traffic := newTraffic(n, 30)
	traffic.everywhere()
	deaths := 0
	for end := time.Now().Add(lasting(15*time.Second, 90*time.Second)); time.Now().Before(end); {
		time.Sleep(time.Duration(random.Int64N(int64(2 * time.Second))))
		victims := random.Perm(len(n.nodes))[:1+random.IntN(2)]
		for _, v := range victims {
			if deaths++; random.IntN(3) == 0 {
				n.nodes[v].drain()
			} else {
				n.nodes[v].kill()
			}
		}
		time.Sleep(time.Duration(random.Int64N(int64(2 * time.Second))))
		for _, v := range victims {
			n.nodes[v].incarnation()
		}
	}
	t.Logf("%d nodes were killed; all nodes knew each other %s after the last start",
		deaths, n.waitWhole().Round(time.Millisecond))
	time.Sleep(time.Second)
	traffic.finish()
	traffic.check()
}
