package monitor

import (
	"container/list"
	"context"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	"klatch/proto"
	"klatch/store"
)

const (
	// targetLatency is the store latency that a backlog may cause.
	targetLatency = 250 * time.Millisecond
	// minWindow is the cost that a flow may always have in flight.
	minWindow = 32
	// unitBytes is the number of written bytes that cost as much as one operation.
	unitBytes = 4 << 10
	// maxQueueTime is how long an operation may wait for its window while the store is responding.
	maxQueueTime = 500 * time.Millisecond
	// maxCatchUpTime applies instead while the queue has no more operations than the flow usually has in that time.
	maxCatchUpTime = 2 * time.Second
	// maxOperations limits the operations that wait or are in flight. One flow can use half of the free places. A
	// flow of logouts can always have minWindow operations.
	maxOperations = 8192
	// For throttleTime after a drop, a flow accepts only throttleRatio requests for each operation that completes. This
	// is adaptive throttling (Beyer et al., Site Reliability Engineering, chapter 21).
	throttleTime  = 2 * time.Second
	throttleRatio = 2
)

var errOverloaded = fmt.Errorf("%w: %w", store.ErrUnavailable, store.ErrOverloaded)

// admission shares a saturated store fairly, and sheds the load that it cannot serve. It is safe for concurrent use.
//
// A flow is the operations of one tenant on one kind of record, in one [Lane]. Its window limits the cost of its
// operations in flight to minWindow plus the cost that the store has completed for it within the last targetLatency.
// This is the window rule of FAST TCP (Wei et al., 2006). It needs no estimate of the store's capacity. The backlog in
// the store stays near targetLatency, busy flows converge to equal shares, and a light flow never waits for a window.
//
// Operations beyond the window wait in FIFO order, and are dropped from the head once they have waited for
// maxQueueTime, as in CoDel (RFC 8289). The store thus spends no time on requests whose clients have given up. A pause
// of the store, such as a failover, is not overload, and counts for no more than the latency before it.
//
// Nor is it overload if the usual load queues up because the store is slow for a moment, as in a checkpoint. Such a
// backlog may wait for maxCatchUpTime. That of a flood is too long to qualify, and lasting overload qualifies only
// until its first drop.
type admission struct {
	now func() time.Time

	mu         sync.Mutex // guards the fields below, and those of the flows
	flows      map[flowID]*flow
	operations int
	pruned     time.Time // when idle flows were last removed
}

type flowID struct {
	tenant string
	kind   proto.Kind
	lane   Lane
}

type flow struct {
	operations int       // waiting or in flight
	inFlight   int       // cost
	waiters    list.List // of *waiter, oldest first; empty unless an operation is in flight

	responded time.Time     // when the store last responded
	latency   time.Duration // of that operation, but at least targetLatency
	completed float64       // cost as of responded, decaying exponentially with the time constant targetLatency
	usual     float64       // operations per maxCatchUpTime, as a moving average of the times without a queue
	progress  time.Duration // a clock that runs only while the store is responding
	dropped   time.Time     // when a waiter was last dropped
	credit    int           // requests that may be accepted while the flow is throttled
}

type waiter struct {
	cost    int
	arrived time.Duration // by flow.progress
	result  chan error    // receives nil if the operation is admitted
}

// writeCost returns the cost of writing a value. Reading or deleting a record costs 1.
func writeCost(value []byte) int { return 1 + len(value)/unitBytes }

// permit is an operation in flight.
type permit struct {
	began time.Time
	flow  *flow
	cost  int
}

// enter waits until an operation on key may be sent. Unless it returns an error, which wraps store.ErrUnavailable, the
// caller must call leave.
func (a *admission) enter(ctx context.Context, key proto.Key, cost int) (permit, error) {
	f, err := a.await(ctx, flowID{key.Tenant, key.Kind, LaneOf(ctx)}, cost)
	return permit{a.now(), f, cost}, err
}

