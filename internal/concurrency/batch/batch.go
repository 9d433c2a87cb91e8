// Package batch is the queue of a group commit. While one worker commits a batch, new requests wait in a [Queue], and
// the next batch takes them all.
//
// A request is queued until the worker claims it. A caller that gives up before then withdraws the request, which is
// therefore certainly not applied. If it gives up later, the outcome is unknown.
package batch

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
)

var (
	// ErrWithdrawn means that the context ended while the request was queued.
	ErrWithdrawn = errors.New("canceled while queued")
	// ErrInFlight means that the context ended after the request was claimed. The worker may still use the request.
	ErrInFlight = errors.New("canceled in flight")
	// ErrFull is returned by [Queue.Add] if the queue is at its capacity.
	ErrFull = errors.New("queue full")
)

const (
	queued int32 = iota
	claimed
	withdrawn
)

// Request is the state of one queued operation. Embed it in the struct that holds the arguments and results. It can
// be queued again once its result has been received.
type Request struct {
	state atomic.Int32
	done  chan error
}

// Claim reports whether the worker may apply the request. It returns false if the caller has withdrawn it.
func (r *Request) Claim() bool { return r.state.CompareAndSwap(queued, claimed) }

// Unclaim undoes Claim for a request that was not applied. It returns false if the caller has given up.
func (r *Request) Unclaim() bool { return r.state.CompareAndSwap(claimed, queued) }

// Finish delivers the result without blocking. Afterwards the request belongs to its caller again.
func (r *Request) Finish(err error) { r.done <- err }

// Done returns the channel that receives the result of a queued request.
func (r *Request) Done() <-chan error { return r.done }

func (r *Request) request() *Request { return r }

// Item is a pointer to a struct that embeds [Request].
type Item interface{ request() *Request }

// Finish delivers the same result to all items.
func Finish[T Item](items []T, err error) {
	for _, item := range items {
		item.request().Finish(err)
	}
}

// Options configure a [Queue].
type Options struct {
	// Capacity is the maximum number of queued requests.
	Capacity int
	// NotApplied and Ambiguous are what Submit wraps together with ErrWithdrawn and ErrInFlight, respectively.
	NotApplied, Ambiguous error
}

// Queue is a FIFO queue with any number of callers and one worker. The worker either runs permanently and waits on
// [Queue.Ready], or is started whenever [Queue.Add] finds the queue idle.
type Queue[T Item] struct {
	opts  Options
	slots chan struct{} // has one value for each queued request
	ready chan struct{} // has a value only while requests are queued

	mu     sync.Mutex
	items  []T
	busy   bool
	closed error
}

// New returns an empty queue.
func New[T Item](opts Options) *Queue[T] {
	return &Queue[T]{opts: opts, slots: make(chan struct{}, opts.Capacity), ready: make(chan struct{}, 1)}
}

// Submit queues an item, waiting for room if necessary, and returns its result. If ctx ends first, the error wraps
// ErrWithdrawn or ErrInFlight.
func (q *Queue[T]) Submit(ctx context.Context, item T) error {
	if _, err := q.AddWait(ctx, item); err != nil {
		return err
	}
	r := item.request()
	select {
	case err := <-r.done:
		return err
	case <-ctx.Done():
	}
	if r.state.Swap(withdrawn) == queued {
		return fmt.Errorf("%w: %w: %w", q.opts.NotApplied, ErrWithdrawn, ctx.Err())
	}
	select {
	case err := <-r.done:
		return err
	default:
		return fmt.Errorf("%w: %w: %w", q.opts.Ambiguous, ErrInFlight, ctx.Err())
	}
}

// Add queues an item that cannot be withdrawn, without blocking. Its result arrives on [Request.Done]. idle is true
// for the first item, and for the first one after Take has returned an empty batch.
func (q *Queue[T]) Add(item T) (idle bool, err error) {
	select {
	case q.slots <- struct{}{}:
		return q.push(item)
	default:
		return false, ErrFull
	}
}

// AddWait is like [Queue.Add], but waits for room. If ctx ends first, the error wraps ErrWithdrawn.
func (q *Queue[T]) AddWait(ctx context.Context, item T) (idle bool, err error) {
	select {
	case q.slots <- struct{}{}:
		return q.push(item)
	case <-ctx.Done():
		return false, fmt.Errorf("%w: %w: %w", q.opts.NotApplied, ErrWithdrawn, ctx.Err())
	}
}

// push appends an item for which the caller has acquired a slot.
func (q *Queue[T]) push(item T) (idle bool, err error) {
	r := item.request()
	r.state.Store(queued)
	if r.done == nil {
		r.done = make(chan error, 1)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		<-q.slots
		return false, q.closed
	}
	q.items = append(q.items, item)
	q.signal()
	idle, q.busy = !q.busy, true
	return idle, nil
}

// signal makes q.ready reflect whether items are queued. The caller holds mu.
func (q *Queue[T]) signal() {
	switch {
	case len(q.items) == 0:
		select {
		case <-q.ready:
		default:
		}
	case len(q.ready) == 0:
		q.ready <- struct{}{}
	}
}

// Ready returns a channel that has a value when items are queued. After receiving it, call Take or Pop.
func (q *Queue[T]) Ready() <-chan struct{} { return q.ready }

// Len returns the number of queued items, including withdrawn ones.
func (q *Queue[T]) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items)
}

// Gather yields the CPU until the queue stops growing or has limit items. Concurrent callers thus share a batch, and
// a lone one hardly waits.
func (q *Queue[T]) Gather(limit int) {
	for before, n := 0, q.Len(); before < n && n < limit; before, n = n, q.Len() {
		runtime.Gosched()
	}
}

// Take claims the oldest items and appends them to dst, until fits returns false. It drops withdrawn items. fits runs
// with the queue locked.
func (q *Queue[T]) Take(dst []T, fits func(T) bool) []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, before := 0, len(dst)
	for _, item := range q.items {
		r := item.request()
		if r.state.Load() == queued && !fits(item) {
			break
		}
		n++
		if r.Claim() {
			dst = append(dst, item)
		}
	}
	q.remove(n)
	q.busy = len(dst) > before
	return dst
}

// Pop removes the oldest item without claiming it, for a worker that reorders items.
func (q *Queue[T]) Pop() (item T, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if ok = len(q.items) > 0; ok {
		item = q.items[0]
		q.remove(1)
	}
	return item, ok
}

// remove drops the n oldest items. The caller holds mu.
func (q *Queue[T]) remove(n int) {
	clear(q.items[:n])
	if n == len(q.items) {
		q.items = q.items[:0] // reuse the array
	} else {
		q.items = q.items[n:]
	}
	for range n {
		<-q.slots
	}
	q.signal()
}

// Close fails all queued and future requests with err. The worker calls it when it exits.
func (q *Queue[T]) Close(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = err
	Finish(q.items, err)
	q.remove(len(q.items))
}
