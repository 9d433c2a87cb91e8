package history

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"klatch/proto"
)

// timeline holds one key's acknowledged operations, sorted by response time, for finding the newest one as of a given
// time.
type timeline struct {
	operations []Operation
	newest     []int // newest[i] is the index of the highest version in operations[:i+1]
}

// newTimeline returns a timeline of the operations for which want returns true.
func newTimeline(h History, want func(Operation) bool) timeline {
	t := timeline{}
	for _, o := range h {
		if o.acknowledged() && o.completed() && want(o) {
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

// before returns the operation with the highest version among those completed before the given time, or false if there
// is none.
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

// mayBeDeleted reports whether a delete of the key may have taken effect before o completed.
func mayBeDeleted(key History, o Operation) bool {
	return slices.ContainsFunc(key, func(d Operation) bool {
		return d.Kind == Delete && d.possible() && (!o.completed() || d.Start < o.End)
	})
}
