package keyspace

import (
	"context"
	"slices"
	"sync"

	"klatch/proto"
)

const (
	// maxBatch limits the requests in a batch, to bound latency.
	maxBatch = 200
	// maxBatchKeys and maxBatchBytes limit the keys that they use and the bytes that they read and write.
	maxBatchKeys  = 1000
	maxBatchBytes = 4 << 20
	// maxBatchWork is how long the requests of a batch may run before the rest are left to the next one.
	maxBatchWork = maxPermit / 4
)

// request is a call of [Manager.Do].
type request struct {
	ctx    context.Context
	caller context.Context // unlike ctx, it ends when the client leaves
	work   func(*Txn) error
	err    error

	// These describe the run that has shown the work to be a write.
	keys  []proto.Key // that its commit depends on
	reads []proto.Key // see Txn.readKeys
	bytes int         // that it reads and writes

	// leads receives true if a waiting request is to commit a batch, and false once another one has set err.
	leads chan bool
}

// queues implement group commit for this node's writes with overlapping keys. Without them, all but one would conflict
// and retry. No commit relies on them, so work may use other keys than it was queued with.
type queues struct {
	mu    sync.Mutex // guards byKey and its queues
	byKey map[proto.Key]*queue
}

// queue holds the requests that share keys, directly or through other requests.
type queue struct {
	keys    []proto.Key
	leaders int // that are committing. There are several only after a merge
	waiting []*request
	limit   int // on the size of a batch
}

// enter reports whether w leads its queue, and must call leave. Otherwise it must receive from w.leads.
func (qs *queues) enter(w *request) (leads bool) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.claim(w.keys)
	if q.leaders == 0 {
		q.leaders++
		return true
	}
	w.leads = make(chan bool, 1)
	q.waiting = append(q.waiting, w)
	return false
}

// claim returns one queue for all keys, by merging those that they have. The caller holds the lock.
func (qs *queues) claim(keys []proto.Key) (q *queue) {
	for _, key := range keys {
		if other := qs.byKey[key]; other != nil && other != q {
			q = qs.merge(other, q)
		}
	}
	if q == nil {
		q = &queue{limit: maxBatch}
	}
	qs.assign(q, keys)
	return q
}

// merge appends the shorter of two queues to the longer one, and returns that. other may be nil.
func (qs *queues) merge(q, other *queue) *queue {
	if other == nil {
		return q
	}
	if len(other.waiting) > len(q.waiting) {
		q, other = other, q
	}
	q.leaders += other.leaders
	q.waiting = append(q.waiting, other.waiting...)
	qs.assign(q, other.keys)
	return q
}

func (qs *queues) assign(q *queue, keys []proto.Key) {
	for _, key := range keys {
		if qs.byKey[key] != q {
			qs.byKey[key] = q
			q.keys = append(q.keys, key)
		}
	}
}

// keysOf returns the keys of a leader's queue.
func (qs *queues) keysOf(leader *request) []proto.Key {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return slices.Clip(qs.byKey[leader.keys[0]].keys)
}

// take returns a batch: the leader, and the requests that have waited longest.
func (qs *queues) take(leader *request) []*request {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q, batch := qs.byKey[leader.keys[0]], []*request{leader}
	keys, bytes := len(leader.keys), leader.bytes
	for _, w := range q.waiting {
		keys += len(w.keys)
		bytes += w.bytes
		if len(batch) >= q.limit || keys > maxBatchKeys || bytes > maxBatchBytes {
			break
		}
		batch = append(batch, w)
	}
	q.waiting = q.waiting[len(batch)-1:]
	return batch
}

// putBack undoes take for all but the first requests of a batch, and returns those.
func (qs *queues) putBack(batch []*request, kept int) []*request {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.byKey[batch[0].keys[0]]
	q.waiting = slices.Concat(batch[kept:], q.waiting)
	return batch[:kept]
}

// shrink limits the next batch to half the size of this one. Later ones grow by one request each.
func (qs *queues) shrink(batch []*request) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	qs.byKey[batch[0].keys[0]].limit = len(batch) / 2
}

// leave ends a leader's commit. The waiting requests form new queues, since they may no longer share keys.
func (qs *queues) leave(leader *request) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	old := qs.byKey[leader.keys[0]]
	old.leaders--
	if old.leaders > 0 {
		return
	}
	for _, key := range old.keys {
		delete(qs.byKey, key)
	}
	for _, w := range old.waiting {
		qs.claim(w.keys)
	}
	for _, w := range old.waiting {
		if q := qs.byKey[w.keys[0]]; q.leaders > 0 {
			q.waiting = append(q.waiting, w)
		} else {
			q.leaders++
			q.limit = min(old.limit+1, maxBatch)
			w.leads <- true
		}
	}
}