func (a *admission) await(ctx context.Context, id flowID, cost int) (*flow, error) {
	a.mu.Lock()
	f := a.flows[id]
	if f == nil {
		f = &flow{}
		a.flows[id] = f
	}
	guaranteed := id.lane == LogoutLane && f.operations < minWindow
	if f.operations >= maxOperations-a.operations && !guaranteed {
		a.mu.Unlock()
		return nil, errOverloaded
	}
	a.count(f, 1)
	if f.waiters.Len() == 0 && (f.inFlight < minWindow || f.hasRoom(a.now())) {
		f.inFlight += cost
		a.mu.Unlock()
		return f, nil
	}
	w := &waiter{cost, f.progress, make(chan error, 1)}
	place := f.waiters.PushBack(w)
	a.mu.Unlock()

	select {
	case err := <-w.result:
		return f, err
	case <-ctx.Done():
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(w.result) > 0 {
		return f, <-w.result
	}
	f.waiters.Remove(place)
	a.count(f, -1)
	return nil, fmt.Errorf("%w: gave up waiting for the store: %w", store.ErrUnavailable, ctx.Err())
}

// leave ends an operation, and admits or drops the waiters of its flow. responded is false if the store did not work on
// the operation.
func (a *admission) leave(p permit, responded bool) {
	f, now := p.flow, a.now()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.count(f, -1)
	f.inFlight -= p.cost
	if responded {
		// A group commit completes operations all at once, so a slow one is credited only in proportion to its time.
		latency := max(now.Sub(p.began), targetLatency)
		f.completed = f.recent(now) + float64(p.cost)*targetLatency.Seconds()/latency.Seconds()
		silence := max(now.Sub(f.responded), 0)
		f.progress += min(silence, f.latency)
		if f.waiters.Len() == 0 {
			f.usual = 1 + f.usual*math.Exp(-silence.Seconds()/maxCatchUpTime.Seconds())
		}
		f.responded, f.latency = now, latency
		f.credit = min(f.credit+throttleRatio, throttleRatio*(minWindow+int(f.completed)))
	}
	for head := f.waiters.Front(); head != nil; head = f.waiters.Front() {
		w := head.Value.(*waiter)
		if f.progress-w.arrived > f.queueTimeout(now) {
			a.count(f, -1)
			f.dropped = now
			w.result <- errOverloaded
		} else if f.hasRoom(now) {
			f.inFlight += w.cost
			w.result <- nil
		} else {
			break
		}
		f.waiters.Remove(head)
	}
	if now.Sub(a.pruned).Abs() > time.Second {
		a.pruned = now
		maps.DeleteFunc(a.flows, func(_ flowID, f *flow) bool { return f.operations == 0 && f.recent(now) < 1 })
	}
}

// accept reports whether to begin a request that may lead to an operation of the flow. Not every request does, so the
// credit can run out while the store is idle, and counts only if there is a queue.
func (a *admission) accept(id flowID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if f := a.flows[id]; f != nil && f.waiters.Len() > 0 && f.throttled(a.now()) {
		if f.credit == 0 {
			return false
		}
		f.credit--
	}
	return true
}

// count adds n operations to a flow. The caller holds a.mu.
func (a *admission) count(f *flow, n int) {
	f.operations += n
	a.operations += n
}

// busy reports whether any operation is in flight.
func (a *admission) busy() bool { return a.pending() > 0 }

// pending returns the number of operations that wait or are in flight.
func (a *admission) pending() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.operations
}

// queueTimeout returns how long the oldest waiter may have waited.
func (f *flow) queueTimeout(now time.Time) time.Duration {
	if float64(f.waiters.Len()) <= f.usual && !f.throttled(now) {
		return maxCatchUpTime
	}
	return maxQueueTime
}

// throttled reports whether a waiter was dropped recently.
func (f *flow) throttled(now time.Time) bool { return now.Sub(f.dropped).Abs() < throttleTime }

// hasRoom reports whether the window is open. An operation of any cost may then be sent.
func (f *flow) hasRoom(now time.Time) bool { return float64(f.inFlight) < minWindow+f.recent(now) }

// recent returns the cost that the store has completed within about the last targetLatency.
func (f *flow) recent(now time.Time) float64 {
	return f.completed * math.Exp(-max(now.Sub(f.responded), 0).Seconds()/targetLatency.Seconds())
}
