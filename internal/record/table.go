package record

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/clock"
	"klatch/internal/concurrency/singleflight"
	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
	"klatch/store"
)

// Get returns an entry that satisfies want, from the cache if possible. Concurrent misses share one store read. It
// returns the errors of store.Get and [Table.Decode]. The caller must check whether the record has expired.
func (t *Table[V]) Get(ctx context.Context, key proto.Key, want Want) (*Entry[V], error) {
	if want.Arrived.IsZero() {
		want.Arrived = t.engine.Now()
	}
	arrived := want.Arrived
	if want.Level != Latest {
		if entry, hit := t.Lookup(key, want); hit {
			return entry.found()
		}
	}
	t.engine.stats.misses.Add(1)
	// Call ServeStale before the read. The caller warns its client only of an outage that was known when the request
	// arrived, so an outage that is detected during the read must not yield a stale entry.
	stale := t.engine.ServeStale()

	inSync := t.engine.InSync(arrived)
	f, joined := t.read(ctx, key, want.Level, arrived, time.Time{})
	if err := f.await(ctx); err != nil {
		return nil, err
	}
	if joined && f.mayMissWrite(want, inSync) {
		// The second read starts after this call, which makes its result final. All who waited for the first share it.
		f, _ = t.read(ctx, key, want.Level, t.engine.Now(), arrived)
		if err := f.await(ctx); err != nil {
			return nil, err
		}
	}
	if errors.Is(f.Err(), store.ErrUnavailable) && want.Level != Latest {
		now := t.engine.Now()
		entry, ok := t.Peek(key)
		if ok && t.usableInOutage(entry, want, now, stale) {
			return entry.found()
		}
	}
	if f.Err() != nil {
		return nil, f.Err()
	}
	return f.entry.found()
}

// Lookup is the part of Get that needs no store. want.Arrived is required. On a miss, it still returns the cache entry,
// if there is one. That entry must not be served, but can tell the caller which related records to read with it.
func (t *Table[V]) Lookup(key proto.Key, want Want) (entry *Entry[V], hit bool) {
	if want.Level != Latest {
		t.engine.CatchUp(want.Arrived)
	}
	entry, ok := t.Peek(key)
	if !ok {
		return nil, false
	}
	if want.Level == Latest || !t.usable(entry, want, want.Arrived) {
		return entry, false
	}
	t.engine.stats.hits.Add(1)
	entry.set(used)
	return entry, true
}

// Hit returns the cache entry if a read at level Session may use it. Unlike Get, it does not retain key.
func (t *Table[V]) Hit(key proto.Key, now time.Time) (entry *Entry[V], ok bool) {
	entry, ok = t.Peek(key)
	if !ok || !t.usable(entry, Want{}, now) {
		return nil, false
	}
	t.engine.stats.hits.Add(1)
	entry.set(used)
	return entry, true
}

// Recent is like Hit, for a record that nearly every request consults, such as a tenant's epoch. It does not count as a
// hit in the statistics. It also accepts an entry that may have missed an invalidation, up to the age maxAge.
func (t *Table[V]) Recent(key proto.Key, now time.Time, maxAge time.Duration) (entry *Entry[V], ok bool) {
	entry, ok = t.Peek(key)
	if !ok || entry.Age(now) > maxAge && !t.usable(entry, Want{}, now) {
		return nil, false
	}
	entry.set(used)
	return entry, true
}

// MaxHits is the number of keys that one call to [Table.Hits] looks up at most.
const MaxHits = 16

// Hits is like a Hit of each key in turn, and appends the entries to dst. It stops at the first miss, and at a replica
// that has not been used yet.
//
// A hit in a large cache mostly waits for main memory. Hits takes each step for all keys before the next step, in short
// loops without atomic writes, so that the CPU overlaps these waits.
func (t *Table[V]) Hits(dst []*Entry[V], keys []proto.Key, now time.Time) []*Entry[V] {
	slots, first := make([]*slot, 0, MaxHits), len(dst)
	for _, key := range keys[:min(len(keys), MaxHits)] {
		found, ok := t.engine.memory.get(key)
		if !ok {
			break
		}
		slots = append(slots, found)
	}
	for _, found := range slots {
		entry, ok := found.entry.(*Entry[V])
		if !ok {
			break
		}
		dst = append(dst, entry)
	}
	for i, entry := range dst[first:] {
		if entry.Value.Expired(now) { // usable checks it again; this loop gets the values into the CPU cache
			dst = dst[:first+i]
			break
		}
	}
	for i, entry := range dst[first:] {
		if !t.usable(entry, Want{}, now) {
			dst = dst[:first+i]
			break
		}
		entry.set(used)
	}
	t.engine.stats.hits.Add(uint64(len(dst) - first))
	return dst
}

