package monitor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/outlier"
	"klatch/proto"
	"klatch/store"
)

const (
	// slow is the latency at which an operation triggers a trial, and at which a probe can count against this node.
	slow = 500 * time.Millisecond
	// maxUnproven is how long a node may go without a fast write before it probes. It exceeds checkInterval, so
	// heartbeats or the circuit breaker's probes suffice on an idle node.
	maxUnproven = checkInterval + outlier.Interval
	// trialTime is how long a node keeps probing after a slow or failed operation, or after a peer's request.
	trialTime = 3 * time.Second
	// trialBytes is the size of a trial record. It spans several packets, which exposes a path that drops large ones.
	trialBytes = 4 << 10
	// maxPeers is how many peers a node queries at a time.
	maxPeers = 3
	// reportAge is how long a peer's report stays valid, measured from the request.
	reportAge = time.Second
	// A degraded node becomes ready once its probes have been fast for minRecovery. After an intermittent fault, a
	// short good period proves little, so it waits for up to maxRecovery.
	minRecovery, maxRecovery = time.Second, 5 * time.Second
	// A degraded node is also ready again if no peer has been better: for maxRefuted if its peers report so, and for
	// maxUnconfirmed if they do not reply.
	maxRefuted, maxUnconfirmed = time.Second, 5 * time.Second
	// busyRate is the rate, in operations per second, above which a node's own load may explain its latency.
	busyRate = 50
)

// Report summarizes a node's probe results over the last 1.5 s. Nodes exchange it over RPC.
type Report struct {
	Ready  bool          // load balancers may send requests to the node
	Median time.Duration // cost of a write and a read; outlier.Failure if they failed or were not measured
	Worst  time.Duration
	Rate   int64 // successful client operations in the last second

	Failing bool // a circuit breaker is open
}

// Peers are the other nodes that use the store.
type Peers interface {
	// Names returns the live peers, in a stable order.
	Names() []string
	// Report calls [Store.Report] on a peer.
	Report(ctx context.Context, name string) (Report, error)
}

// trial holds what operations and peers report to the goroutine of [Store.Compare].
type trial struct {
	until  atomic.Int64 // probe until this time, in Unix nanoseconds
	proven atomic.Int64 // start of the last fast write, in Unix nanoseconds
	report atomic.Pointer[Report]
	shared atomic.Bool // see InSharedOutage

	reads, writes, failures atomic.Int64 // cumulative client operations
}

// extend makes the node probe its store for trialTime from now.
func (t *trial) extend(now time.Time) { t.until.Store(now.Add(trialTime).UnixNano()) }

// observe records the result of an operation or a probe, and starts a trial if it was slow or has failed.
func (t *trial) observe(write bool, began, now time.Time, failed bool) {
	if failed || now.Sub(began) >= slow {
		t.extend(now)
	} else if write {
		t.proven.Store(began.UnixNano())
	}
}

// Report returns this node's report for a peer, and starts a trial so that the next reports are complete. The caller
// must clear Ready if the node is not ready for another reason.
func (s *Store) Report() Report {
	s.trial.extend(s.opts.Now())
	if report := s.trial.report.Load(); report != nil {
		return *report
	}
	return Report{Median: outlier.Failure, Worst: outlier.Failure}
}

// Compare sets health.StoreDegraded while the store performs much worse for this node than for a ready peer. It returns
// when ctx is done. Call it once.
//
// Client operations only trigger a trial, because their keys, sizes and rate differ between nodes. During a trial, this
// node and some peers run identical probes concurrently. A node is degraded only relative to one that is not, so
// comparisons never leave a cluster without a ready node.
func (s *Store) Compare(ctx context.Context, peers Peers) {
	c := &comparison{Store: s, peers: peers, reports: map[string]received{}}
	defer c.running.Wait()
	for {
		late, err := outlier.Wait(ctx, c.episode == nil && c.measured.Peak() < slow)
		if err != nil {
			return
		}
		c.step(ctx, late)
	}
}

// comparison is the state of [Store.Compare].
type comparison struct {
	*Store
	peers   Peers
	running sync.WaitGroup // probes and requests to peers
	meter   outlier.Meter
	passed  atomic.Pointer[time.Time] // when the last fast probe finished
	cause   atomic.Pointer[error]     // error of the last failed probe
	keys    int                       // number of probes so far

	measured outlier.History // reported to peers
	own      outlier.History // measured, minus latency caused by CPU starvation
	loads    [time.Second/outlier.Interval + 1]load
	first    int       // index of the first peer to query
	rotated  time.Time // when first last changed
	withheld time.Time // since when readiness is withheld ahead of an episode, or zero
	episode  *episode  // nil unless this node is degraded
	outage   *outage   // nil unless a circuit breaker is open

	mu      sync.Mutex // guards reports
	reports map[string]received
}

