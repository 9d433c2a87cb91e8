package monitor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/outlier"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// linkFault returns the latency and error of one operation. size is the value size for a write, and 0 otherwise.
type linkFault func(random *rand.Rand, size int) (time.Duration, error)

func latency(d time.Duration) linkFault {
	return func(*rand.Rand, int) (time.Duration, error) { return d, nil }
}

// lossy models TCP on a link that drops packets: each retransmission doubles the timeout.
func lossy(loss float64) linkFault {
	return func(random *rand.Rand, _ int) (took time.Duration, _ error) {
		timeout := 200 * time.Millisecond
		for ; took < time.Minute && random.Float64() < 1-(1-loss)*(1-loss); timeout *= 2 {
			took += timeout
		}
		return took, nil
	}
}

// onWrites applies a fault to writes of at least this size.
func onWrites(minSize int, fault linkFault) linkFault {
	return func(random *rand.Rand, size int) (time.Duration, error) {
		if size < minSize {
			return 0, nil
		}
		return fault(random, size)
	}
}

func failing(share float64, err error) linkFault {
	return func(random *rand.Rand, _ int) (time.Duration, error) {
		if random.Float64() < share {
			return 0, err
		}
		return 0, nil
	}
}

var linkFaults = map[string]linkFault{
	"refused":          failing(1, store.ErrUnavailable),
	"a third fails":    failing(1.0/3, store.ErrUnavailable),
	"hung":             latency(time.Hour),
	"slow":             latency(700 * time.Millisecond),
	"packet loss":      lossy(0.4),
	"writes hang":      onWrites(1, latency(time.Hour)),
	"full disk":        onWrites(1, failing(1, errFull)),
	"large writes die": onWrites(1500, latency(time.Hour)),
}

// simNode is a node with its own link to a shared store.
type simNode struct {
	link     *fake.Store
	observed *Store
	all      []*simNode
	fault    atomic.Pointer[linkFault]

	mu     sync.Mutex // guards random
	random *rand.Rand
}

// newSimNode returns a node whose reads and writes of shared pass through its link.
func newSimNode(shared store.Store, all []*simNode, random *rand.Rand) *simNode {
	n := &simNode{link: fake.NewStore(shared), all: all, random: random}
	n.link.Inject(fake.Get|fake.Put, n.cross)
	return n
}

func (n *simNode) cross(op *fake.Op) (err error) {
	took := time.Duration(0)
	if fault := n.fault.Load(); fault != nil {
		n.mu.Lock()
		took, err = (*fault)(n.random, len(op.Value))
		n.mu.Unlock()
	}
	ctx, cancel := context.WithTimeout(op.Context, 4*time.Second)
	defer cancel()
	if clock.Sleep(ctx, took+time.Millisecond) != nil {
		return store.ErrUnavailable
	}
	if err != nil {
		return err
	}
	return op.Apply()
}

// beat sends heartbeats until ctx is done.
func (n *simNode) beat(ctx context.Context) {
	for clock.Sleep(ctx, HeartbeatInterval) == nil {
		began := time.Now()
		if n.observed.probeWrite(ctx, n.observed.opts.Probe) == nil {
			n.observed.Heartbeat(began)
		}
	}
}

func (n *simNode) Names() (names []string) {
	for i, peer := range n.all {
		if peer != n {
			names = append(names, strconv.Itoa(i))
		}
	}
	return names
}

func (n *simNode) Report(ctx context.Context, name string) (Report, error) {
	i, err := strconv.Atoi(name)
	return n.all[i].observed.Report(), errors.Join(err, clock.Sleep(ctx, time.Millisecond))
}

func (n *simNode) degraded() bool { return n.observed.opts.Problems.Has(health.StoreDegraded) }

