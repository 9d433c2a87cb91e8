package keyspace

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unsafe"

	"klatch/cluster"
	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/proto"
	"klatch/store"
)

const (
	// keyOverhead is what a key counts against its quota besides its name and content: roughly the rest of its record.
	keyOverhead = 128
	// maxLockBytes is the size of the largest value that is taken for a lock if SET NX has created it.
	maxLockBytes = 256
	// maxExemptTTL is the longest TTL of a lock that can be acquired in a full store.
	maxExemptTTL = 15 * time.Minute
	// minReclaimBytes is the size of the smallest expired record that is worth a write to shrink it.
	minReclaimBytes = 512
	// expiryGrace is how long an expired value keeps its payload, so that nodes with a slower clock can still use it.
	expiryGrace = 10 * time.Second
	// maxVictims bounds the memory of a pass: it evicts at most this many keys, and shrinks as many expired ones.
	maxVictims = 50_000
	// reclaimWriters is the number of concurrent writes of a pass.
	reclaimWriters = 32
)

// weight returns what a key counts against its quota, in bytes. v may be nil.
func weight(name string, v *Value) int64 {
	if v == nil {
		return 0
	}
	return int64(keyOverhead + len(name) + Size(v))
}

// class returns the quota class of a key.
func (m *Manager) class(database int, name string) quota.Class {
	if database < 0 {
		return quota.Internal
	}
	text := unsafe.Slice(unsafe.StringData(name), len(name)) // Match does not modify it
	for _, pattern := range m.opts.Protected {
		if Match([]byte(pattern), text) {
			return quota.RedisSessions
		}
	}
	return quota.Redis
}

// charge returns the effect of writing v on its tenant's quota. A protected lock is exempt, because PHP cannot save or
// destroy a session without one. Its size and TTL limit it to about the space that any delete leaves behind.
func (v *usedValue) charge(m *Manager, now time.Time) quota.Charge {
	class := m.class(v.database, v.name)
	return quota.Charge{
		Tenant: v.key.Tenant, Class: class,
		Old: weight(v.name, valueOf(v.base, now, v.flushed)), New: weight(v.name, v.now),
		Exempt: class == quota.RedisSessions && v.now != nil && isLock(v.now) && len(v.name) <= maxLockBytes &&
			!v.now.Expires.IsZero() && v.now.Expires.Sub(now) <= maxExemptTTL,
	}
}

// isLock reports whether v may be a lock.
func isLock(v *Value) bool { return v.Lock && Size(v) <= maxLockBytes }

// Quota returns the tenant's limits, and an estimate of the bytes that count against maxmemory.
func (m *Manager) Quota() (limits quota.Limits, used int64) {
	limits, usage := m.records.Quotas.Status(m.opts.Tenant)
	limits.Policy = cmp.Or(limits.Policy, quota.NoEviction)
	return limits, usage[quota.Redis]
}

// victim is a record that a pass may replace with a tombstone.
type victim struct {
	key   proto.Key
	base  *cacheEntry // without the payload
	bytes int64       // what it counts against its class
	rank  int64       // the lowest is evicted first: the time of the last use or of expiry, in Unix milliseconds
}

// reclaimer is one pass over a tenant's values.
type reclaimer struct {
	*Manager
	request   quota.Reclaim
	now       time.Time
	flushes   map[int]proto.Version // by database
	usage     quota.Usage
	expired   []victim
	evictable []victim
}

// Reclaim measures a tenant's values in s, replaces expired ones with tombstones, and evicts keys as r requires. It
// returns the usage after that. Every replacement is a compare-and-swap, so a key that is written meanwhile survives.
func (m *Manager) Reclaim(ctx context.Context, s store.Store, r quota.Reclaim) (quota.Usage, error) {
	p := reclaimer{Manager: m.Tenant(r.Tenant, 0), request: r, now: m.records.Now(), flushes: map[int]proto.Version{}}
	err := store.List(ctx, s, p.key(""), func(key proto.Key, stored store.Record) error {
		return p.count(ctx, key, stored)
	})
	if err != nil {
		return quota.Usage{}, err
	}
	if p.usage[quota.Redis] > r.Above {
		if r.Policy != quota.VolatileTTL {
			p.rankByPeers(ctx)
		}
		sortVictims(p.evictable)
		n := 0
		for excess := p.usage[quota.Redis] - r.Target; excess > 0 && n < len(p.evictable); n++ {
			excess -= p.evictable[n].bytes
		}
		p.replace(ctx, p.evictable[:n], quota.Redis)
	}
	p.replace(ctx, p.expired, quota.Internal)
	return p.usage, nil
}

// count adds one record to the usage, and to the victims if it qualifies.
func (p *reclaimer) count(ctx context.Context, key proto.Key, stored store.Record) error {
	number, _, _ := strings.Cut(key.ID, "/")
	database, malformed := strconv.Atoi(number)
	r, corrupt := decode(key, stored.Value)
	if malformed != nil || corrupt != nil || database >= MaxDatabases { // klatch store check reports these
		p.usage[quota.Internal] += int64(len(key.ID) + len(stored.Value))
		return nil
	}
	flushed, known := p.flushes[database]
	if !known {
		var err error
		if flushed, err = p.flushed(ctx, p.now, database); err != nil {
			return err
		}
		p.flushes[database] = flushed
	}
	v := victim{key: key, base: &cacheEntry{Value: r, CAS: stored.CAS}}
	if value := r.value(p.now, flushed); value == nil {
		v.bytes = int64(len(key.ID) + len(stored.Value))
		p.usage[quota.Internal] += v.bytes
		if r.record.Type != 0 && r.record.Version > flushed && r.size >= minReclaimBytes &&
			r.Expired(p.now.Add(-expiryGrace)) && len(p.expired) < maxVictims && p.opts.ClockTrusted() {
			p.expired = append(p.expired, v)
		}
	} else {
		class := p.class(database, value.Name)
		v.bytes = weight(value.Name, value)
		p.usage[class] += v.bytes
		if class == quota.Redis && p.mayEvict(value) {
			p.addEvictable(v)
		}
	}
	r.record.Name, r.record.Members, r.record.Changes = "", nil, nil
	return nil
}

