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
	IsCopy  bool      `msgpack:"o,omitempty"` // each value is older than all that the backup has
	Results []*result `msgpack:"r,omitempty"`
	// Evicted has the written values that the leader has evicted. The backup gets no reads, so it would choose others.
	Evicted []loadKey `msgpack:"x,omitempty"`
}

// beginning has what a log needs for a term.
type beginning struct{ Term, Floor uint64 }

// encodedSize returns the approximate bytes of c in a batch.
func (c *change) encodedSize() int {
	size := 100 + (len(c.Purged)+len(c.Evicted))*generationBytes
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
	room := maxBytes - maxBytes/resultsPart - maxBytes/waitersPart - maxBytes/loadsPart
	r.values = &table{names: names, maxBytes: room, spare: room, spaces: map[string]*space{}}
	r.results = newResults(maxBytes / resultsPart)
	r.followed = map[string]time.Time{}
}

// apply returns the written values that this node has evicted on its own.
func (r *replica) apply(c change, now time.Time) (evicted []loadKey) {
	r.log.add(c)
	r.isComplete = r.isComplete || c.Begins != nil
	for _, g := range c.Purged {
		r.values.purge(c.Tenant, g.Scope)
	}
	if len(c.Values) > 0 && c.Name != nil {
		r.values.put(c, now)
	}
	for _, key := range c.Evicted {
		if e := r.values.find(key.Tenant, key.Key, now); e != nil {
			r.values.remove(e)
		}
	}
	for _, one := range c.Results {
		r.results.add(one, now)
	}
	return r.values.evict(now)
}

// maxPageBytes limits a page of a copy, so that the writes that share its batch do not wait for long.
const maxPageBytes = 128 << 10

// copyPages yields what a new backup needs. The caller may change r between two pages. Each page has the values as they
// are then, so it can be sent in order with those changes.
func (r *replica) copyPages(yield func([]change) bool) {
	for results := range slices.Chunk(slices.Concat(r.results.orders[:]...), maxPageBytes/resultBytes) {
		if !yield([]change{{Results: results}}) {
			return
		}
	}
	r.valuePages((*value).isReplicated, time.Now)(yield)
}

// valuePages yields the selected values, as copyPages does, and those first that a table evicts last. The TTLs of a
// page count from what clock returns.
func (r *replica) valuePages(isSelected func(*value) bool, clock func() time.Time) iter.Seq[[]change] {
	return func(yield func([]change) bool) {
		var page []change
		size, now, indexes := 0, clock(), map[*group]int{}
		for _, e := range r.values.newestFirst(smallClass, largeClass, loadClass) {
			size += scopeLength // so that a page without any value does not take longer
			if cache := e.groups[0]; e.newer != nil && e.isValid(now) && isSelected(&e.value) {
				if _, found := indexes[cache]; !found {
					indexes[cache] = len(page)
					page = append(page, change{Tenant: cache.space.tenant, Name: &cache.name, IsCopy: true})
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
