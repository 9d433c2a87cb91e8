package record

import (
	"hash/maphash"
	"iter"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/maypok86/otter/v2"

	"klatch/proto"
)

// entryCache holds the cache entries of all kinds. A tenant with a share has a partition of its own, and all other
// tenants use the two common ones.
type entryCache struct {
	// Redis values are kept apart from the other kinds, so that neither can evict all entries of the other.
	common, values partition
	maxBytes       uint64        // of all partitions together
	reserved       atomic.Uint64 // the part of maxBytes that is for shares
	added          atomic.Uint64 // bytes ever cached; see balance

	mu     sync.Mutex        // serializes changes of shares, and guards the next three fields
	wanted map[string]uint64 // the configured shares, by tenant
	sum    uint64            // of wanted
	shift  int               // how often the shares are halved; see resize

	seed maphash.Seed
	own  [256]atomic.Pointer[map[string]partition] // by tenant; copy-on-write, sharded to keep the copies small
}

// A partition is an [otterCache]. The interface saves build time: the compiler instantiates all methods of a generic
// type again in every package that can reach it through fields, and that takes seconds for each of them.
type partition interface {
	Set(proto.Key, *slot) (*slot, bool)
	Invalidate(proto.Key) (*slot, bool)
	InvalidateAll()
	All() iter.Seq2[proto.Key, *slot]
	EstimatedSize() int
	WeightedSize() uint64
	SetMaximum(uint64)
	StopAllGoroutines() bool
}

type otterCache = otter.Cache[proto.Key, *slot]

// slot is the part of an [Entry] that does not depend on its value type. Partitions hold a pointer to it, because they
// would have to box an interface value, at the cost of an allocation for every write.
type slot struct {
	entry anyEntry // the *Entry that contains this slot; an *Entry[*encoded] for a replica before its first use
	size  uint32   // what the entry counts against the memory budget
	flags atomic.Uint32
}

// The flags of a slot.
const (
	// refuted is set once a reader has sent a token above the stored version. Either the token is forged, or the store
	// was restored from a backup.
	refuted uint32 = 1 << iota
	// used is set by the first hit.
	used
	// ahead is set if a use is expected: the entry is a replica, was prefetched, or has replaced one that was used.
	ahead
	// spared is set if the entry was read again after a barrier although it was never used. That is done only twice: a
	// node that fails raises one barrier, and its replacement another.
	spared
)

// has reports whether any of the flags is set.
func (s *slot) has(flags uint32) bool { return s.flags.Load()&flags != 0 }

// set sets a flag. The readers of a hot entry do not write to it.
func (s *slot) set(flag uint32) {
	if !s.has(flag) {
		s.flags.Or(flag)
	}
}

//go:noinline
func newPartition(maxBytes uint64) partition {
	return otter.Must(&otter.Options[proto.Key, *slot]{
		MaximumWeight: maxBytes,
		Weigher:       func(_ proto.Key, s *slot) uint32 { return s.size },
	})
}

func (m *entryCache) init(maxBytes uint64) {
	m.common, m.values = newPartition(maxBytes), newPartition(maxBytes)
	m.maxBytes, m.seed, m.wanted = maxBytes, maphash.MakeSeed(), map[string]uint64{}
}

// balance notes that bytes have been cached, and divides the budget between the common partitions. Each is entitled to
// half, and may borrow what the other does not use. Resizing takes locks, so it is done in steps of 1/64 of the budget.
func (m *entryCache) balance(bytes uint64) {
	step := max(m.maxBytes/64, 1)
	if m.added.Add(bytes)%step >= bytes {
		return
	}
	total := m.maxBytes - m.reserved.Load()
	leftBy := func(p partition) uint64 { return total - min((p.WeightedSize()+step-1)/step*step, total/2) }
	m.common.SetMaximum(leftBy(m.values))
	m.values.SetMaximum(leftBy(m.common))
}

// resize records the configured size of a tenant's share, and applies it. If all shares together exceed half of the
// budget, they are halved until they fit. A change of one share therefore rarely resizes the others. The caller holds
// m.mu.
func (m *entryCache) resize(tenant string, bytes uint64) {
	bytes = min(bytes, m.maxBytes/2)
	m.sum += bytes - m.wanted[tenant]
	if m.wanted[tenant] = bytes; bytes == 0 {
		delete(m.wanted, tenant)
	}
	shift := 0
	for m.sum>>shift > m.maxBytes/2 {
		shift++
	}
	if shift != m.shift {
		for other, bytes := range m.wanted {
			m.share(other).SetMaximum(bytes >> shift)
		}
	} else if bytes > 0 {
		m.share(tenant).SetMaximum(bytes >> shift)
	}
	m.shift = shift
	m.reserved.Store(m.sum >> shift)
}

