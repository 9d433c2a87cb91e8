package couchbase

import (
	"sync"

	"klatch/store"
)

var _ store.LineageReporter = (*Store)(nil)

// Lineage implements store.LineageReporter.
func (s *Store) Lineage() store.Lineage { return s.lineage.get() }

// lineage detects failovers from the mutation tokens of writes. A vBucket gets a new UUID when a replica is promoted or
// its server restarts after a crash, and resumes from the last sequence number it has. It is safe for concurrent use.
type lineage struct {
	mu       sync.Mutex // guards the fields below
	vbuckets map[uint64]vbucket
	counts   store.Lineage
}

// vbucket is the last acknowledged write of a vBucket.
type vbucket struct {
	uuid, previous uint64
	sequence       uint64
	counts         store.Lineage // at the time of the write
}

// observe records the mutation token of an acknowledged write. One failover affects many vBuckets, so a UUID change is
// counted only if none has been counted since the last write to that vBucket.
func (l *lineage) observe(id, uuid, sequence uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, known := l.vbuckets[id]
	switch {
	case !known:
	case uuid == last.uuid:
		sequence = max(sequence, last.sequence)
	case uuid == last.previous: // a late response
		return
	default:
		if l.counts.Failovers == last.counts.Failovers {
			l.counts.Failovers++
		}
		if sequence <= last.sequence && l.counts.Losses == last.counts.Losses {
			l.counts.Losses++
		}
		last.previous = last.uuid
	}
	if l.vbuckets == nil {
		l.vbuckets = map[uint64]vbucket{}
	}
	l.vbuckets[id] = vbucket{uuid, last.previous, sequence, l.counts}
}

func (l *lineage) get() store.Lineage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts
}

// noteFailover counts a restart or a failover that the watcher has seen, and so covers vBuckets without writes. It does
// nothing if one has been counted since before.
func (l *lineage) noteFailover(before store.Lineage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts.Failovers == before.Failovers {
		l.counts.Failovers++
	}
}
