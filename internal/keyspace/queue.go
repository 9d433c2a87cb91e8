package keyspace

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"klatch/internal/sys/batch"
	"klatch/proto"
)

const (
	// maxBatch limits the work in one unit, so that no client waits for long.
	maxBatch = 200
	// maxQueued limits the work that waits for one key. Further writers bypass the queue and compete in the store.
	maxQueued = 1 << 16
)

// queues hold work that changes the same value as a write in flight. Without them, all writers but one would conflict
// and retry. The oldest waiter leads the next batch: it runs all work in one unit, and commits it in one write.
type queues struct {
	mu  sync.Mutex                          // guards all
	all map[proto.Key]*batch.Queue[*queued] // has each key that is being written; nil until a second writer arrives
}

// queued is work that waits for a value.
type queued struct {
	batch.Request
	work  func(*Txn) error
	err   error
	leads []*queued // the batch that begins with this work, if Finish was called to make it the leader
}

// enter begins to write a value. If that makes the caller the only writer on this node, first is true, and the caller
// must call leave. Otherwise enter queues the work and returns it, or returns nil if the queue is full.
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

// leave ends the write of a value, and wakes the leader of the next batch.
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

// errStopped is for work that waited when other work ended by a panic.
var errStopped = errors.New("other work on the same value has failed, and nothing was changed")

func (m *Manager) runBatch(ctx context.Context, key proto.Key, works []*queued) {
	err := errStopped
	defer func() {
		for _, each := range works {
			each.Finish(cmp.Or(each.err, err))
		}
	}()
	err = m.run(ctx, key, func(u *Txn) error {
		for _, each := range works {
			before := u.save()
			if each.err = each.work(u); each.err != nil {
				u.restore(before)
			}
			u.Writing(false)
		}
		return nil
	})
}

// save returns the state of the unit, for restore.
func (u *Txn) save() []usedValue {
	saved := make([]usedValue, len(u.order))
	for i, v := range u.order {
		saved[i] = *v
	}
	return saved
}

// restore undoes all changes since save. Values that were read since then stay, because reading changes nothing.
func (u *Txn) restore(saved []usedValue) {
	u.bytes = 0
	for i, v := range u.order {
		switch {
		case i < len(saved):
			decides := v.decides // the error of the work depends on the value too
			*v = saved[i]
			v.decides = decides
			u.bytes += v.bytes
		case v.assumed:
			delete(u.used, v.txnKey)
		default:
			v.now, v.written, v.touched, v.bytes = nil, false, false, 0
			if v.base != nil {
				v.now = v.base.Value.value(u.Now, v.flushed)
			}
		}
	}
	u.order = slices.DeleteFunc(u.order, func(v *usedValue) bool { return u.used[v.txnKey] != v })
}
