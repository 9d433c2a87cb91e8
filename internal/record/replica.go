package record

import (
	"fmt"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
	"klatch/store"
)

// replicating reports whether this table sends and accepts replicas. A node that has never had a peer does neither.
func (t *Table[V]) replicating() bool { return t.engine.joined.Load() && t.kind.Replicable != nil }

// replicate offers the peers a revision that this node has written or read. data is its stored form.
func (t *Table[V]) replicate(key proto.Key, entry *Entry[V], data []byte) {
	e := t.engine
	if !t.replicating() || len(data) > maxReplicaBytes || !t.kind.Replicable(key, entry.Value) {
		return
	}
	if !e.ReplicateAlways && !e.ledger.spend(accountOf(key), len(data), e.peers.Load()) {
		e.stats.replicasWithheld.Add(1)
		return
	}
	version, _ := entry.Value.Versions()
	e.Replicate(proto.Replica{Key: key, CAS: uint64(entry.CAS), Version: version, Value: data}, entry.began)
}

// ApplyReplica offers the cache a record that a peer has written or revalidated. began is a time on this node's clock
// that is not later than the start of that store operation. The replica is dropped unless it is provably as new as
// everything that this node has seen of its key. ApplyReplica retains r.Value, and does not block.
func (e *Engine) ApplyReplica(from proto.Sender, r proto.Replica, began time.Time) {
	t, ok := e.table(r.Key.Kind)
	wellFormed := r.Version != 0 && store.CAS(r.CAS) != store.Any && store.CAS(r.CAS) != store.Absent
	if ok && wellFormed && t.applyReplica(from, r, began) {
		e.stats.replicasAccepted.Add(1)
	} else {
		e.stats.replicasDropped.Add(1)
	}
}

func (t *Table[V]) applyReplica(from proto.Sender, r proto.Replica, began time.Time) (accepted bool) {
	shard := t.fills.shard(r.Key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	now, next := t.engine.Now(), revision{r.Version, store.CAS(r.CAS), began}
	recent := !began.After(now) && clock.Elapsed(began, now) <= t.engine.ShortAge()
	valid := recent && t.admits(r.Key, r.Version, began) && r.Version >= shard.heldBelow(r.Key, began)
	t.saw(r.Key, r.Version)
	shard.note(r.Key, r.Version, false, nil)
	old, ok := t.engine.memory.inspect(r.Key)
	if ok && old.entry.revision().version < r.Version {
		if _, decoded := old.entry.(*Entry[V]); decoded { // the replica has overtaken its invalidation
			t.engine.Superseded(from)
		}
	}
	if !valid || ok && !next.replaces(old.entry.revision()) {
		if ok && old.entry.revision().version < r.Version { // even so, the replica shows that the entry is stale
			t.evict(r.Key)
		}
		return false
	}
	if value, same := sameRevision[V](old, next); same {
		if old.has(used) { // the peer has spared this node a revalidation
			t.engine.ledger.use(from.Node, accountOf(r.Key))
		}
		entry := &Entry[V]{Value: value, CAS: next.cas, began: began}
		entry.set(ahead)
		keep(t.engine, r.Key, entry)
		return true
	}
	entry := &Entry[*encoded]{Value: &encoded{r.Key, r.Version, r.Value, from.Node}, CAS: next.cas, began: began}
	entry.set(ahead)
	keep(t.engine, r.Key, entry)
	return true
}

// sameRevision returns the value in old, which may be nil, if it is the decoded form of r. Reusing the value preserves
// the local state that a service keeps in its mutable fields; see [Value].
func sameRevision[V Value](old *slot, r revision) (value V, same bool) {
	if old == nil {
		return value, false
	}
	entry, ok := old.entry.(*Entry[V])
	if !ok || entry.CAS != r.cas || entry.revision().version != r.version {
		return value, false
	}
	return entry.Value, true
}

// encoded is the value of a replica before its first use.
type encoded struct {
	key     proto.Key
	version proto.Version
	data    []byte
	sender  string
}

// Versions implements [Value]. The version of the content is not known yet.
func (e *encoded) Versions() (version, changed proto.Version) { return e.version, 0 }

// Expired implements [Value].
func (e *encoded) Expired(time.Time) bool { return false }

// Size implements [Value].
func (e *encoded) Size() int { return cap(e.data) + 96 }

// firstUse replaces a replica with its decoded form. It drops a replica that cannot be decoded, but does not report
// corruption: the stored record may well be intact.
func (t *Table[V]) firstUse(key proto.Key) (*Entry[V], bool) {
	shard := t.fills.shard(key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	found, ok := t.engine.memory.inspect(key)
	if !ok {
		return nil, false
	}
	replica, ok := found.entry.(*Entry[*encoded])
	if !ok { // another reader came first
		entry, ok := found.entry.(*Entry[V])
		return entry, ok
	}
	entry, ok := t.decodeReplica(replica)
	// Engine.Reset clears the cache without the shard's lock, and may have done so since the lookup above. Do not put a
	// replica from before the reset back.
	if reset := t.engine.reset.Load(); !ok || reset != nil && !replica.began.After(*reset) {
		t.evict(key)
		return nil, false
	}
	t.engine.Clock.Observe(replica.Value.version)
	t.engine.stats.replicasUsed.Add(1)
	t.engine.ledger.use(replica.Value.sender, accountOf(key))
	keep(t.engine, key, entry)
	return entry, true
}

func (t *Table[V]) decodeReplica(replica *Entry[*encoded]) (*Entry[V], bool) {
	value, err := t.tryDecode(replica.Value.key, replica.Value.data)
	if err != nil {
		return nil, false
	}
	version, _ := value.Versions()
	return &Entry[V]{Value: value, CAS: replica.CAS, began: replica.began}, version == replica.Value.version
}

// tryDecode is like [Table.Decode], but has no side effects and does not panic.
func (t *Table[V]) tryDecode(key proto.Key, data []byte) (value V, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: decoding %s: panic: %v", proto.ErrCorrupt, key, p)
		}
	}()
	return t.kind.Decode(key, data)
}
