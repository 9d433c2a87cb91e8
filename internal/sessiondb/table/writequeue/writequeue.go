// Package writequeue orders the writers of one record, on one node and across nodes.
//
// Of the writers that read the same revision, only one wins the compare-and-swap. Retrying is not fair either: the
// winner's node has the new revision in its cache, so its next write commits while the other nodes are still reading.
//
// Each writer therefore draws a ticket for the end of its node's queue, and the lowest ticket goes first, as in the
// bakery algorithm (Lamport, 1974). A node keeps its tickets to itself until a write conflicts or a peer publishes a
// ticket. From then on it publishes its lowest one, until the record has had no writer for a second.
//
// A place is not a lock. Writes remain conditional, so a message that is lost or late costs a conflict or a second.
package writequeue

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"klatch/proto"
	"klatch/store"
)

const (
	// maxHold is how long a writer can hold up the next one. Its node may have failed, or its write may hang.
	maxHold = time.Second
	// maxWait leaves a request with a timeout of ten seconds the time to write. Otherwise, under overload, the head
	// of a queue would always be a request that is about to time out.
	maxWait = 8 * time.Second
	// contendedFor is how long a node remembers that a record without writers was contended.
	contendedFor = time.Second
	// maxWaiting limits the length of a queue, except for urgent writers.
	maxWaiting = 4096
	// maxQueues is the number of queues beyond which a peer's ticket starts no other.
	maxQueues = 4096
)

// Queues holds one node's queue of writers for each record. It is safe for concurrent use.
type Queues struct {
	self    uint64 // incarnation
	publish func(...proto.Notification)

	publishing sync.Mutex // keeps the notifications in order; acquired before mu
	mu         sync.Mutex // guards queues, and the fields of each queue and Place
	queues     map[proto.Key]*queue
}

// queue has the writers of this node, and the first writer of each peer.
type queue struct {
	places    []*Place    // by ticket, then by node
	contended bool        // whether this node publishes its tickets
	published *Place      // this node's first writer as the peers know it, or nil
	idle      *time.Timer // removes a contended queue that stays empty
}

// Place is one writer's place in a queue.
type Place struct {
	queues *Queues
	key    proto.Key
	node   uint64 // incarnation
	ticket uint64

	tentative bool // see AwaitTentative
	waited    bool // used only by the writer

	begun   chan struct{} // closed when the writer first reaches the head of its queue
	timeout *time.Timer   // nil until then
}

// New returns the queues of the node with the given incarnation. publish sends to all peers, and must not block.
func New(incarnation uint64, publish func(...proto.Notification)) *Queues {
	return &Queues{self: incarnation, publish: publish, queues: map[proto.Key]*queue{}}
}

// Await waits until the caller may write the record at key. The caller must end the place. Await returns
// store.ErrUnavailable if ctx ends first or the queue is too long.
func (qs *Queues) Await(ctx context.Context, key proto.Key) (*Place, error) {
	return qs.await(ctx, key, false)
}

// AwaitTentative is like Await for a writer that will probably cancel while it waits. It shares its ticket with the
// next writer. Otherwise the unused tickets would add up, and this node would get fewer writes than its peers.
func (qs *Queues) AwaitTentative(ctx context.Context, key proto.Key) (*Place, error) {
	return qs.await(ctx, key, true)
}

func (qs *Queues) await(ctx context.Context, key proto.Key, tentative bool) (*Place, error) {
	var t *Place
	qs.update(key, func(q *queue) {
		if len(q.places) < maxWaiting {
			t = qs.newPlace(key, qs.self, q.lastTicket()+1)
			t.tentative = tentative
			q.insert(t)
		}
	})
	if t == nil {
		return nil, fmt.Errorf("%w: %w", store.ErrUnavailable, store.ErrOverloaded)
	}
	if err := t.wait(ctx, maxWait); err != nil {
		t.End()
		return nil, fmt.Errorf("%w: gave up waiting for other writers: %w", store.ErrUnavailable, err)
	}
	return t, nil
}

// AwaitUrgent is like Await for a write that no flood may keep out, such as a logout. It overtakes all but the next few
// writers, and after half of its time lets the caller write at once. Urgent tickets keep rising too, so they starve
// no other writer.
func (qs *Queues) AwaitUrgent(ctx context.Context, key proto.Key) *Place {
	var t *Place
	qs.update(key, func(q *queue) {
		t = qs.newPlace(key, qs.self, q.firstTicket()+1)
		q.insert(t)
	})
	available := maxWait
	if deadline, ok := ctx.Deadline(); ok {
		available = min(available, time.Until(deadline))
	}
	_ = t.wait(ctx, available/2)
	return t
}