// Usable reports whether Hit would succeed. It does not count as a read.
func (t *Table[V]) Usable(key proto.Key, now time.Time) bool {
	entry, ok := t.Peek(key)
	return ok && t.usable(entry, Want{}, now)
}

// readTimeout limits one store read.
const readTimeout = 2 * time.Second

func (t *Table[V]) pending() *pendingWrites { return &t.writes }

func (t *Table[V]) durability() store.Barrier { return store.NewBarrier(t.engine.Store) }

func (t *Table[V]) usable(entry *Entry[V], want Want, now time.Time) bool {
	maxAge := t.engine.maxAge()
	if entry.has(outdated) {
		maxAge = t.engine.ShortAge()
	}
	return t.within(entry, want, now, maxAge) && t.inSync(entry, now)
}

// usableInOutage is like usable, after the store has failed to respond. stale is the result of [Options.ServeStale].
func (t *Table[V]) usableInOutage(entry *Entry[V], want Want, now time.Time, stale bool) bool {
	e := t.engine
	trusted := t.inSync(entry, now) || stale && e.recentlyValid(entry.began, now)
	return trusted && t.within(entry, want, now, e.maxAge()+e.StaleIfError)
}

// inSync reports whether this node would have received an invalidation for the entry.
func (t *Table[V]) inSync(entry *Entry[V], now time.Time) bool {
	return t.engine.afterBarrier(entry.began) && t.engine.InSync(now)
}

// within reports whether an entry is younger than maxAge, has not expired, and satisfies the reader's token.
func (t *Table[V]) within(entry *Entry[V], want Want, now time.Time, maxAge time.Duration) bool {
	if clock.Elapsed(entry.began, now) > maxAge || entry.Value.Expired(t.engine.Skew.Latest(now)) {
		return false
	}
	_, changed := entry.Value.Versions()
	return want.Level == Local || changed >= want.After
}

// mayMissWrite reports whether a finished read, which a reader has joined, may predate a write that this reader must
// see. That is the write in the reader's token or, if the node was not in sync, any write at all: a peer acknowledges a
// logout without waiting for such a node, because it relies on that node reading the store.
func (f *fill[V]) mayMissWrite(want Want, inSync bool) bool {
	if !inSync && f.Began().Before(want.Arrived) {
		return f.Err() == nil || errors.Is(f.Err(), store.ErrNotFound)
	}
	return want.Level == Session && f.below(want.After) && !f.Began().After(want.Arrived)
}

// below reports whether the result of a read is older than after, the version that the reader has seen.
func (f *fill[V]) below(after proto.Version) bool {
	if errors.Is(f.Err(), store.ErrNotFound) {
		return after > 0
	}
	if f.Err() != nil {
		return false
	}
	_, changed := f.entry.Value.Versions()
	return changed < after
}

// await waits for the read to finish.
func (f *fill[V]) await(ctx context.Context) error {
	if err := f.Wait(ctx); err != nil {
		return fmt.Errorf("%w: gave up waiting for the store: %w", store.ErrUnavailable, err)
	}
	return nil
}

