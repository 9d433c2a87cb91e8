// Package overload sheds the HTTP requests for which a node has no CPU time.
//
// A 503 costs about a quarter as much as a save, and a new connection half, so a node that promptly rejected a flood
// would do nothing else. Instead, it limits the number of connections that can send requests: it delays its
// rejections, and has the kernel refuse new connections.
package overload

import (
	"context"
	"net/http"
	"runtime"
	"runtime/metrics"
	"sync"
	"time"

	"klatch/internal/http/problem"
)

const (
	// A probe is late if it waits maxProbeDelay for a processor.
	probeInterval = 10 * time.Millisecond
	maxProbeDelay = 20 * time.Millisecond
	// The node is starved once late probes have taken starvedLag longer than timely ones, until those have caught up.
	// One probe counts for at most a third of that, so a pause is not starvation.
	starvedLag = 300 * time.Millisecond

	// period is the interval over which requests are counted.
	period = 500 * time.Millisecond
	// minWindow requests may always run at once, and minQueue more may wait without any being shed.
	minWindow = 64
	minQueue  = 128
	// A request is shed after waiting for maxWait.
	maxWait = time.Second
	// An overload is over after recoveryTime without a backlog.
	recoveryTime = 2 * time.Second
	// minConnections are always accepted, so a load balancer that keeps below it is never refused.
	minConnections = 512
)

// Gate queues requests while the node is starved of CPU time. That keeps the scheduler's queue short, in which
// heartbeats and the store's replies wait too. It is safe for concurrent use.
type Gate struct {
	// The scheduler, which tests replace.
	yield    func()
	runnable func() int

	busy chan struct{} // tells Run to start probing

	mu      sync.Mutex // guards the fields below
	probing bool
	lag     time.Duration // see starvedLag
	starved bool

	// The first and the last time in the latest overload that the node was starved and had a backlog.
	firstBehind, lastBehind time.Time

	connections int // open now
	established int // open when the period began

	// A request counts as running only in the period of its admission and the next. After that, it is taken to wait
	// for something other than the CPU, as event streams and lock waits do.
	epoch     int    // number of the current period
	running   [2]int // admitted in the current and the previous period
	completed [2]int // in the current and the previous period

	queue []waiter // oldest first
	held  []waiter // shed, but not rejected yet; oldest first
}

// NewGate returns a gate, which is open except during [Gate.Run].
func NewGate() *Gate {
	return &Gate{yield: runtime.Gosched, runnable: runnable, busy: make(chan struct{}, 1)}
}

type waiter struct {
	arrived  time.Time
	admitted chan int // receives the epoch, or is closed to reject the request
}

// handler passes requests through the gate, except for health checks.
func (g *Gate) handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" && r.URL.Path != "/healthz" {
			epoch, ok := g.enter()
			if !ok {
				problem.ShortOfCPU().WriteToVisitor(w, r)
				return
			}
			defer g.leave(epoch)
		}
		next.ServeHTTP(w, r)
	})
}

// Waiting returns the number of requests that are held up at the gate.
func (g *Gate) Waiting() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.queue) + len(g.held)
}

// enter waits until a request is admitted or rejected. If it is admitted, the caller must pass epoch to leave.
func (g *Gate) enter() (epoch int, ok bool) {
	g.mu.Lock()
	if !g.probing && g.running[0]+g.completed[0] >= minWindow {
		g.probing = true
		g.completed = [2]int{}
		g.established = g.connections
		g.busy <- struct{}{}
	}
	if g.hasRoom() {
		defer g.mu.Unlock()
		g.running[0]++
		return g.epoch, true
	}
	w := waiter{time.Now(), make(chan int, 1)}
	g.queue = append(g.queue, w)
	g.mu.Unlock()
	epoch, ok = <-w.admitted
	return epoch, ok
}

func (g *Gate) leave(epoch int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if age := g.epoch - epoch; age < len(g.running) {
		g.running[age]--
	}
	g.completed[0]++
	g.dispatch()
}

// throughput returns the number of requests that complete in a period. The caller holds the lock.
func (g *Gate) throughput() int { return max(g.completed[0], g.completed[1]) }

// window returns the number of requests that a starved node runs at once. The caller holds the lock.
func (g *Gate) window() int { return minWindow + g.throughput()/4 }

// hasRoom reports whether another request may run. The caller holds the lock.
func (g *Gate) hasRoom() bool {
	return !g.starved || g.running[0]+g.running[1] < g.window()
}

// dispatch sheds, admits and rejects the requests that are due. The caller holds the lock.
func (g *Gate) dispatch() {
	for len(g.queue) > minQueue && time.Since(g.queue[0].arrived) > maxWait {
		g.held = append(g.held, g.queue[0])
		g.queue = g.queue[1:]
	}
	for len(g.queue) > 0 && g.hasRoom() {
		g.running[0]++
		g.queue[0].admitted <- g.epoch
		g.queue = g.queue[1:]
	}
	for len(g.held) > 0 && !g.overloaded() {
		g.rejectOldest()
	}
}

func (g *Gate) rejectOldest() {
	close(g.held[0].admitted)
	g.held = g.held[1:]
}

// overloaded reports whether the node is starved and has had a backlog lately. The caller holds the lock.
func (g *Gate) overloaded() bool { return g.starved && time.Since(g.lastBehind) < recoveryTime }

// measureBacklog returns the amount of waiting work, and records whether the node is behind. Cached reads queue in the
// scheduler, before they reach the gate. The caller holds the lock.
func (g *Gate) measureBacklog() int {
	backlog := len(g.queue) + g.runnable()
	if g.starved && backlog >= minQueue {
		if !g.overloaded() {
			g.firstBehind = time.Now()
		}
		g.lastBehind = time.Now()
	}
	return backlog
}

// runnable returns the number of goroutines that wait for a processor.
func runnable() int {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}

// Run operates the gate until ctx is done. Call it once.
func (g *Gate) Run(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-g.busy:
			g.probe(ctx)
		case <-ctx.Done():
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.starved = false
	g.dispatch()
}

// probe measures the scheduler's queueing delay for as long as there are many requests.
func (g *Gate) probe(ctx context.Context) {
	last := time.Now()
	for {
		began := last
		for last.Sub(began) < period {
			if ctx.Err() != nil {
				return
			}
			time.Sleep(probeInterval)
			g.yield() // a goroutine that a timer wakes skips the queue
			elapsed := time.Since(last)
			last = last.Add(elapsed)
			g.observe(elapsed)
		}
		if !g.endPeriod(last.Sub(began)) {
			return
		}
	}
}

// observe records the time between two probes.
func (g *Gate) observe(elapsed time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if elapsed >= probeInterval+maxProbeDelay {
		g.lag = min(g.lag+min(elapsed, starvedLag/3), starvedLag)
	} else {
		g.lag = max(g.lag-elapsed, 0)
	}
	g.starved = g.lag == starvedLag || g.starved && g.lag > 0
	if g.starved {
		g.measureBacklog()
	}
	if len(g.held) > 0 {
		g.rejectOldest() // one per probe is affordable
	}
	g.dispatch()
}

// endPeriod starts the next period, and reports whether to go on probing.
func (g *Gate) endPeriod(length time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.running[0]+g.running[1]+g.completed[0]+g.runnable() < minWindow {
		g.probing = false
		g.starved = false
		g.lag = 0
	}
	g.epoch++
	g.established = g.connections
	g.running = [2]int{0, g.running[0]}
	g.completed = [2]int{0, int(time.Duration(g.completed[0]) * period / length)} // a late probe stretches the period
	g.dispatch()
	return g.probing
}