func (qs *Queues) newPlace(key proto.Key, node, ticket uint64) *Place {
	return &Place{queues: qs, key: key, node: node, ticket: ticket, begun: make(chan struct{})}
}

// wait returns nil once the writer may begin.
func (t *Place) wait(ctx context.Context, timeout time.Duration) error {
	select {
	case <-t.begun: // the usual case needs no timer
		return nil
	default:
	}
	t.waited = true
	select {
	case <-t.begun:
		return nil
	case <-time.After(timeout):
		return store.ErrOverloaded
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Waited reports whether other writers were ahead.
func (t *Place) Waited() bool { return t.waited }

// Conflicted reports that the write has lost a compare-and-swap. It asks the peers to wait, and renews the place
// for another attempt, even if it has timed out.
func (t *Place) Conflicted() {
	t.queues.update(t.key, func(q *queue) {
		q.contended = true
		q.published = nil
		if !slices.Contains(q.places, t) {
			q.insert(t)
		}
		if t.timeout != nil {
			t.timeout.Reset(maxHold)
		}
	})
}

// End lets the next writer begin. It is idempotent.
func (t *Place) End() {
	t.queues.update(t.key, func(q *queue) { q.remove(t) })
}

// Receive applies a peer's notification.
func (qs *Queues) Receive(from proto.Sender, n proto.NextWriter) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.queues[n.Key] == nil && len(qs.queues) >= maxQueues {
		return
	}
	q := qs.queue(n.Key)
	q.contended = true
	if previous := q.firstOf(from.Incarnation); previous != nil {
		q.remove(previous)
	}
	if n.Ticket != 0 {
		q.insert(qs.newPlace(n.Key, from.Incarnation, n.Ticket))
	}
	qs.advance(n.Key, q)
}

// update changes a queue. If the record is contended and this node has another first writer, it publishes that.
func (qs *Queues) update(key proto.Key, change func(*queue)) {
	qs.publishing.Lock()
	defer qs.publishing.Unlock()

	qs.mu.Lock()
	q := qs.queue(key)
	change(q)
	qs.advance(key, q)
	first := q.firstOf(qs.self)
	changed := q.contended && first != q.published
	if changed {
		q.published = first
	}
	qs.mu.Unlock()

	if changed {
		n := proto.NextWriter{Key: key}
		if first != nil {
			n.Ticket = first.ticket
		}
		qs.publish(n)
	}
}

// queue returns the queue of a record, which may be new. The caller holds mu, and must call advance.
func (qs *Queues) queue(key proto.Key) *queue {
	if qs.queues[key] == nil {
		qs.queues[key] = &queue{}
	}
	return qs.queues[key]
}

// advance lets the writer at the head of a queue begin, or disposes of an empty queue. The caller holds mu.
func (qs *Queues) advance(key proto.Key, q *queue) {
	switch {
	case len(q.places) > 0:
		if head := q.places[0]; head.timeout == nil {
			head.timeout = time.AfterFunc(maxHold, head.End)
			close(head.begun)
		}
	case !q.contended:
		delete(qs.queues, key)
	case q.idle == nil:
		q.idle = time.AfterFunc(contendedFor, func() { qs.removeIfEmpty(key) })
	default:
		q.idle.Reset(contendedFor)
	}
}

func (qs *Queues) removeIfEmpty(key proto.Key) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if q := qs.queues[key]; q != nil && len(q.places) == 0 {
		delete(qs.queues, key)
	}
}

// firstTicket returns the lowest ticket, or 0 if the queue is empty.
func (q *queue) firstTicket() uint64 {
	if len(q.places) == 0 {
		return 0
	}
	return q.places[0].ticket
}

// lastTicket returns the highest ticket that is not tentative, or else the lowest ticket.
func (q *queue) lastTicket() uint64 {
	for _, t := range slices.Backward(q.places) {
		if !t.tentative {
			return t.ticket
		}
	}
	return q.firstTicket()
}

// firstOf returns the first writer of a node, or nil.
func (q *queue) firstOf(node uint64) *Place {
	for _, t := range q.places {
		if t.node == node {
			return t
		}
	}
	return nil
}

func (q *queue) insert(t *Place) {
	i := len(q.places)
	for i > 0 && t.precedes(q.places[i-1]) {
		i--
	}
	q.places = slices.Insert(q.places, i, t)
}

func (q *queue) remove(t *Place) {
	q.places = slices.DeleteFunc(q.places, func(other *Place) bool { return other == t })
	if t.timeout != nil {
		t.timeout.Stop()
	}
}

func (t *Place) precedes(other *Place) bool {
	return cmp.Or(cmp.Compare(t.ticket, other.ticket), cmp.Compare(t.node, other.node)) < 0
}
