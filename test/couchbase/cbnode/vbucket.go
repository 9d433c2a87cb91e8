package cbnode

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"
)

// documentKey is a key qualified by its collection.
type documentKey struct {
	collection uint32
	key        string
}

// document is one revision of a document. It is immutable.
type document struct {
	value  []byte
	flags  uint32
	cas    uint64
	expiry int64 // a Unix time by the cluster's clock, or zero for never
}

// expired reports whether the document's last second has passed.
func (doc *document) expired(now time.Time) bool { return doc.expiry != 0 && doc.expiry < now.Unix() }

// documents has nil for a tombstone. The real server purges tombstones after three days, and the simulator never.
type documents map[documentKey]*document

// mutation is a write to one document.
type mutation struct {
	key   documentKey
	after *document            // nil for a deletion
	level memd.DurabilityLevel // zero for a plain write
	// inherited marks a pending write that has outlived its server. It can no longer be aborted.
	inherited bool

	// The fields below are set by commit.
	before *document
	at     time.Time
	// A durable write takes two sequence numbers. A copy that has the prepare recovers the write, but a range scan sees
	// it only once the commit is on disk. For a plain write, they are the same.
	prepared, committed uint64
}

// vbucket is one partition of the bucket, with all its copies. Cluster.mu guards it.
type vbucket struct {
	chain []*Server // the active server and then the replicas; nil for a missing copy
	uuid  uint64    // changes whenever the history may have branched

	documents documents                 // in the active server's memory
	flushed   documents                 // before the last flush
	pending   map[documentKey]*mutation // durable writes that wait for a majority
	tail      []*mutation               // the writes that may still be rolled back, oldest first

	seqno, persisted, replicated uint64
	persistLag, replicateLag     time.Duration
}

func newVBucket(chain []*Server) *vbucket {
	return &vbucket{chain: chain, uuid: newUUID(), documents: documents{}, pending: map[documentKey]*mutation{}}
}

// newUUID returns a vBucket UUID, which has 48 bits.
func newUUID() uint64 { return rand.Uint64N(1 << 48) }

func (v *vbucket) active() *Server { return v.chain[0] }

// reaches reports whether writes get from the active server to s, which may be nil.
func (v *vbucket) reaches(s *Server) bool {
	return s.reachable() && s.partitioned() == v.active().partitioned()
}

// majority reports whether more than half of the chain's slots have servers that meet the condition.
func (v *vbucket) majority(condition func(*Server) bool) bool {
	count := 0
	for _, s := range v.chain {
		if condition(s) {
			count++
		}
	}
	return count > len(v.chain)/2
}

// durabilityPossible reports whether the cluster map has enough copies for a durable write, and at most three.
func (v *vbucket) durabilityPossible() bool {
	return len(v.chain) <= 3 && v.majority(func(s *Server) bool { return s != nil })
}

// get returns a document, or nil. An expired document is deleted only here, so range scans see it until then.
func (v *vbucket) get(key documentKey, now time.Time) *document {
	if doc := v.documents[key]; doc != nil && doc.expired(now) {
		v.commit(&mutation{key: key})
	}
	return v.documents[key]
}

// commit makes a write visible.
func (v *vbucket) commit(m *mutation) {
	v.seqno++
	m.prepared = v.seqno
	if m.level != 0 {
		delete(v.pending, m.key)
		v.replicated = m.prepared
		v.seqno++
	}
	if m.level > memd.DurabilityLevelMajority {
		v.persisted = m.prepared
	}
	m.committed = v.seqno
	m.at = time.Now()
	m.before = v.documents[m.key]
	v.documents[m.key] = m.after
	v.tail = append(v.tail, m)
	v.advance()
}

// advance moves each position past the writes whose lag has elapsed.
func (v *vbucket) advance() {
	if !v.active().reachable() {
		return
	}
	v.persisted = max(v.persisted, v.seqnoBefore(v.persistLag))
	if len(v.chain) == 1 || slices.ContainsFunc(v.chain[1:], v.reaches) {
		v.replicated = max(v.replicated, v.seqnoBefore(v.replicateLag))
	}
	for len(v.tail) > 0 && v.tail[0].committed <= min(v.persisted, v.replicated) {
		v.tail = v.tail[1:]
	}
}

// seqnoBefore returns the sequence number of the last write in the tail that has at least this age, or zero.
func (v *vbucket) seqnoBefore(age time.Duration) uint64 {
	limit := time.Now().Add(-age)
	for _, m := range slices.Backward(v.tail) {
		if !m.at.After(limit) {
			return m.committed
		}
	}
	return 0
}

// sync persists and replicates all writes.
func (v *vbucket) sync() {
	v.persisted = v.seqno
	v.replicated = v.seqno
	v.tail = nil
}

// onDisk returns the documents as of the persisted position.
func (v *vbucket) onDisk() documents {
	v.advance()
	snapshot := maps.Clone(v.documents)
	for _, m := range slices.Backward(v.tail) {
		if m.committed > v.persisted {
			snapshot[m.key] = m.before
		}
	}
	return snapshot
}

// onReplica returns a document as of the replicated position, or nil.
func (v *vbucket) onReplica(key documentKey) *document {
	v.advance()
	for _, m := range v.tail {
		if m.key == key && m.committed > v.replicated {
			return m.before
		}
	}
	return v.documents[key]
}

// takeOver starts a new history from a copy that has the writes up to position.
func (v *vbucket) takeOver(position uint64) {
	for i, m := range slices.Backward(v.tail) {
		if m.prepared <= position {
			break
		}
		v.documents[m.key] = m.before
		v.seqno = m.prepared - 1
		v.tail = v.tail[:i]
		clear(v.pending) // they may depend on the lost write
	}
	v.persisted = min(v.persisted, v.seqno)
	v.replicated = v.seqno
	v.uuid = newUUID()
	v.inheritPending()
}

// inheritPending hands the pending writes to a new active copy. Their clients never learn the outcome.
func (v *vbucket) inheritPending() {
	for _, m := range v.pending {
		m.inherited = true
	}
}

// recommitting reports whether a document is unreadable, because a write to it may have been acknowledged.
func (v *vbucket) recommitting(key documentKey) bool {
	m := v.pending[key]
	return m != nil && m.inherited
}

// recommit commits the inherited writes, unless they have to wait for a replica.
func (v *vbucket) recommit() {
	for _, m := range v.pending {
		if m.inherited && (v.majority(v.reaches) || !v.durabilityPossible()) {
			v.commit(m)
		}
	}
}

// lose starts an empty history, after the last copy has been lost.
func (v *vbucket) lose() {
	clear(v.documents)
	clear(v.pending)
	v.uuid = newUUID()
	v.seqno = 0
	v.sync()
}

// dropCopy removes a server from the chain. If it was active, the first replica takes over.
func (v *vbucket) dropCopy(s *Server) {
	i := slices.Index(v.chain, s)
	if i < 0 {
		return
	}
	v.chain = append(slices.Delete(v.chain, i, i+1), nil)
	switch {
	case v.active() == nil:
		v.lose()
	case i == 0:
		v.takeOver(v.replicated)
	}
}
