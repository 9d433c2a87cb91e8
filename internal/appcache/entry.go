package appcache

import (
	"bytes"
	"slices"
	"time"

	"klatch/internal/purge"
)

const (
	// maxTTL limits the TTL of a value, because the store discards old purge generations.
	maxTTL = purge.DefaultLifetime - 48*time.Hour

	// A written value is *private* at first: clients do not keep it, and call its owner for each read. So a counter or
	// a lock is exact even within a request. Each read adds 1 to the key's score, and a change of the value subtracts
	// writeCost. From lendScore on, the owner *lends* the value, which means that clients may keep it.
	writeCost, lendScore = 4, 3
	minScore, maxScore   = -12, 4

	// A key's results are remembered for resultLifetime, which outlasts a client's attempts, but at most maxResults.
	resultLifetime, maxResults = 30 * time.Second, 2048

	// The approximate memory of an entry, of a value without its content and scopes, of one scope, and of one result.
	entryBytes, valueBytes, scopeBytes, resultBytes = 300, 150, 40, 80
)

// entryKey identifies a key of an application cache. key is its scope.
type entryKey struct{ tenant, key string }

// value is a cached value, or the digest of one that only clients have. It is immutable.
type value struct {
	data    []byte
	integer *int64
	digest  []byte
	scopes  []string // of the cache, and then of the tags
	expires time.Time
	figures *figures

	filled bool // it has come from a fill, so clients may have loaded other values at the same epoch
	loaded bool // it may be a copy of the application's data, unlike a lock or a counter; see DeleteLoaded
}

func (v *value) size() int {
	return valueBytes + cap(v.data) + cap(v.digest) + len(v.scopes)*scopeBytes
}

// isShared reports whether v, which may be nil, is a value that clients can get.
func (v *value) isShared() bool { return v != nil && len(v.digest) == 0 }

// equals reports whether two values have the same content and tags.
func (v *value) equals(other *value) bool {
	if (v.integer == nil) != (other.integer == nil) || (v.integer != nil && *v.integer != *other.integer) {
		return false
	}
	return bytes.Equal(v.data, other.data) && bytes.Equal(v.digest, other.digest) &&
		slices.Equal(v.scopes, other.scopes)
}

// hit returns the reply to a get.
func (v *value) hit(epoch uint64, now time.Time) Item {
	return Item{
		Status: Hit, Value: v.data, Integer: v.integer, Tags: v.scopes[1:], Epoch: epoch,
		TTL: max(v.expires.Sub(now).Milliseconds(), 1),
	}
}

// entry is what an owner knows about one key. It outlives the key's value, because it also separates this node's
// own purges of the key from all others, which are *foreign*. A missing entry makes every purge foreign, and that can
// cost a miss or a repeated call, but never a wrong result. owner.mu guards all entries.
type entry struct {
	past
	value *value // nil if the key is empty
	lent  bool   // clients may hold the value
	claim claim
	rival bool // another node may have a claim; see claim.go
}

// past is the part of an entry that moves with the key to its next owner.
type past struct {
	Epoch     uint64 // up to which the purges have been applied to the entry
	Changed   uint64 // of the last write or foreign purge
	Deleted   uint64 // of the last delete or foreign purge
	MinEpoch  uint64 // a write from an earlier epoch is stale
	Accounted uint64 // the other nodes' claims up to this epoch have ended
	Score     int
	Results   []result // of the latest writes, the oldest first
}

// result is the remembered outcome of a write.
type result struct {
	ID     uint64 // the hash of PutRequest.ID
	Sent   uint64 // the client's epoch
	Status WriteStatus
	Sum    int64 // of an increment
	until  time.Time
}

func (e *entry) size() int {
	size := entryBytes + len(e.Results)*resultBytes
	if e.value != nil {
		size += e.value.size()
	}
	return size
}

// setValue replaces the value with v, which may be nil, and counts that in the figures.
func (e *entry) setValue(v *value) {
	if old := e.value; old != nil {
		old.figures.entries.Add(-1)
		old.figures.bytes.Add(-int64(entryBytes + old.size()))
	}
	if v != nil {
		v.figures.entries.Add(1)
		v.figures.bytes.Add(int64(entryBytes + v.size()))
	}
	e.value = v
}

// empty removes the value.
func (e *entry) empty() {
	e.setValue(nil)
	e.claim = claim{}
}

// purgedByOther applies a foreign purge. It may be a delete, or a write by a node that also takes itself for the owner.
func (e *entry) purgedByOther(epoch uint64) {
	e.empty()
	e.Changed = epoch
	e.Deleted = epoch
	e.MinEpoch = max(e.MinEpoch, epoch)
}

// lend counts a read, and reports whether the client may keep the value. It may if it insists, which only a client
// does that gets no integers.
func (e *entry) lend(insists bool) bool {
	e.Score = min(e.Score+1, maxScore)
	if e.value.integer != nil && !e.value.filled {
		return false // it may be a counter that the application reads more often than it counts
	}
	if insists || e.value.filled || e.Score >= lendScore {
		e.lent = true
	}
	return e.lent
}

// recall returns the result of an earlier attempt of a write.
func (e *entry) recall(id uint64) (result, bool) {
	i := slices.IndexFunc(e.Results, func(earlier result) bool { return earlier.ID == id })
	if i < 0 {
		return result{}, false
	}
	return e.Results[i], true
}

// forgetResults drops old results, and makes room for one more if it can.
//
// A paused node may still hold an attempt of a forgotten write, so MinEpoch must rise above that write's epoch. A
// result therefore stays until there is a later epoch for new writes to use.
func (e *entry) forgetResults(now time.Time) {
	for len(e.Results) > 0 && e.Results[0].Sent < e.Epoch {
		if len(e.Results) < maxResults && now.Before(e.Results[0].until) {
			return
		}
		e.MinEpoch = max(e.MinEpoch, e.Results[0].Sent+1)
		e.Results = e.Results[1:]
	}
	if len(e.Results) == 0 {
		e.Results = nil
	}
}

// remember records the result of a write, if there is room. Only a write that has changed nothing can find none.
func (e *entry) remember(latest result, now time.Time) {
	e.forgetResults(now)
	if len(e.Results) < maxResults {
		latest.until = now.Add(resultLifetime)
		e.Results = append(e.Results, latest)
	}
}
