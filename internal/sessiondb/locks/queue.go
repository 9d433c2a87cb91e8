package locks

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

const (
	// maxWaiting limits the local queue length per session. Further requests are rejected immediately.
	maxWaiting = 1000
	// While another node is waiting, this node hands off the lease after maxServed requests or maxServing, whichever
	// comes first.
	maxServed  = 8
	maxServing = 50 * time.Millisecond
	// maxRemote limits the waiting nodes recorded per queue. Others have to repeat their request.
	maxRemote = 64
)

// errLeaving is returned instead of waiting on a node that is shutting down.
var errLeaving = fmt.Errorf("%w, and this node is shutting down", rules.ErrLocked)

// lockQueues holds this node's lock waiters, in one queue per session.
type lockQueues struct {
	stopped chan struct{} // closed when waiting is no longer allowed
	stop    func()        // closes stopped; idempotent

	mu     sync.Mutex // guards all queues and waiters
	queues map[proto.Key]*lockQueue
}

func newLockQueues() lockQueues {
	stopped := make(chan struct{})
	return lockQueues{
		stopped: stopped, stop: sync.OnceFunc(func() { close(stopped) }), queues: map[proto.Key]*lockQueue{},
	}
}

// lockQueue is a FIFO queue of waiters. Only the head contends for the lease in the store, or holds it.
type lockQueue struct {
	waiters  []*waiter
	released chan struct{} // wakes the head when the lease may have become free

	remote []proto.Sender // peers waiting for the lease, in request order
	served int            // local requests served while a peer is waiting
	since  time.Time      // when the first of them finished
}

// waiter is one request in a queue.
type waiter struct {
	key     proto.Key
	queue   *lockQueue
	head    chan struct{} // closed when the waiter reaches the head
	leaving bool          // handOver has chosen the next holder

	changed chan struct{} // may be nil; see await
	check   func() error
}

// await blocks until w is at the head of its queue. It returns ErrLocked after maxWait or when stopped is closed. On
// failure it dequeues w. A signal on w.changed makes it call w.check, and fail if that does.
func (q *lockQueues) await(ctx context.Context, w *waiter, maxWait time.Duration, stopped <-chan struct{}) error {
	if w.isHead() { // uncontended fast path; no timer needed
		return nil
	}
	timeout := time.NewTimer(maxWait)
	defer timeout.Stop()
	var err error
	for err == nil {
		select {
		case <-w.head:
			return nil
		case <-w.changed:
			err = w.check()
		case <-timeout.C:
			err = rules.ErrLocked
		case <-stopped:
			err = errLeaving
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	q.remove(w)
	return err
}

func (w *waiter) isHead() bool {
	select {
	case <-w.head:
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
	w := &waiter{key: key, queue: queue, head: make(chan struct{})}
	queue.waiters = append(queue.waiters, w)
	if len(queue.waiters) == 1 {
		close(w.head)
	}
	return w
}

// remove dequeues w. If w was the head, the next waiter is promoted.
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
		close(queue.waiters[0].head)
	}
}

// handOver decides which node gets the lease after w. This node keeps it if there is another local waiter or sticky is
// set, unless a peer has waited long enough. After a handoff, the remaining peers request the lease from its new
// holder.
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

// addRemote records that a peer is waiting for the lease. It returns false if no local request will call handOver, in
// which case the caller must hand off the lease itself.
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

// wake signals the head of the queue that the lease may be free. It returns false if there is no waiter.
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

// clearWake discards a pending wake signal.
func (w *waiter) clearWake() {
	select {
	case <-w.queue.released:
	default:
	}
}

// waiting returns the number of queued requests, excluding the head of each queue.
func (q *lockQueues) waiting() (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, queue := range q.queues {
		n += len(queue.waiters) - 1
	}
	return n
}