// read joins a store read of the key, or starts one. If since is set, it accepts only reads and cache entries that
// began after since. A reader at level Latest never joins, because every open read began before that reader arrived.
// Nor does a logout, because an overloaded store may shed a read that is not in the logout lane. The read outlives ctx,
// but is part of its trace.
func (t *Table[V]) read(
	ctx context.Context, key proto.Key, level Level, arrived, since time.Time,
) (f *fill[V], joined bool) {
	lane := monitor.LaneOf(ctx)
	shard := t.fills.shard(key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	overtaken := shard.heldBelow(key, arrived) != 0 // an ambiguous write may have landed during an open read
	if level == Latest || overtaken || lane == monitor.LogoutLane {
		shard.reads.Forget(key)
	} else if !since.IsZero() {
		if entry, ok := t.Inspect(key); ok && entry.began.After(since) && t.usable(entry, Want{}, arrived) {
			f := &fill[V]{Call: singleflight.Begin(entry.began), entry: entry}
			f.Finish(nil)
			return f, true
		}
	}
	f, leader := shard.reads.Join(key, t.cutoff(arrived, since), func() *fill[V] { return shard.begin(key, arrived) })
	if !leader {
		t.engine.stats.joins.Add(1)
		return f, true
	}
	started := t.engine.reads.Go(func() {
		life := monitor.WithLane(t.engine.life, lane)
		load := func(ctx context.Context) (err error) {
			f.entry, err = t.load(ctx, key, arrived)
			return err
		}
		err := monitor.WithTimeout(tracing.Continue(life, ctx), readTimeout, t.engine.Congested, load)
		if errors.Is(err, store.ErrNotFound) {
			t.drop(key) // even an entry from after the start of this read may predate the deletion
		}
		t.finish(key, f)
		f.Finish(err)
	})
	if !started {
		shard.close(key, f)
		f.Finish(fmt.Errorf("%w: the near cache is closed", store.ErrUnavailable))
	}
	return f, false
}

// cutoff returns the condition for joining an open read: the read must have begun after since and after the staleness
// barrier and, if the node is out of sync, within joinWithin.
func (t *Table[V]) cutoff(now, since time.Time) singleflight.Cutoff {
	cutoff := singleflight.Cutoff{After: since, Now: now}
	if barrier := t.engine.barrier.Load(); barrier != nil && barrier.After(since) {
		cutoff.After = *barrier
	}
	if !t.engine.InSync(now) {
		cutoff.MaxAge = joinWithin
	}
	return cutoff
}

// load reads and decodes a record. It turns a panic of the decoder into an error, so that no reader waits forever.
func (t *Table[V]) load(ctx context.Context, key proto.Key, began time.Time) (entry *Entry[V], err error) {
	defer func() {
		if p := recover(); p != nil {
			entry = nil
			err = fmt.Errorf("%w: decoding %s: panic: %v", proto.ErrCorrupt, key, p)
		}
	}()
	record, err := t.engine.Store.Get(ctx, key)
	if errors.Is(err, store.ErrNotFound) && t.kind.Missing != nil {
		return &Entry[V]{Value: t.kind.Missing(), CAS: store.Absent, began: began}, nil
	}
	if errors.Is(err, store.ErrCorrupt) {
		// If the same revision is still intact in the cache, use that. The next write repairs the stored record.
		if known, ok := t.Peek(key); ok && known.CAS == record.CAS {
			return &Entry[V]{Value: known.Value, CAS: known.CAS, began: began}, nil
		}
		record.Value, err = nil, nil // let Decode handle the corruption
	}
	if err != nil {
		return nil, err
	}
	value, err := t.Decode(key, record.Value)
	if err != nil {
		return nil, err
	}
	entry = &Entry[V]{Value: value, CAS: record.CAS, began: began}
	// If this node's entry has reached MaxAge, the peers' entries probably have too. A replica saves them the read.
	if t.replicating() && record.Value != nil && t.agedOut(key, began) {
		t.replicate(key, entry, record.Value)
	}
	return entry, nil
}

// agedOut reports whether a key has an entry that is older than MaxAge.
func (t *Table[V]) agedOut(key proto.Key, now time.Time) bool {
	old, ok := t.engine.memory.inspect(key)
	return ok && old.entry.Age(now) > t.engine.MaxAge
}

// finish closes a fill and caches its result, unless it has been invalidated.
func (t *Table[V]) finish(key proto.Key, f *fill[V]) {
	shard := t.fills.shard(key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	valid := shard.close(key, f)
	if f.entry == nil {
		return
	}
	next := f.entry.revision()
	t.saw(key, next.version)
	old, ok := t.engine.memory.inspect(key)
	deleted := next.cas == store.Absent && valid && ok && next.began.After(old.entry.revision().began)
	switch {
	case ok && !next.replaces(old.entry.revision()) && !deleted:
	case valid && !f.entry.Value.Expired(t.engine.Now()):
		if ok && old.has(used) {
			f.entry.set(ahead)
		}
		keep(t.engine, key, f.entry)
	default:
		t.evict(key) // this result cannot be cached, but shows that any cached entry is outdated
		t.engine.sizes.Note(key, f.entry.Value.Size())
	}
}