// simulate starts count nodes at random phases. load makes a node write 2 KiB at the given interval.
func simulate(
	t *testing.T, seed uint64, count int, test func(t *testing.T, nodes []*simNode, load func(*simNode, time.Duration)),
) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		random, shared := rand.New(rand.NewPCG(seed, 0)), memory.New(memory.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		nodes := make([]*simNode, count)
		for i := range nodes {
			n := newSimNode(shared, nodes, rand.New(rand.NewPCG(seed, uint64(i+1))))
			n.observed = New(Options{
				Store: n.link, Probe: proto.NodeKey("t", fmt.Sprint("#probe", i)), Problems: health.New(zap.NewNop()),
			})
			defer n.observed.Close()
			nodes[i] = n
			time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
		}
		defer running.Wait()
		defer cancel()
		for _, n := range nodes {
			running.Go(func() { n.observed.Compare(ctx, n) })
			running.Go(func() { n.beat(ctx) })
			time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
		}
		value := make([]byte, 2<<10)
		test(t, nodes, func(n *simNode, interval time.Duration) {
			running.Go(func() {
				for clock.Sleep(ctx, interval) == nil {
					running.Go(func() { _, _ = n.observed.Put(ctx, key, value, store.PutOptions{TTL: time.Hour}) })
				}
			})
		})
	})
}

// during calls check every 50 ms of fake time, and reports whether it held for all of d.
func during(d time.Duration, check func() bool) bool {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if !check() {
			return false
		}
	}
	return true
}

func countDegraded(nodes []*simNode) (count int) {
	for _, n := range nodes {
		if n.degraded() {
			count++
		}
	}
	return count
}

func TestCompareMarksOnlyTheNodeWithTheFault(t *testing.T) {
	testkit.Integration(t)
	for name, fault := range linkFaults {
		for seed := range uint64(6) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				size := 2 + int(seed)
				simulate(t, seed, size, func(t *testing.T, nodes []*simNode, load func(*simNode, time.Duration)) {
					victim := nodes[0]
					if seed%2 == 1 || name == "large writes die" || name == "a third fails" || name == "packet loss" {
						load(victim, 50*time.Millisecond) // a partial fault shows only under load
					}
					time.Sleep(2 * time.Second)
					victim.fault.Store(&fault)
					time.Sleep(5 * time.Second)
					began := time.Now()
					if !during(12*time.Second, func() bool { return victim.degraded() && countDegraded(nodes) == 1 }) {
						t.Fatalf("after 5 s + %s: victim degraded = %v, degraded nodes = %d, want true and 1",
							time.Since(began), victim.degraded(), countDegraded(nodes))
					}
					text := victim.observed.problem(health.StoreDegraded)
					if strings.Contains(text, "disk") != (name == "full disk") {
						t.Errorf("problem = %q, want the disk named only if it is the cause", text)
					}
					victim.fault.Store(nil)
					limit := maxRecovery + 3*time.Second
					if name == "hung" || name == "refused" || name == "full disk" {
						limit = 2 * time.Second
					}
					if during(limit, victim.degraded) {
						t.Errorf("still degraded %s after the fault, want ready", limit)
					}
				})
			})
		}
	}
}

func TestCompareKeepsAllReadyIfTheFaultIsCommon(t *testing.T) {
	testkit.Integration(t)
	for name, fault := range linkFaults {
		for seed := range uint64(4) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				simulate(t, seed, 3, func(t *testing.T, nodes []*simNode, load func(*simNode, time.Duration)) {
					load(nodes[0], 100*time.Millisecond) // this node notices the fault long before the others
					allowed := 0
					if name == "packet loss" { // losses are independent per link, so a peer can be faster for a while
						allowed = len(nodes) - 1
					}
					for _, fault := range []*linkFault{&fault, nil} {
						for _, n := range nodes {
							n.fault.Store(fault)
						}
						if !during(20*time.Second, func() bool { return countDegraded(nodes) <= allowed }) {
							t.Fatalf("degraded nodes = %d, want at most %d", countDegraded(nodes), allowed)
						}
					}
				})
			})
		}
	}
}

func TestCompareNeverMarksAllNodes(t *testing.T) {
	testkit.Integration(t)
	faults := []*linkFault{
		nil, nil, new(lossy(0.1)), new(lossy(0.4)), new(latency(time.Hour)), new(latency(300 * time.Millisecond)),
		new(failing(1, errFull)), new(failing(0.1, store.ErrUnavailable)),
	}
	for seed := range uint64(12) {
		simulate(t, seed, 2+int(seed%3), func(t *testing.T, nodes []*simNode, _ func(*simNode, time.Duration)) {
			random := rand.New(rand.NewPCG(seed, 99))
			for range 40 {
				nodes[random.IntN(len(nodes))].fault.Store(faults[random.IntN(len(faults))])
				period := time.Duration(random.Int64N(int64(5 * time.Second)))
				if !during(period, func() bool { return countDegraded(nodes) < len(nodes) }) {
					t.Errorf("seed %d: all nodes are degraded, want at least one ready", seed)
					return
				}
			}
		})
	}
}

