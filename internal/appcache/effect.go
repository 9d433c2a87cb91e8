package appcache

import "time"

// This file decides what each kind of write does to a key. It has no I/O.

// effect is what a write does to one key.
type effect struct {
	status WriteStatus
	sum    int64 // of Incr

	changes bool   // if it is false, the write only has a status
	next    *value // nil empties the key
	deletes bool   // it overtakes the sets after a miss; see generation.Deleted
	// purges makes this write and the next one purge the key, even if no client holds its value.
	purges bool
}

// effectOf returns the effect of a write on a key, whose entry e may be nil. The op must not be Put.
func effectOf(op Op, item Fill, e *entry, now time.Time) effect {
	switch {
	case op == Set || (op == Add && !e.isShared()):
		next := newValue(item)
		next.Added = op == Add
		return effect{status: Stored, changes: true, next: next}
	case op == Add:
		return effect{status: Exists}
	case op != Incr && item.Integer != nil && !e.isShared():
		return effect{status: Missing}
	case op != Incr && item.Integer != nil && (e.Integer == nil || *e.Integer != *item.Integer):
		return effect{status: Exists}
	case op == DeleteLoaded && e.isShared() && !e.Loaded:
		return effect{status: Exists, changes: true, next: e.current(now), deletes: true, purges: true}
	case op.isDelete():
		// Even an empty key needs the purge, because clients may hold or be loading a value.
		change := effect{status: Missing, changes: true, deletes: true}
		if e.isShared() {
			change.status = Deleted
		}
		return change
	case !e.isShared():
		// Clients may hold a value that the leader has evicted, and a touch may be meant to shorten its life.
		return effect{status: Missing, changes: op == Touch}
	}
	next := e.current(now)
	next.Filled = false
	change := effect{status: Stored, changes: true, next: next}
	if op == Touch {
		next.TTL = item.ttl()
		return change
	}
	if next.Integer == nil {
		return effect{status: NotInteger}
	}
	change.sum = *next.Integer + *item.Integer
	if (change.sum < *next.Integer) != (*item.Integer < 0) {
		return effect{status: Overflow}
	}
	next.Integer = new(change.sum)
	next.Loaded = false // the rollback of its load must not erase the counts of other requests
	return change
}

// effectOfPut is effectOf for the op Put.
//
// An overtaken value may be an old load, or a new value that the application has just made. A miss is right for both,
// so the key is purged and stays empty. That purge does not count as a delete, or the sets of a hot key would keep
// overtaking each other.
func effectOfPut(tenant string, req *PutRequest, item Fill, log *purgeLog) effect {
	since := req.Since
	if item.Missed != nil && (since == nil || (*item.Missed > *since && log.survives(tenant, since, req.Read...))) {
		since = item.Missed
	}
	given, last := newValue(item), log.generation(tenant, item.Key)
	overtaking := last.Epoch
	if req.AfterMiss {
		overtaking = last.Deleted
	}
	if given == nil || !log.survives(tenant, since, req.Scope()) || overtaking > *since ||
		!log.survives(tenant, since, given.Tags...) {
		return effect{status: Dropped, changes: true}
	}
	given.Loaded = true
	// Only a purge has an epoch, by which the next put can detect that this one has overtaken it.
	return effect{status: Stored, changes: true, next: given, purges: !req.AfterMiss}
}
