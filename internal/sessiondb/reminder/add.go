package reminder

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"slices"

	"klatch/internal/concurrency/batch"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

const (
	// maxBatch limits the reminders that share a write, and maxPending those that wait for one.
	maxBatch   = 256
	maxPending = 16 * maxBatch
)

var (
	errOverloaded = fmt.Errorf("%w: %w", store.ErrUnavailable, store.ErrOverloaded)
	errHeadFull   = fmt.Errorf("%w: %w", errOverloaded, store.ErrPartial)
	errClosed     = fmt.Errorf("%w: the node is stopping", store.ErrUnavailable)
)

// Pending is a reminder that is being added.
type Pending struct {
	batch.Request
	reminder proto.Reminder
	refused  error
}

// Wait returns nil once the reminder is durable. After an error, it may still be added. Call Wait at most once.
func (p *Pending) Wait(ctx context.Context) error {
	if p.refused != nil {
		return p.refused
	}
	select {
	case err := <-p.Done():
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: gave up waiting for the listener's queue: %w", store.ErrUnavailable, ctx.Err())
	}
}

// Add starts to add a reminder, and does not block. Concurrent reminders for a queue share one write.
func (q *Queues) Add(name Name, r proto.Reminder) *Pending {
	q.mu.Lock()
	defer q.mu.Unlock()
	waiting := q.pending[name]
	if waiting == nil {
		waiting = batch.New[*Pending](batch.Options{Capacity: maxPending})
		if !q.tasks.Go(func() { q.drain(name, waiting) }) {
			return &Pending{refused: errClosed}
		}
		q.pending[name] = waiting
	}
	p := &Pending{reminder: r}
	if _, err := waiting.Add(p); err != nil {
		p.refused = errOverloaded
	}
	return p
}

// drain writes batches until no reminder waits.
func (q *Queues) drain(name Name, waiting *batch.Queue[*Pending]) {
	for added := q.take(name, waiting); len(added) > 0; added = q.take(name, waiting) {
		batch.Finish(added, q.append(name, added))
	}
}

// take returns the next batch. If that is empty, the next Add starts another writer.
func (q *Queues) take(name Name, waiting *batch.Queue[*Pending]) []*Pending {
	waiting.Gather(maxBatch)
	q.mu.Lock()
	defer q.mu.Unlock()
	count := 0
	added := waiting.Take(nil, func(*Pending) bool {
		count++
		return count <= maxBatch
	})
	if len(added) == 0 {
		delete(q.pending, name)
	}
	return added
}

// append writes a batch to one of the queue's heads. A node keeps using the same head, because it has that head cached
// and needs no read. It moves on after a conflict or a failure, which spreads the nodes over the working heads. It also
// moves on when the head overflows, so that its writes do not keep conflicting with the spill and the consumers.
func (q *Queues) append(name Name, added []*Pending) error {
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	hash := maphash.Comparable(q.seed, name)
	current := &q.current[hash%uint64(len(q.current))]
	err := record.Retry(ctx, func(record.Level) (err error) {
		for range heads {
			var overflows bool
			overflows, err = q.appendTo(ctx, name, name.head(uint32(hash>>32)+current.Load()), added)
			if ctx.Err() == nil && (errors.Is(err, store.ErrPartial) || errors.Is(err, store.ErrAmbiguous)) {
				current.Add(1) // try the next head; if the write was applied after all, the duplicates are harmless
				continue
			}
			if overflows || err != nil {
				current.Add(1 + rand.Uint32N(heads-1))
			}
			break
		}
		return err
	})
	return definite(err)
}

// appendTo makes one attempt to write a batch to a head. If the head overflows, appendTo starts a spill.
func (q *Queues) appendTo(ctx context.Context, name Name, key proto.Key, added []*Pending) (overflows bool, err error) {
	if err := q.writable(key); err != nil {
		return false, err
	}
	head, err := q.read(ctx, key, record.Session)
	if err != nil {
		return false, err
	}
	if len(head.Value.Entries) >= maxHeadEntries {
		return q.spillLater(name, key, head), errHeadFull
	}
	entries := slices.Grow(slices.Clip(head.Value.Entries), len(added)) // a copy
	for _, p := range added {
		entries = with(entries, p.reminder)
	}
	if head, err = q.write(ctx, key, head, entries); err != nil {
		return false, err
	}
	return q.spillLater(name, key, head), nil
}

// spillLater reports whether a head overflows, and then spills it in the background.
func (q *Queues) spillLater(name Name, key proto.Key, head *storedPage) bool {
	if head.Value.overflow() == nil {
		return false
	}
	q.tasks.Try(q.spilling, writeTimeout, func(ctx context.Context) {
		_, _ = q.spill(ctx, name, key, head) // on failure, the next write of the head tries again
	})
	return true
}

// definite turns store.ErrAmbiguous into store.ErrUnavailable. Every write to a queue is safe to repeat, so its outcome
// does not matter. A caller that saw ErrAmbiguous would conclude that its session may have been written.
func definite(err error) error {
	if errors.Is(err, store.ErrAmbiguous) {
		return fmt.Errorf("%w: writing to the listener's queue: %v", store.ErrUnavailable, err)
	}
	return err
}