func TestCompareReadmitsANodeWhenItsPeersFailToo(t *testing.T) {
	simulate(t, 1, 3, func(t *testing.T, nodes []*simNode, _ func(*simNode, time.Duration)) {
		for _, n := range nodes {
			n.fault.Store(new(latency(time.Hour)))
			time.Sleep(5 * time.Second)
		}
		if got := countDegraded(nodes); got != 0 {
			t.Errorf("degraded nodes = %d, want 0", got)
		}
	})
}

func TestCompareIgnoresLatencyFromOwnLoad(t *testing.T) {
	simulate(t, 1, 2, func(t *testing.T, nodes []*simNode, load func(*simNode, time.Duration)) {
		load(nodes[0], 10*time.Millisecond)
		nodes[0].fault.Store(new(latency(600 * time.Millisecond)))
		if !during(15*time.Second, func() bool { return !nodes[0].degraded() }) {
			t.Error("the only node with load is degraded, want ready")
		}
		load(nodes[1], 10*time.Millisecond)
		if during(5*time.Second, func() bool { return !nodes[0].degraded() }) {
			t.Error("ready although a peer is fast with the same load, want degraded")
		}
	})
}

func TestCompareIgnoresLatencyWhileShortOfCPU(t *testing.T) {
	simulate(t, 1, 2, func(t *testing.T, nodes []*simNode, _ func(*simNode, time.Duration)) {
		starved := newSimNode(nodes[0].link.Store, nodes, nil)
		starved.fault.Store(new(latency(600 * time.Millisecond)))
		starved.observed = New(Options{Store: starved.link, Probe: key, Problems: health.New(zap.NewNop())})
		defer starved.observed.Close()
		c := &comparison{Store: starved.observed, peers: starved, reports: map[string]received{}}
		defer c.running.Wait()
		for _, sign := range []string{"late timers", "cpu-low", "none"} {
			starved.observed.opts.Problems.SetIf(sign == "cpu-low", health.CPULow, "low")
			for range 40 {
				time.Sleep(outlier.Interval)
				c.step(t.Context(), sign == "late timers")
			}
			if got, want := starved.degraded(), sign == "none"; got != want {
				t.Errorf("sign of starvation %s: degraded = %v, want %v", sign, got, want)
			}
		}
	})
}

func TestCompareAddsNoWritesWhileHealthy(t *testing.T) {
	simulate(t, 1, 3, func(t *testing.T, nodes []*simNode, _ func(*simNode, time.Duration)) {
		time.Sleep(checkInterval) // for the first heartbeat
		before := nodes[0].link.Calls(fake.Put)
		time.Sleep(time.Minute)
		if got, want := nodes[0].link.Calls(fake.Put)-before, int64(time.Minute/HeartbeatInterval+1); got > want {
			t.Errorf("writes in a minute = %d, want at most the %d heartbeats", got, want)
		}
	})
}

func TestSharedOutageNeedsEveryPeer(t *testing.T) {
	for _, name := range []string{"refused", "hung", "writes hang", "full disk"} {
		for _, count := range []int{1, 3, 2*maxPeers + 2} {
			simulate(t, 1, count, func(t *testing.T, nodes []*simNode, _ func(*simNode, time.Duration)) {
				check := func(when string, want bool) {
					time.Sleep(20 * time.Second)
					if got := nodes[0].observed.InSharedOutage(); got != want {
						t.Errorf("%s, %d nodes, %s: got shared = %v, want %v", name, count, when, got, want)
					}
				}
				for _, n := range nodes[:count-1] {
					n.fault.Store(new(linkFaults[name]))
				}
				check("the last works", false)
				nodes[count-1].fault.Store(new(linkFaults[name]))
				check("all fail", true)
				nodes[count-1].fault.Store(nil)
				check("the last has recovered", false)
			})
		}
	}
}
