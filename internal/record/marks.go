package record

import (
	"hash/maphash"
	"time"

	"klatch/proto"
)

// marksPerShard sizes a kind's marks at 2 MiB. A hash collision drops a replica only if another key used the same
// bucket between the start of the peer's write and the replica's arrival. With 100 ms between them and 5,000 writes per
// second, that affects less than one replica in a hundred.
const marksPerShard = 1024

// A mark remembers the highest version that this node has seen of one key, so that an older replica that arrives late
// is dropped; see Replicas in the package documentation. Each mark is one bucket of a hash table, and keys that share a
// bucket displace each other. Two keys with the same hash count as one, which can only reject more replicas. Times
// count from [Engine.created].
type mark struct {
	hash    uint64
	version proto.Version
	seen    time.Duration // when any version of the key was last seen
	horizon time.Duration // for all keys of this bucket, replicas that began up to this time are dropped
}

// unordered is the version for evidence that cannot be compared with a replica's: a deletion, a missing or corrupt
// record, or a failed write.
const unordered proto.Version = 0

// note records that a version was seen at now.
func (m *mark) note(hash uint64, version proto.Version, now time.Duration) {
	switch {
	case version == unordered:
		m.horizon = max(m.horizon, now)
	case hash == m.hash:
		m.version, m.seen = max(m.version, version), max(m.seen, now)
	default:
		*m = mark{hash: hash, version: version, seen: now, horizon: max(m.horizon, m.seen)}
	}
}

// admits reports whether a version, from a store operation that began at the given time, is at least as new as
// everything that was noted for its key.
func (m *mark) admits(hash uint64, version proto.Version, began time.Duration) bool {
	return began > m.horizon && (hash != m.hash || version >= m.version)
}

// markOf returns the bucket and the hash of a key. The caller holds the lock of the key's shard.
func (f *fills[V]) markOf(key proto.Key) (*mark, uint64) {
	hash, shards := maphash.Comparable(f.seed, key), uint64(len(f.shards))
	shard := &f.shards[hash%shards]
	if shard.marks == nil {
		shard.marks = new([marksPerShard]mark)
	}
	return &shard.marks[hash/shards%marksPerShard], hash
}

// saw records that a revision of a key was committed, or may have been. The caller holds the lock of the key's shard.
func (t *Table[V]) saw(key proto.Key, version proto.Version) {
	if t.replicating() {
		m, hash := t.fills.markOf(key)
		m.note(hash, version, t.engine.Now().Sub(t.engine.created))
	}
}

// admits reports whether a replica is at least as new as everything that this node has seen of its key. The caller
// holds the lock of the key's shard.
func (t *Table[V]) admits(key proto.Key, version proto.Version, began time.Time) bool {
	if horizon := t.engine.horizon.Load(); horizon == nil || !began.After(*horizon) || !t.replicating() {
		return false
	}
	m, hash := t.fills.markOf(key)
	return m.admits(hash, version, began.Sub(t.engine.created))
}
