package appcache

import "time"

const (
	// resultLifetime outlasts a client's attempts of one write.
	resultLifetime = 30 * time.Second
	// The approximate memory of a result, and of each of its items.
	resultBytes, resultItemBytes = 130, 16
)

// result is the remembered outcome of a write.
type result struct {
	ID       uint64        `msgpack:"i"` // see writeCall.id
	Tenant   string        `msgpack:"t"`
	Sent     uint64        `msgpack:"e"` // the client's epoch
	Statuses []WriteStatus `msgpack:"s"`
	Sums     []int64       `msgpack:"n,omitempty"` // of Incr

	until time.Time
}

func (r *result) size() int { return resultBytes + (len(r.Statuses)+len(r.Sums))*resultItemBytes }

// items returns the result as the client gets it.
func (r *result) items() []PutResult {
	items := make([]PutResult, len(r.Statuses))
	for i, status := range r.Statuses {
		items[i].Status = status
		if status == Stored && i < len(r.Sums) {
			items[i].Integer = &r.Sums[i]
		}
	}
	return items
}

// results has the outcomes of the latest writes, so that a repeated one runs once. It is not safe for concurrent use.
type results struct {
	maxBytes int
	byID     map[uint64]*result
	// The oldest come first. Those of Incr have their own order, so that a flood of others does not displace them.
	orders [2][]*result
	sizes  [2]int
	// minEpochs is above the epoch of each forgotten write, by tenant. A paused node may still hold an attempt of one.
	minEpochs map[string]uint64
}

func newResults(maxBytes int) *results {
	return &results{maxBytes: maxBytes, byID: map[uint64]*result{}, minEpochs: map[string]uint64{}}
}

func (all *results) add(r *result, now time.Time) {
	if all.byID[r.ID] != nil { // a copy can repeat one
		return
	}
	r.until = now.Add(resultLifetime)
	all.byID[r.ID] = r
	kind := min(len(r.Sums), 1)
	all.orders[kind] = append(all.orders[kind], r)
	all.sizes[kind] += r.size()
	all.forgetOld(now)
}

// forgetOld drops the results that have expired or do not fit.
func (all *results) forgetOld(now time.Time) {
	for kind, order := range all.orders {
		for len(order) > 0 && (all.sizes[kind] > all.maxBytes/2 || !now.Before(order[0].until)) {
			oldest := order[0]
			order[0], order = nil, order[1:]
			delete(all.byID, oldest.ID)
			all.sizes[kind] -= oldest.size()
			all.minEpochs[oldest.Tenant] = max(all.minEpochs[oldest.Tenant], oldest.Sent+1)
		}
		all.orders[kind] = order
	}
}
