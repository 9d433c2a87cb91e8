package appcache

import "time"

const (
	// A slow load looks like a dead one. So after firstTerm, the next client may load the key too. Each further load
	// gets twice as long, up to maxTerm.
	firstTerm, maxTerm = 3 * time.Second, time.Minute
	// loadBytes is the approximate memory of a load.
	loadBytes = 400
)

type loadKey struct{ Tenant, Key string }

// load is one client's lease to load a key, for which the others wait. It can be evicted, or lost with its leader. That
// only costs a second load: a fill is judged by its epoch.
type load struct {
	cache   string        // its scope
	since   uint64        // the client's Header.Since
	term    time.Duration // how long the client has the key to itself
	overdue time.Time     // the end of that term
	ended   chan struct{} // closed when the load is removed
	failed  bool          // the client has no value to share, so its waiters must load their own
}

// loads has the loads in progress. With a budget of their own, they are not evicted by values. It is not safe for
// concurrent use.
type loads struct {
	log   *purgeLog
	limit int
	byKey map[loadKey]*load
}

// find returns the load of a key, or nil if there is none whose fill would be accepted. An overdue load stays for
// another term, so that a waiter can learn the term's length.
func (all *loads) find(key loadKey, now time.Time) *load {
	l := all.byKey[key]
	if l != nil && (!now.Before(l.overdue.Add(l.term)) || !all.log.survives(key.Tenant, &l.since, l.cache, key.Key)) {
		all.end(key)
		return nil
	}
	return l
}

// end removes the load of a key, if there is one, and wakes its waiters.
func (all *loads) end(key loadKey) {
	if l := all.byKey[key]; l != nil {
		delete(all.byKey, key)
		close(l.ended)
	}
}

// grant lets a client load a key, unless its fill would be dropped anyway. If another client's load is not overdue,
// grant returns that instead.
func (all *loads) grant(key loadKey, cache string, since *uint64, now time.Time) (awaited *load) {
	term, held := firstTerm, all.find(key, now)
	switch {
	case held != nil && now.Before(held.overdue):
		return held
	case !all.log.survives(key.Tenant, since, cache, key.Key):
		return nil
	case held != nil:
		term = min(2*held.term, maxTerm)
		all.end(key)
	}
	for other := range all.byKey { // in random order
		if len(all.byKey) < all.limit {
			break
		}
		all.end(other)
	}
	all.byKey[key] = &load{cache: cache, since: *since, term: term, overdue: now.Add(term), ended: make(chan struct{})}
	return nil
}

func (all *loads) sweep(now time.Time) {
	for key := range all.byKey {
		all.find(key, now)
	}
}
