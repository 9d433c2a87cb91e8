package memory

import (
	"container/heap"
	"time"
)

// notQueued is the index of an entry that is not in the heap.
const notQueued = -1

// expiries is a min-heap of the entries that have a TTL, ordered by expiry time. Each entry tracks its index, so that
// overwriting a record moves its entry instead of adding a duplicate.
type expiries []*entry

func (q expiries) Len() int           { return len(q) }
func (q expiries) Less(i, j int) bool { return q[i].expires.Before(q[j].expires) }

func (q expiries) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

// Push implements heap.Interface.
func (q *expiries) Push(x any) {
	e := x.(*entry)
	e.index = len(*q)
	*q = append(*q, e)
}

// Pop implements heap.Interface.
func (q *expiries) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	e.index = notQueued
	return e
}

// set restores the heap order after e's expiry time has changed.
func (q *expiries) set(e *entry) {
	switch {
	case e.expires.IsZero():
		q.drop(e)
	case e.index == notQueued:
		heap.Push(q, e)
	default:
		heap.Fix(q, e.index)
	}
}

func (q *expiries) drop(e *entry) {
	if e.index != notQueued {
		heap.Remove(q, e.index)
	}
}

// collectAtOnce is the maximum number of expired records removed per write. A write adds at most one record, so expired
// records cannot accumulate without bound.
const collectAtOnce = 4

// collect removes a few expired records. Every write calls it, so no background goroutine is needed. The caller holds
// mu.
func (s *Store) collect(now time.Time) {
	for range collectAtOnce {
		if len(s.expiries) == 0 || s.expiries[0].live(now) {
			return
		}
		s.remove(s.expiries[0])
	}
}

// remove deletes e from the map, the tree and the heap. The caller holds mu.
func (s *Store) remove(e *entry) {
	s.expiries.drop(e)
	s.ordered.Delete(e)
	delete(s.records, e.key)
}