// load counts client operations.
type load struct{ reads, writes, failures int64 }

type received struct {
	Report
	requested time.Time
}

// episode is a period in which this node is degraded.
type episode struct {
	confirmed time.Time     // when a peer was last better
	bad       time.Time     // when a probe was last slow
	level     time.Duration // the highest cost at that time
	passes    int           // intervals with a fast probe
	recovery  time.Duration // how long the probes must stay fast
}

// step runs once per interval. late means that the process was paused or short of CPU time.
func (c *comparison) step(ctx context.Context, late bool) {
	now, cause := time.Now(), c.openCause()
	cost := c.meter.Read()
	if cause != nil {
		cost = outlier.Failure
		c.cause.Store(&cause)
		c.meter.Reset() // the circuit breaker probes from here on, and detects recovery first
	}
	c.measured.Add(cost)
	own := cost
	starved := late || c.opts.Problems.Has(health.CPULow) // under a CPU limit, no single timer need be very late
	if starved && cost < outlier.Failure {
		own = 0
	}
	c.own.Add(own)
	copy(c.loads[:], c.loads[1:])
	c.loads[len(c.loads)-1] = load{c.trial.reads.Load(), c.trial.writes.Load(), c.trial.failures.Load()}

	names := c.peers.Names()
	peers := c.selectPeers(names, now)
	if c.episode == nil {
		c.detect(now)
	} else {
		c.review(now, own, peers)
	}
	median, worst := c.measured.Recent()
	done := c.load()
	c.trial.report.Store(&Report{
		Ready: c.episode == nil && c.withheld.IsZero(), Median: median, Worst: worst, Rate: done.reads + done.writes,
		Failing: cause != nil,
	})
	c.trial.shared.Store(c.isShared(now, cause != nil, names))

	suspect := c.episode != nil || c.own.Peak() >= slow
	if suspect {
		c.requestReports(ctx, peers, now)
	}
	if (suspect || c.due()) && cause == nil && len(names) > 0 && c.meter.InFlight() < probeKeys/2 {
		c.runProbes(ctx)
	}
}

// due reports whether to probe: a trial is running, no write has recently been fast, or writes are stalled.
func (c *comparison) due() bool {
	now := c.opts.Now().UnixNano()
	return now < c.trial.until.Load() || now-c.trial.proven.Load() >= int64(maxUnproven) ||
		c.writes.admission.busy() && now-c.writes.lastSuccess.Load() >= int64(checkInterval)
}

// openCause returns the cause if a circuit breaker is open.
func (c *comparison) openCause() error {
	for _, b := range []*breaker{c.reads, c.writes} {
		if t := b.fault.Load(); t != nil && t.open != nil {
			return t.cause
		}
	}
	return nil
}

// load returns the operations of the last second.
func (c *comparison) load() load {
	from, to := c.loads[0], c.loads[len(c.loads)-1]
	return load{to.reads - from.reads, to.writes - from.writes, to.failures - from.failures}
}

// runProbes starts the probes of one interval.
func (c *comparison) runProbes(ctx context.Context) {
	value := proto.NodeRecord{Address: strings.Repeat(" ", trialBytes)}.Encode()
	for range probeWidth {
		key := c.opts.Probe
		c.keys++
		key.ID += "-trial-" + strconv.Itoa(c.keys%probeKeys)
		end, began := c.meter.Begin(), c.opts.Now()
		c.running.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			err := c.writeAndRead(ctx, key, value)
			now := c.opts.Now()
			if err != nil {
				c.cause.Store(&err)
			} else if now.Sub(began) < slow {
				c.passed.Store(new(time.Now()))
			}
			c.trial.observe(true, began, now, err != nil)
			end(err != nil)
		})
	}
}

// selectPeers returns the peers to query. The selection rotates until it includes a peer that is faster than this node.
func (c *comparison) selectPeers(names []string, now time.Time) []string {
	if len(names) <= maxPeers {
		return names
	}
	peak := c.own.Peak()
	if name, _ := c.better(now, func(peer received) bool { return 2*peer.Median <= peak }); name != "" || peak < slow {
		c.rotated = now
	} else if now.Sub(c.rotated) >= trialTime {
		c.first, c.rotated = c.first+maxPeers, now
	}
	first := c.first % len(names)
	return slices.Concat(names[first:], names[:first])[:maxPeers]
}