func (m *entryCache) shares(tenant string) *atomic.Pointer[map[string]partition] {
	return &m.own[maphash.String(m.seed, tenant)%uint64(len(m.own))]
}

// share returns a tenant's own partition, or nil.
func (m *entryCache) share(tenant string) partition {
	if shares := m.shares(tenant).Load(); shares != nil {
		return (*shares)[tenant]
	}
	return nil
}

// of returns the partition that holds a key.
func (m *entryCache) of(key proto.Key) partition {
	if own := m.share(key.Tenant); own != nil {
		return own
	}
	if key.Kind == proto.KindValue {
		return m.values
	}
	return m.common
}

// assign sets the partition of a tenant. If own is nil, the tenant returns to the common ones.
func (m *entryCache) assign(tenant string, own partition) {
	shard := m.shares(tenant)
	next := map[string]partition{}
	if shares := shard.Load(); shares != nil {
		maps.Copy(next, *shares)
	}
	next[tenant] = own
	if own == nil {
		delete(next, tenant)
	}
	shard.Store(&next)
}

func (m *entryCache) partitions() iter.Seq[partition] {
	return func(yield func(partition) bool) {
		if !yield(m.common) || !yield(m.values) {
			return
		}
		for i := range m.own {
			shares := m.own[i].Load()
			if shares == nil {
				continue
			}
			for _, own := range *shares {
				if !yield(own) {
					return
				}
			}
		}
	}
}

// size returns the bytes and the approximate number of all entries.
func (m *entryCache) size() (bytes uint64, entries int) {
	for p := range m.partitions() {
		bytes += p.WeightedSize()
		entries += p.EstimatedSize()
	}
	return bytes, entries
}

// get returns the slot of a key. A call through the interface would make key escape, and inlining would expose the
// type.
//
//go:noinline
func (m *entryCache) get(key proto.Key) (*slot, bool) {
	return m.of(key).(*otterCache).GetIfPresent(key)
}

// inspect is like get, but does not protect the entry from eviction.
//
//go:noinline
func (m *entryCache) inspect(key proto.Key) (*slot, bool) {
	found, ok := m.of(key).(*otterCache).GetEntryQuietly(key)
	return found.Value, ok
}

// Peek returns the cache entry for a key, even if it may not be served. It counts as a use of a replica.
func (t *Table[V]) Peek(key proto.Key) (*Entry[V], bool) {
	found, ok := t.engine.memory.get(key)
	if !ok {
		return nil, false
	}
	if replica, ok := found.entry.(*Entry[*encoded]); ok {
		return t.firstUse(replica.Value.key) // the caller's key must not escape
	}
	entry, ok := found.entry.(*Entry[V])
	return entry, ok
}

// entryOverhead is the approximate size of an entry without its key and value.
const entryOverhead = 216

// keep caches an entry. The caller holds the lock of the key's shard.
func keep[V Value](e *Engine, key proto.Key, entry *Entry[V]) {
	entry.slot.entry = entry
	entry.size = uint32(min(len(key.Tenant)+len(key.ID)+entry.Value.Size()+entryOverhead, 1<<31))
	e.memory.of(key).Set(key, &entry.slot)
	e.memory.balance(uint64(entry.size))
}

// evict removes an entry. The caller holds the lock of the key's shard.
func (t *Table[V]) evict(key proto.Key) { t.engine.memory.of(key).Invalidate(key) }

// SetShare reserves a part of MaxBytes for a tenant's entries of all kinds, so that it and the other tenants cannot
// evict each other's entries. Shares are scaled down to at most half of MaxBytes in total. Zero returns the tenant to
// the common budget.
func (e *Engine) SetShare(tenant string, maxBytes uint64) {
	m := &e.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	switch had := m.share(tenant) != nil; {
	case maxBytes > 0 && !had:
		e.rejectReplicasInFlight()
		m.assign(tenant, newPartition(maxBytes))
	case maxBytes == 0 && had:
		e.rejectReplicasInFlight()
		// Entries left in a common partition from before the share have missed every invalidation since. A fill that
		// chose the partition back then may still be adding one.
		e.eachTable(anyTable.awaitFills)
		for _, p := range []partition{m.common, m.values} {
			for key := range p.All() {
				if key.Tenant == tenant {
					p.Invalidate(key)
				}
			}
		}
		m.assign(tenant, nil)
	}
	m.resize(tenant, maxBytes)
}
