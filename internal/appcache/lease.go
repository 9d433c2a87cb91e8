package appcache

import "time"

// A slow holder of a lease looks like a dead one. So after firstLease, the next client gets a lease too. Each further
// lease lasts twice as long, up to maxLease.
const firstLease, maxLease = 3 * time.Second, time.Minute

// lease is one client's load of a key, for which the others wait. A lease can be evicted. That only costs a second
// load: a fill is judged by its epoch, and needs no lease.
type lease struct {
	cache   string        // its scope
	since   uint64        // the holder's Header.Since
	term    time.Duration // how long the holder has the key to itself
	overdue time.Time     // the end of that term
	ended   chan struct{} // closed when the lease is removed
	failed  bool          // the holder has no value to share, so its waiters must load their own; guarded by owner.mu
}

// findLease returns the lease of a key, or nil if there is none whose fill would be accepted. An overdue lease stays
// for another term, so that a waiter can learn the term's length. The caller holds o.mu.
func (o *owner) findLease(key entryKey, now time.Time) *lease {
	l := o.leases.get(key)
	if l != nil && (!now.Before(l.overdue.Add(l.term)) || !o.survives(key.tenant, &l.since, l.cache, key.key)) {
		o.endLease(key)
		return nil
	}
	return l
}

// endLease removes the lease of a key, if there is one, and wakes its waiters. The caller holds o.mu.
func (o *owner) endLease(key entryKey) {
	if l := o.leases.get(key); l != nil {
		o.leases.remove(key)
		close(l.ended)
	}
}

// grant gives a client the lease of a key, unless its fill would be dropped anyway. The caller holds o.mu.
func (o *owner) grant(key entryKey, cache string, since *uint64, now time.Time) {
	if !o.survives(key.tenant, since, cache, key.key) {
		return
	}
	term := firstLease
	if overdue := o.leases.get(key); overdue != nil {
		term = min(2*overdue.term, maxLease)
		o.endLease(key)
	}
	l := &lease{cache: cache, since: *since, term: term, overdue: now.Add(term), ended: make(chan struct{})}
	o.leases.put(key, l, leaseBytes)
}
