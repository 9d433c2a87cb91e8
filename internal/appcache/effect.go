package appcache

import "time"

// This file decides what each kind of write does to a key. It has no I/O.

// effect is what a write does to one key.
type effect struct {
	status WriteStatus
	sum    int64 // of Incr

	changes bool   // if it is false, the write only has a status
	next    *value // nil empties the key
	deletes bool   // it overtakes the loads in flight; see past.Deleted
	// basis is the epoch of what next was made from. If its cache or a tag is purged after that, so is next. It is nil
	// for a value that depends on nothing.
	basis *uint64
	// purges makes the write purge the key, even if this node has a claim, and name no new claim.
	purges bool
}

// effectOf returns the effect of a write on an entry. given is the value of the request's item, or nil.
func effectOf(req *PutRequest, item Fill, given *value, e *entry, now time.Time) effect {
	switch {
	case req.Op == Set || (req.Op == Add && !e.value.isShared()):
		return effect{status: Stored, changes: true, next: given}
	case req.Op == Add:
		return effect{status: Exists}
	case req.Op == Put:
		return effectOfPut(req, given, e)
	case req.Op == DeleteLoaded && e.value.isShared() && !e.value.loaded:
		return effect{status: Exists, changes: true, next: e.value, deletes: true, basis: new(e.Epoch), purges: true}
	case req.Op.isDelete():
		// Even an empty key needs the purge, because clients may hold or be loading a value.
		change := effect{status: Missing, changes: true, deletes: true}
		if e.value.isShared() {
			change.status = Deleted
		}
		return change
	case !e.value.isShared():
		// Clients may hold a value that the owner has forgotten, and a touch may be meant to shorten its life.
		return effect{status: Missing, changes: req.Op == Touch}
	}
	next := *e.value
	next.filled = false
	change := effect{status: Stored, changes: true, next: &next, basis: new(e.Epoch)}
	if req.Op == Touch {
		next.expires = item.expires(now)
		return change
	}
	if next.integer == nil {
		return effect{status: NotInteger}
	}
	change.sum = *next.integer + *item.Integer
	if (change.sum < *next.integer) != (*item.Integer < 0) {
		return effect{status: Overflow}
	}
	next.integer = new(change.sum)
	next.loaded = false // the rollback of its load must not erase the counts of other requests
	return change
}

// effectOfPut is effectOf for the op Put.
//
// An overtaken value may be an old load, or a new value that the application has just made. A miss is right for both,
// so the key is purged and stays empty. That purge does not count as a delete, or the sets of a hot key would keep
// overtaking each other.
func effectOfPut(req *PutRequest, given *value, e *entry) effect {
	overtaking := e.Changed
	if req.AfterMiss {
		overtaking = e.Deleted
	}
	if given == nil || req.Since == nil || overtaking > *req.Since {
		return effect{status: Dropped, changes: true}
	}
	given.loaded = true
	// Only a purge has an epoch, by which the next put can detect that this one has overtaken it.
	return effect{status: Stored, changes: true, next: given, basis: req.Since, purges: !req.AfterMiss}
}
