package session

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"klatch/internal/telemetry/tracing"
	"klatch/proto"
)

const (
	// maxWaiting limits how many requests of one node wait for one session. Further requests are refused at once.
	maxWaiting = 1000
	// While another node waits, this node keeps the lease for at most maxServed requests and at most maxServing. Then it passes
	// the lease on.
	maxServed  = 8
	maxServing = 50 * time.Millisecond
	// maxRemote limits how many waiting nodes a queue remembers. Further nodes are not remembered, and ask again later.
	maxRemote = 64
)

// errLeaving is returned to a request that would have to wait on a node that is about to stop.
var errLeaving = fmt.Errorf("%w, and this node is shutting down", ErrLocked)

// lockQueues order the requests of this node that want to lock the same session. There is one queue for each session.
type lockQueues struct {
	stopped chan struct{} // closed when no request may wait any more
	stop    func()        // closes stopped; safe to call twice

	mu     sync.Mutex // guards all queues and waiters
	queues map[proto.Key]*lockQueue
}

func newLockQueues() lockQueues {
	stopped := make(chan struct{})
	return lockQueues{stopped: stopped, stop: sync.OnceFunc(func() { close(stopped) }), queues: map[proto.Key]*lockQueue{}}
}

// lockQueue serves requests in the order in which they came. The first waiter has the turn: only this waiter asks the store for
// the lease, or holds the lease.
type lockQueue struct {
	waiters  []*waiter
	released chan struct{} // gets an element when the lease may have become free, to wake the first waiter

	remote []proto.Sender // other nodes whose requests wait for the lease, in the order in which they asked
	served int            // how many requests have had the lease while another node waits
	since  time.Time      // when the first of these requests ended
}

// waiter is one request in a queue.
type waiter struct {
	key     proto.Key
	queue   *lockQueue
	turn    chan struct{} // closed when the request has the turn
	leaving bool          // handOver has decided which node gets the lease
}

// acquire queues a request and returns when it has the turn. It fails with ErrLocked after maxWait, or when stopped is closed.
func (q *lockQueues) acquire(ctx context.Context, key proto.Key, maxWait time.Duration, stopped <-chan struct{}) (*waiter, error) {
	w := q.enqueue(key)
	if w == nil {
		return nil, ErrLocked
	}
	return w, q.await(ctx, w, maxWait, stopped)
}

// await returns when w has the turn. If it fails, it removes w from its queue. The errors are those of acquire.
func (q *lockQueues) await(ctx context.Context, w *waiter, maxWait time.Duration, stopped <-chan struct{}) error {
	if w.hasTurn() { // usually the queue is empty, and no timer is needed
		return nil
	}
	defer tracing.WaitFor(ctx, tracing.Lock).End()
	timeout := time.NewTimer(maxWait)
	defer timeout.Stop()
	var err error
	select {
	case <-w.turn:
		return nil
	case <-timeout.C:
		err = ErrLocked
	case <-stopped:
		err = errLeaving
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	q.remove(w)
	return err
}

func (w *waiter) hasTurn() bool {
	select {
	case <-w.turn:
		return true
	default:
		return false
	}
}

// enqueue adds a waiter. It returns nil if the queue is full.
func (q *lockQueues) enqueue(key proto.Key) *waiter {
	q.mu.Lock()
	defer q.mu.Unlock()
	queue := q.queues[key]
	if queue == nil {
		queue = &lockQueue{released: make(chan struct{}, 1)}
		q.queues[key] = queue
	}
	if len(queue.waiters) >= maxWaiting {
		return nil
	}
	w := &waiter{key: key, queue: queue, turn: make(chan struct{})}
	queue.waiters = append(queue.waiters, w)
	if len(queue.waiters) == 1 {
		close(w.turn)
	}
	return w
}

// remove removes a waiter from its queue. If this waiter had the turn, the next waiter gets it.
func (q *lockQueues) remove(w *waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	queue := w.queue
	i := slices.Index(queue.waiters, w)
	queue.waiters = slices.Delete(queue.waiters, i, i+1)
	switch {
	case len(queue.waiters) == 0:
		delete(q.queues, w.key)
	case i == 0:
		close(queue.waiters[0].turn)
	}
}

// handOver decides which node gets the lease after the turn of w. This node keeps the lease for its next waiter. With sticky,
// this node also keeps the lease when no request waits. If another node has waited long enough, that node gets the lease. The
// other waiting nodes then ask the new holder.
func (q *lockQueues) handOver(w *waiter, sticky bool, now time.Time) (keep bool, next proto.Sender) {
	q.mu.Lock()
	defer q.mu.Unlock()
	queue := w.queue
	w.leaving = true
	waiting := len(queue.waiters) > 1
	if len(queue.remote) == 0 {
		return waiting || sticky, next
	}
	if queue.served == 0 {
		queue.since = now
	}
	queue.served++
	if waiting && queue.served < maxServed && now.Sub(queue.since) < maxServing {
		return true, next
	}
	next = queue.remote[0]
	queue.remote, queue.served = nil, 0
	return false, next
}

// addRemote notes that another node waits for the lease. It returns false if no request of this node will call handOver. Then the
// caller must pass the lease on itself.
func (q *lockQueues) addRemote(key proto.Key, node proto.Sender) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	queue := q.queues[key]
	if queue == nil || len(queue.waiters) == 1 && queue.waiters[0].leaving {
		return false
	}
	if len(queue.remote) < maxRemote && !slices.Contains(queue.remote, node) {
		queue.remote = append(queue.remote, node)
	}
	return true
}

// wake signals to the first waiter that the lease may be free. It returns false if there is no waiter.
func (q *lockQueues) wake(key proto.Key) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	queue := q.queues[key]
	if queue == nil {
		return false
	}
	select {
	case queue.released <- struct{}{}:
	default:
	}
	return true
}

// clearWake drops the signal of an earlier wake.
func (w *waiter) clearWake() {
	select {
	case <-w.queue.released:
	default:
	}
}

// waiting returns how many requests wait for their turn.
func (q *lockQueues) waiting() (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, queue := range q.queues {
		n += len(queue.waiters) - 1
	}
	return n
}

// length returns how many requests are in the queue of a session, including the request that has the turn.
func (q *lockQueues) length(key proto.Key) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	if queue := q.queues[key]; queue != nil {
		return len(queue.waiters)
	}
	return 0
}
