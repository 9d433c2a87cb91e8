package keyspace

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"klatch/internal/batch"
	"klatch/internal/record/quota"
	"klatch/proto"
)

const (
	// maxBatch limits the batch size, to bound latency.
	maxBatch = 200
	// maxQueued limits the queue length per key. Further writers bypass the queue and contend in the store.
	maxQueued = 1 << 16
)

// queues implement group commit for writes to a key that already has a write in flight. Without them, all writers but
// one would conflict and retry. The oldest waiter leads the next batch, running all of its work in one transaction.
type queues struct {
	mu  sync.Mutex                          // guards all
	all map[proto.Key]*batch.Queue[*queued] // one entry per key being written; nil until a second writer arrives
}

// queued is work waiting for its key.
type queued struct {
	batch.Request
	work  func(*Txn) error
	err   error
	leads []*queued // the batch to lead, if Finish was called to promote this work to leader
}

// enter registers a write to key. If the caller is the only local writer, first is true and the caller must call leave.
// Otherwise enter returns the queued work, or nil if the queue is full.
func (q *queues) enter(key proto.Key, work func(*Txn) error) (w *queued, first bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	queue, busy := q.all[key]
	if !busy {
		q.all[key] = nil
		return nil, true
	}
	if queue == nil {
		queue = batch.New[*queued](batch.Options{Capacity: maxQueued})
		q.all[key] = queue
	}
	w = &queued{work: work}
	if _, err := queue.Add(w); err != nil {
		return nil, false
	}
	return w, false
}

// leave completes a write to key and wakes the leader of the next batch.
func (q *queues) leave(key proto.Key) {
	q.mu.Lock()
	defer q.mu.Unlock()
	queue := q.all[key]
	if queue == nil || queue.Len() == 0 {
		delete(q.all, key)
		return
	}
	n := 0
	next := queue.Take(nil, func(*queued) bool { n++; return n <= maxBatch })
	next[0].leads = next
	next[0].Finish(nil)
}

// wait returns the result of the work, after running its batch if it is the leader.
func (w *queued) wait(ctx context.Context, m *Manager, key proto.Key) error {
	if err := <-w.Done(); w.leads == nil {
		return err
	}
	m.runBatch(ctx, key, w.leads)
	return <-w.Done()
}

// errStopped is returned to the rest of a batch when one of its functions panics.
var errStopped = errors.New("another write to the same key failed; write not applied")

func (m *Manager) runBatch(ctx context.Context, key proto.Key, works []*queued) {
	err := errStopped
	defer func() {
		for _, each := range works {
			each.Finish(cmp.Or(each.err, err))
		}
	}()
	err = m.run(ctx, key, func(u *Txn) error {
		for _, each := range works {
			before, effects := u.save(), len(u.effects)
			each.err = each.work(u)
			if each.err != nil {
				u.restore(before)
				u.effects = u.effects[:effects]
			}
			u.Writing(false)
		}
		return nil
	})
	if len(works) > 1 && quota.Refused(err) { // some of them may fit, and a delete always does
		err = errStopped
		for _, each := range works {
			each.err = m.run(ctx, proto.Key{}, each.work)
		}
		err = nil
	}
}

// save returns a savepoint for restore.
func (u *Txn) save() []usedValue {
	u.epochs++ // see tree
	saved := make([]usedValue, len(u.order))
	for i, v := range u.order {
		saved[i] = *v
	}
	return saved
}

// restore rolls back to a savepoint. Values read since then are kept, as reads have no side effects.
func (u *Txn) restore(saved []usedValue) {
	u.bytes = 0
	for i, v := range u.order {
		switch {
		case i < len(saved):
			decides := v.decides // the work's error also depends on the value
			*v = saved[i]
			v.decides = decides
			u.bytes += v.bytes
		case v.assumed:
			delete(u.used, v.txnKey)
		default:
			v.now = valueOf(v.base, u.Now, v.flushed)
			v.written = false
			v.bytes = 0
			v.copied = false
		}
	}
	u.order = slices.DeleteFunc(u.order, func(v *usedValue) bool { return u.used[v.txnKey] != v })
}
