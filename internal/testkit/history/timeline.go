package history

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"klatch/proto"
)

// timeline finds the newest operation that was acknowledged before a given time. It has acknowledged operations of one
// key, sorted by the time of the answer.
type timeline struct {
	operations []Operation
	newest     []int // newest[i] is the index of the highest version in operations[:i+1]
}

// newTimeline returns a timeline of the operations for which want returns true.
func newTimeline(h History, want func(Operation) bool) timeline {
	t := timeline{}
	for _, o := range h {
		if o.acknowledged() && o.answered() && want(o) {
			t.operations = append(t.operations, o)
		}
	}
	slices.SortFunc(t.operations, func(a, b Operation) int { return cmp.Compare(a.End, b.End) })
	newest := 0
	for i, o := range t.operations {
		if o.Version > t.operations[newest].Version {
			newest = i
		}
		t.newest = append(t.newest, newest)
	}
	return t
}

// before looks at the operations that were answered before the given time. It returns the operation with the highest
// version, or false if there is no operation.
func (t timeline) before(at time.Duration) (Operation, bool) {
	n := sort.Search(len(t.operations), func(i int) bool { return t.operations[i].End >= at })
	if n == 0 {
		return Operation{}, false
	}
	return t.operations[t.newest[n-1]], true
}

// notAbove is like before, but ignores operations with a version above the limit.
func (t timeline) notAbove(limit proto.Version, at time.Duration) (Operation, bool) {
	newest, found := Operation{}, false
	for _, o := range t.operations {
		if o.End >= at {
			break
		}
		if o.Version <= limit && (!found || o.Version > newest.Version) {
			newest, found = o, true
		}
	}
	return newest, found
}

// mayBeDeleted reports whether a delete of the key may have been done before o was answered.
func mayBeDeleted(key History, o Operation) bool {
	return slices.ContainsFunc(key, func(d Operation) bool {
		return d.Kind == Delete && d.possible() && (!o.answered() || d.Start < o.End)
	})
}
