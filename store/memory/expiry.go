package memory

import (
	"cmp"
	"time"
)

// expiresBefore orders entries by expiry time. The CAS, which is unique, breaks ties.
func (e *entry) expiresBefore(other *entry) bool {
	return cmp.Or(e.expires.Compare(other.expires), cmp.Compare(e.cas, other.cas)) < 0
}

// collectAtOnce is the maximum number of expired records removed per write. A write adds at most one record, so expired
// records cannot accumulate without bound.
const collectAtOnce = 4

// collect removes a few expired records. Every write calls it, so no background goroutine is needed. The caller holds
// mu.
func (s *Store) collect(now time.Time) {
	for range collectAtOnce {
		first, ok := s.expiries.Min()
		if !ok || first.live(now) {
			return
		}
		s.remove(first)
	}
}

// remove deletes e from the map and both trees. The caller holds mu.
func (s *Store) remove(e *entry) {
	s.expiries.Delete(e)
	s.ordered.Delete(e)
	delete(s.records, e.key)
}