// requestReports calls peers without waiting for their replies.
func (c *comparison) requestReports(ctx context.Context, names []string, now time.Time) {
	for _, name := range names {
		c.running.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, reportAge)
			defer cancel()
			report, err := c.peers.Report(ctx, name)
			c.mu.Lock()
			defer c.mu.Unlock()
			if err == nil && now.After(c.reports[name].requested) {
				c.reports[name] = received{report, now}
			}
		})
	}
}

// better returns the name of a ready peer whose report meets the condition, if any, and the number of valid reports.
func (c *comparison) better(now time.Time, condition func(received) bool) (name string, reports int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for from, report := range c.reports {
		if now.Sub(report.requested) > reportAge {
			delete(c.reports, from)
		} else if report.Ready && condition(report) {
			name = from
		}
	}
	return name, len(c.reports)
}

// detect starts an episode if this node is an outlier. The node first reports not ready to its peers, and then requires
// a newer report from a ready peer. This keeps two nodes from each becoming degraded relative to the other.
func (c *comparison) detect(now time.Time) {
	done := c.load()
	rate := done.reads + done.writes
	busy := rate >= busyRate && done.writes > 0 && done.failures < rate/20
	name, _ := c.better(now, func(peer received) bool {
		if busy && rate > 2*peer.Rate { // the peer would be no faster with this load
			return false
		}
		return !peer.requested.Before(c.withheld) && c.own.Exceeds(max(slow, outlier.Ratio*peer.Worst))
	})
	switch {
	case name == "" && now.Sub(c.withheld) >= reportAge:
		c.withheld = time.Time{}
	case name == "":
	case c.withheld.IsZero():
		c.withheld = now
	default:
		c.withheld = time.Time{}
		c.episode = &episode{confirmed: now, bad: now, level: c.own.Peak(), recovery: minRecovery}
		if c.passedWithin(now, 5*outlier.Interval) { // the fault is intermittent
			c.episode.recovery = maxRecovery
		}
		c.opts.Problems.Set(health.StoreDegraded, c.describe(name))
	}
}

// review ends the episode if this node has recovered, or if no peer is better any more. The conditions are weaker than
// those of detect, so that readiness does not flap.
func (c *comparison) review(now time.Time, cost time.Duration, peers []string) {
	e := c.episode
	faster, reports := c.better(now, func(peer received) bool { return 2*peer.Median <= cost })
	if cost >= slow || cost >= slow/2 && (faster != "" || reports == 0) {
		e.bad = now
		e.level = max(c.measured.Peak(), slow)
		e.recovery = max(e.recovery, min(minRecovery+time.Duration(e.passes)*2*outlier.Interval, maxRecovery))
	}
	if c.passedWithin(now, outlier.Interval) {
		e.passes++
	}
	name, _ := c.better(now, func(peer received) bool { return 2*peer.Median <= e.level })
	if name != "" {
		e.confirmed = now
	}
	limit := maxUnconfirmed
	if reports > 0 && reports >= len(peers) {
		limit = maxRefuted
	}
	if now.Sub(e.bad) >= e.recovery || now.Sub(e.confirmed) >= limit {
		c.episode = nil
		c.own = outlier.History{} // a new episode needs new evidence
		c.cause.Store(nil)
		c.opts.Problems.Set(health.StoreDegraded, "")
	} else if name != "" && e.bad.Equal(now) {
		c.opts.Problems.Set(health.StoreDegraded, c.describe(name))
	}
}

// passedWithin reports whether a fast probe finished within d before now.
func (c *comparison) passedWithin(now time.Time, d time.Duration) bool {
	passed := c.passed.Load()
	return passed != nil && now.Sub(*passed) <= d
}

// describe returns the text of the problem.
func (c *comparison) describe(peer string) string {
	what := fmt.Sprintf("a write and a read take up to %s on this node", c.own.Peak().Round(100*time.Millisecond))
	advice := "check the network between this node and the store"
	if _, file := c.opts.Store.(store.FileConn); file || c.opts.Problems.Has(health.DiskSlow) {
		advice = "check the disk of this node"
	}
	if c.opts.Problems.Has(health.CPULow) {
		advice = "this node is short of CPU time"
	}
	if cause := c.cause.Load(); cause != nil && c.own.Peak() >= outlier.Failure {
		what = fmt.Sprintf("reads or writes fail on this node (%v)", withoutKey(*cause))
		if refused, ok := errors.AsType[*store.RefusedError](*cause); ok {
			what, advice = "writes fail on this node", refused.Reason
		}
	}
	return fmt.Sprintf("the store works for %s, but %s: %s", peer, what, advice)
}