// mayEvict reports whether the policy allows the eviction of v. No policy evicts what looks like a lock.
func (p *reclaimer) mayEvict(v *Value) bool {
	if v.Expires.IsZero() {
		return p.request.Policy == quota.AllKeysLRU
	}
	return p.request.Policy != quota.NoEviction && !isLock(v)
}

func (p *reclaimer) addEvictable(v victim) {
	if value := v.base.Value.record; p.request.Policy == quota.VolatileTTL {
		v.rank = value.Expires.UnixMilli()
	} else {
		v.rank = max(value.Version.Time().UnixMilli(), p.lastRead(v.key))
	}
	if p.evictable = append(p.evictable, v); len(p.evictable) == 2*maxVictims {
		sortVictims(p.evictable)
		p.evictable = slices.Delete(p.evictable, maxVictims, len(p.evictable))
	}
}

func sortVictims(all []victim) {
	slices.SortFunc(all, func(a, b victim) int { return cmp.Compare(a.rank, b.rank) })
}

// replace writes tombstones for the victims, and moves their bytes out of class.
func (p *reclaimer) replace(ctx context.Context, victims []victim, class quota.Class) {
	var mu sync.Mutex // guards p.usage
	var writers sync.WaitGroup
	for part := range slices.Chunk(victims, max(1, (len(victims)+reclaimWriters-1)/reclaimWriters)) {
		writers.Go(func() {
			for _, v := range part {
				used := usedValue{key: v.key, base: v.base}
				if class == quota.Internal {
					used.now = &Value{Expires: v.base.Value.record.Expires} // see Txn.Deleted
				}
				w := used.write(p.Manager, p.records.Now(), false)
				w.Charge = quota.Charge{Tenant: v.key.Tenant, Class: quota.Internal} // the result accounts for it
				switch _, _, err := p.table.Commit(ctx, w); {
				case err == nil:
					p.watchers.notify(v.key)
				case !errors.Is(err, store.ErrConflict) && !errors.Is(err, store.ErrNotFound):
					return // the next pass continues
				case !p.isGone(ctx, v.key):
					continue
				}
				mu.Lock()
				p.usage[class] -= v.bytes
				p.usage[quota.Internal] += int64(len(v.key.ID) + len(w.Encoded))
				mu.Unlock()
			}
		})
	}
	writers.Wait()
}

// isGone reports whether a key has no value any more, typically because another node has evicted it first.
func (p *reclaimer) isGone(ctx context.Context, key proto.Key) bool {
	entry, err := p.read(ctx, key.ID, record.Want{Level: record.Latest})
	return err == nil && valueOf(entry, p.now, 0) == nil
}

// A read must not cause a write, so only the near cache knows when a key was last read. A pass queries peers. A key
// that is in no near cache ranks by its last write.

// lastReadMethod returns when a node last read each of some records, in Unix milliseconds, or zero.
var lastReadMethod = cluster.Method[lastReadRequest, []int64]{Name: "keyspace.last-read"}

type lastReadRequest struct {
	Tenant string
	IDs    []string
}

const (
	// lastReadBatch keeps a lastReadRequest below the size limit of an RPC.
	lastReadBatch = 3000
	// lastReadTimeout is how long a pass waits for its peers in all.
	lastReadTimeout = time.Second
)

// Register registers the manager's RPC handlers, for all tenants.
func (m *Manager) Register(mux *cluster.Mux) {
	cluster.Handle(mux, lastReadMethod, func(_ context.Context, r lastReadRequest) ([]int64, error) {
		times := make([]int64, len(r.IDs))
		for i, id := range r.IDs {
			times[i] = m.lastRead(proto.Key{Tenant: r.Tenant, Kind: proto.KindValue, ID: id})
		}
		return times, nil
	})
}

func (m *Manager) lastRead(key proto.Key) int64 {
	if entry, ok := m.table.Inspect(key); ok {
		return entry.Value.read.Load()
	}
	return 0
}

// rankByPeers raises the rank of the keys that peers have read, starting with the likeliest victims. A peer that does
// not reply only makes the choice less accurate.
func (p *reclaimer) rankByPeers(ctx context.Context) {
	if p.opts.Peers == nil || len(p.opts.Peers.Members()) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastReadTimeout)
	defer cancel()
	sortVictims(p.evictable)
	for part := range slices.Chunk(p.evictable, lastReadBatch) {
		request := lastReadRequest{Tenant: p.opts.Tenant}
		for _, v := range part {
			request.IDs = append(request.IDs, v.key.ID)
		}
		for _, reply := range cluster.CallAll(ctx, p.opts.Peers, lastReadMethod, request) {
			for i, read := range reply.Value[:min(len(reply.Value), len(part))] {
				part[i].rank = max(part[i].rank, read)
			}
		}
	}
}
