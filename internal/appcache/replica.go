package appcache

import (
	"iter"
	"slices"
	"time"
)

// change is one step of the leader. A member applies it as a whole, so the backup never has a write's purge without its
// value, or its value without its result.
type change struct {
	Tenant string `msgpack:"t"`

	// All members get these fields. Epoch is zero if the change has no purge.
	Epoch  uint64       `msgpack:"e,omitempty"` // the tenant's, afterwards
	Floor  uint64       `msgpack:"f,omitempty"` // of the tenant's log
	Purged []generation `msgpack:"p,omitempty"`
	Begins *beginning   `msgpack:"b,omitempty"` // the member now has the leader's whole log

	// Only the backup gets these.
	Name    *Name     `msgpack:"c,omitempty"` // of the cache that has the values
	Values  []value   `msgpack:"v,omitempty"`
	Results []*result `msgpack:"r,omitempty"`
}

// beginning has what a log needs for a term.
type beginning struct{ Term, Floor uint64 }

// encodedSize returns the approximate bytes of c in a batch.
func (c *change) encodedSize() int {
	size := 100 + len(c.Purged)*generationBytes
	for i := range c.Values {
		size += c.Values[i].encodedSize()
	}
	for i := range c.Results {
		size += c.Results[i].size()
	}
	return size
}

// replica is what a member has of the caches. Only the leader and the backup have values and results. It is not safe
// for concurrent use, except for its log.
type replica struct {
	log        *purgeLog
	isComplete bool // the log has every purge that has returned
	values     *table
	results    *results
	followed   map[string]time.Time // when each tenant's log has last followed the store; see apart.go
}

// dropValues replaces the values and results with none.
func (r *replica) dropValues(names *names, maxBytes int) {
	names.zeroEntries()
	r.values = newTable(names, maxBytes-maxBytes/resultsPart-maxBytes/waitersPart-maxBytes/loadsPart)
	r.results = newResults(maxBytes / resultsPart)
	r.followed = map[string]time.Time{}
}

func (r *replica) apply(c change, now time.Time) {
	r.log.add(c)
	r.isComplete = r.isComplete || c.Begins != nil
	for _, g := range c.Purged {
		r.values.purge(c.Tenant, g.Scope)
	}
	if len(c.Values) > 0 && c.Name != nil {
		r.values.put(c.Tenant, *c.Name, c.Values, now)
	}
	for _, one := range c.Results {
		r.results.add(one, now)
	}
}

// maxPageBytes limits a page of a copy, so that the writes that share its batch do not wait for long.
const maxPageBytes = 128 << 10

// copyPages yields what a new backup needs. The caller may change r between two pages. Each page has the values as they
// are then, so it can be sent in order with those changes.
func (r *replica) copyPages(yield func([]change) bool) {
	for results := range slices.Chunk(slices.Clone(r.results.order), maxPageBytes/resultBytes) {
		if !yield([]change{{Results: results}}) {
			return
		}
	}
	r.valuePages((*value).isReplicated, time.Now)(yield)
}

// valuePages yields the selected values, as copyPages does. The TTLs of a page count from what clock returns.
func (r *replica) valuePages(isSelected func(*value) bool, clock func() time.Time) iter.Seq[[]change] {
	return func(yield func([]change) bool) {
		var page []change
		size, now, indexes := 0, clock(), map[*group]int{}
		for e := range r.values.all {
			size += scopeLength // so that a page without any value does not take longer
			if cache := e.groups[0]; e.isValid(now) && isSelected(&e.value) {
				if _, found := indexes[cache]; !found {
					indexes[cache] = len(page)
					page = append(page, change{Tenant: cache.space.tenant, Name: &cache.name})
				}
				c := &page[indexes[cache]]
				c.Values = append(c.Values, *e.current(now))
				size += e.encodedSize()
			}
			if size >= maxPageBytes {
				if !yield(page) {
					return
				}
				page, size, now = nil, 0, clock()
				clear(indexes)
			}
		}
		yield(page)
	}
}
