package keyspace

import (
	"context"
	"errors"
	"slices"
	"sync"

	"klatch/proto"
)

// maxTogether is how much work is done in one unit at most, so that no client waits for long.
const maxTogether = 200

// queues hold work that changes the same value as a write that is under way. Without them, each writer but one would meet a conflict
// and start again. All work that waits for a value is done in one unit and written at once.
type queues struct {
	mu  sync.Mutex // guards all
	all map[proto.Key][]*queued
}

// queued is work that waits for a value.
type queued struct {
	work func(*Unit) error
	err  error
	done chan struct{}
	lead chan []*queued // gets the work to do for all, and this one is the first
}

// enter begins to write a value. If another writer of this node is writing it, enter returns the place of the work in the queue.
func (q *queues) enter(key proto.Key, work func(*Unit) error) *queued {
	q.mu.Lock()
	defer q.mu.Unlock()
	waiting, busy := q.all[key]
	if !busy {
		q.all[key] = nil
		return nil
	}
	w := &queued{work: work, done: make(chan struct{}), lead: make(chan []*queued, 1)}
	q.all[key] = append(waiting, w)
	return w
}

// leave ends the write of a value. The first one that waits goes on for all.
func (q *queues) leave(key proto.Key) {
	q.mu.Lock()
	defer q.mu.Unlock()
	waiting := q.all[key]
	if len(waiting) == 0 {
		delete(q.all, key)
		return
	}
	together := waiting[:min(len(waiting), maxTogether)]
	q.all[key] = waiting[len(together):]
	together[0].lead <- together
}

// wait waits until the work is done, or does it together with other work.
func (w *queued) wait(ctx context.Context, m *Manager, key proto.Key) error {
	select {
	case <-w.done:
		return w.err
	case together := <-w.lead:
		m.runTogether(ctx, key, together)
		return w.err
	}
}

// errStopped is for work that waited when other work ended by a panic.
var errStopped = errors.New("other work on the same value has failed, and nothing was changed")

func (m *Manager) runTogether(ctx context.Context, key proto.Key, together []*queued) {
	err := errStopped
	defer func() {
		for _, each := range together {
			if each.err == nil {
				each.err = err
			}
			close(each.done)
		}
	}()
	err = m.run(ctx, key, func(u *Unit) error {
		for _, each := range together {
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
func (u *Unit) save() []usedValue {
	saved := make([]usedValue, len(u.order))
	for i, v := range u.order {
		saved[i] = *v
	}
	return saved
}

// restore undoes all changes since save. Values that were read since then stay, because reading changes nothing.
func (u *Unit) restore(saved []usedValue) {
	u.bytes = 0
	for i, v := range u.order {
		switch {
		case i < len(saved):
			decides := v.decides // the error of the work depends on the value too
			*v = saved[i]
			v.decides = decides
			u.bytes += v.bytes
		case v.assumed:
			delete(u.used, v.unitKey)
		default:
			v.now, v.written, v.touched, v.bytes = nil, false, false, 0
			if v.base != nil {
				v.now = v.base.Value.value(u.Now, v.flushed)
			}
		}
	}
	u.order = slices.DeleteFunc(u.order, func(v *usedValue) bool { return u.used[v.unitKey] != v })
}
