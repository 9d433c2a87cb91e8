package near

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync/atomic"
	"time"

	"klatch/internal/sys/clock"
	"klatch/internal/sys/singleflight"
	"klatch/internal/sys/task"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
	"klatch/store"
)

// Publisher sends news to the peers.
type Publisher interface {
	// Publish must not block.
	Publish(items ...proto.Notification)
	// Confirm publishes the items and waits, for a bounded time, until every peer has applied them. It returns the names of the
	// nodes that have not confirmed. Such a node soon reads every record from the store instead of using its copies.
	Confirm(ctx context.Context, items ...proto.Notification) (unconfirmed []string)
}

// Options configure a [Cache]. Store, Decode and News are required.
type Options[V Value] struct {
	Store store.Store
	// Decode decodes a stored value. The value is empty if the record is damaged.
	Decode func(key proto.Key, value []byte) (V, error)
	// Missing is kept in memory for a key without a record, so that the next Get need not read the store. Its version must be zero.
	// Hit returns it; Get returns store.ErrNotFound. Default: only records are kept.
	Missing func() V
	News    Publisher

	// MaxBytes limits the memory of all copies together. Tenants with a share (see SetShare) do not count. Default 256 MiB.
	MaxBytes uint64
	// MaxAge is how old a copy may be. If a copy is older, the next read goes to the store. A node may die after it has written a
	// record and before it has sent the news. MaxAge limits how long other nodes then use the old copy. Default 60 s.
	MaxAge time.Duration
	// Outage is added to MaxAge while the store cannot be reached. Default 5 m.
	Outage time.Duration
	// InSync reports whether this node has received all news from its peers. While InSync returns false, every read goes to the
	// store. Get calls it for every read, so it must be fast. Default: always true.
	InSync func(now time.Time) bool
	// ServeStale reports whether Get may return entries that may have missed an invalidation, if it cannot read the store.
	// The caller of Get must then warn its client that the data may be stale. Default: always false.
	ServeStale func() bool
	// Now is the clock. Default time.Now.
	Now func() time.Time
}

// Cache is the near cache of one kind of record. It is safe for concurrent use.
type Cache[V Value] struct {
	opts   Options[V]
	copies copies[V]
	fills  *fills[V]
	fence  atomic.Pointer[time.Time]
	stats  counters
	writes Pending

	life   context.Context // ends with Close; reads use it, because several callers may share one read
	cancel context.CancelFunc
	reads  task.Group
}

// New returns an empty cache. Call Close at the end.
func New[V Value](opts Options[V]) (*Cache[V], error) {
	if opts.Store == nil || opts.Decode == nil || opts.News == nil {
		return nil, errors.New("near cache: Store, Decode and News are required")
	}
	opts.MaxBytes = cmp.Or(opts.MaxBytes, 256<<20)
	opts.MaxAge = cmp.Or(opts.MaxAge, time.Minute)
	opts.Outage = cmp.Or(opts.Outage, 5*time.Minute)
	if opts.Now == nil {
		opts.Now = time.Now
	}
	if opts.InSync == nil {
		opts.InSync = func(time.Time) bool { return true }
	}
	if opts.ServeStale == nil {
		opts.ServeStale = func() bool { return false }
	}
	common, err := newPart[V](opts.MaxBytes)
	if err != nil {
		return nil, err
	}
	life, cancel := context.WithCancel(context.Background())
	return &Cache[V]{opts: opts, copies: copies[V]{common: common, seed: maphash.MakeSeed()}, fills: newFills[V](), life: life, cancel: cancel}, nil
}

// Close cancels the reads of the store and waits until they have ended.
func (c *Cache[V]) Close() {
	c.cancel()
	c.reads.Close()
	for p := range c.copies.parts() {
		p.StopAllGoroutines()
	}
}

// Get returns a copy that meets want. It uses the copy in memory if possible, and otherwise reads the store. While the store
// cannot be reached, Get returns older copies for a limited time: see [Options.Outage]. It returns the errors of store.Get and
// Decode. The caller must check whether the record has expired.
func (c *Cache[V]) Get(ctx context.Context, key proto.Key, want Want) (*Copy[V], error) {
	arrived := want.Arrived
	if arrived.IsZero() {
		arrived = c.opts.Now()
	}
	began, since := arrived, time.Time{}
	if want.Level != Latest {
		copy, ok := c.copies.get(key)
		if ok && c.usable(copy, want, arrived) {
			c.stats.hits.Add(1)
			return copy.found()
		}
		if ok && copy.refuted.Load() && c.usable(copy, Want{}, arrived) { // only the reader's token makes the copy unusable
			if err := clock.Sleep(ctx, tokenPause-clock.Elapsed(copy.began, arrived)); err != nil {
				return nil, fmt.Errorf("%w: gave up waiting for the store: %w", store.ErrUnavailable, err)
			}
			began, since = c.opts.Now(), arrived
		}
	}
	c.stats.misses.Add(1)
	// Callers of Get report an outage only if it was known when the request arrived. So decide before the read.
	stale := c.opts.ServeStale()

	f, joined := c.read(ctx, key, want.Level, began, since)
	if err := f.await(ctx); err != nil {
		return nil, err
	}
	if joined && want.Level == Session && f.below(want.After) && !f.Began().After(arrived) {
		// The joined read may have begun before the write that the reader's token names. So read again. The second result is
		// final, because the second read begins after this call.
		f, _ = c.read(ctx, key, want.Level, c.opts.Now(), arrived)
		if err := f.await(ctx); err != nil {
			return nil, err
		}
	}
	if f.Err() == nil && want.Level != Local && f.below(want.After) {
		f.copy.refuted.Store(true)
	}
	if errors.Is(f.Err(), store.ErrUnavailable) && want.Level != Latest {
		now := c.opts.Now()
		copy, ok := c.copies.get(key)
		if ok && (stale || c.informed(copy, now)) && c.within(copy, want, now, c.opts.MaxAge+c.opts.Outage) {
			return copy.found()
		}
	}
	if f.Err() != nil {
		return nil, f.Err()
	}
	return f.copy.found()
}

// Hit returns the copy in memory, if a read at level Session may use it. Unlike Get, it does not keep key, so the strings of the key
// may change after the call.
func (c *Cache[V]) Hit(key proto.Key, now time.Time) (copy *Copy[V], ok bool) {
	copy, ok = c.copies.get(key)
	if !ok || !c.usable(copy, Want{}, now) {
		return nil, false
	}
	c.stats.hits.Add(1)
	return copy, true
}

// Usable reports whether Hit would succeed. Stats does not count this call as a read.
func (c *Cache[V]) Usable(key proto.Key, now time.Time) bool {
	copy, ok := c.copies.get(key)
	return ok && c.usable(copy, Want{}, now)
}

// readTimeout limits one read of the store. A request then uses the copy in memory, or fails.
const readTimeout = 2 * time.Second

// tokenPause limits how often the tokens of readers can force a read of the store. If a token is higher than the version in the
// store, the cache must read the record again, because there may be a newer version. But the token may also be forged. So the cache
// reads such a record once in a tokenPause at most, and forged tokens cannot overload the store.
const tokenPause = time.Second

// Pending returns the writes of this node whose outcome is not known yet.
func (c *Cache[V]) Pending() *Pending { return &c.writes }

// Barrier returns a durability barrier for the reads that begin after the call.
func (c *Cache[V]) Barrier() store.Barrier { return store.NewBarrier(c.opts.Store) }

// Peek returns the copy in memory, even if it is not usable.
func (c *Cache[V]) Peek(key proto.Key) (*Copy[V], bool) { return c.copies.get(key) }

func (c *Cache[V]) usable(copy *Copy[V], want Want, now time.Time) bool {
	return c.within(copy, want, now, c.opts.MaxAge) && c.informed(copy, now)
}

// informed reports whether news would have told this node of a revision that is newer than the copy. This is so if the copy is
// newer than the fence and InSync returns true.
func (c *Cache[V]) informed(copy *Copy[V], now time.Time) bool {
	if fence := c.fence.Load(); fence != nil && !copy.began.After(*fence) {
		return false
	}
	return c.opts.InSync(now)
}

// within reports whether a copy is younger than maxAge, has not expired, and is not older than the reader's token.
func (c *Cache[V]) within(copy *Copy[V], want Want, now time.Time, maxAge time.Duration) bool {
	if clock.Elapsed(copy.began, now) > maxAge || copy.Value.Expired(now) {
		return false
	}
	_, changed := copy.Value.Stamps()
	return want.Level == Local || changed >= want.After
}

// below reports whether the result of a read is older than after, the version that the reader has seen.
func (f *fill[V]) below(after proto.Version) bool {
	if errors.Is(f.Err(), store.ErrNotFound) {
		return after > 0
	}
	if f.Err() != nil {
		return false
	}
	_, changed := f.copy.Value.Stamps()
	return changed < after
}

// await waits for the end of the read. The time counts as a wait for the store, also for a request that has joined the read.
func (f *fill[V]) await(ctx context.Context) error {
	defer tracing.WaitFor(ctx, tracing.Store).End()
	if err := f.Wait(ctx); err != nil {
		return fmt.Errorf("%w: gave up waiting for the store: %w", store.ErrUnavailable, err)
	}
	return nil
}

// read joins an open read of the key, or begins a new one. If since is set, older results are of no use to the reader. Then read
// joins only reads that began after since, or returns a copy from memory that was read after since. A reader at level Latest
// never joins, because all open reads began before this reader arrived. The read does not end with ctx, but is a part of its trace.
func (c *Cache[V]) read(ctx context.Context, key proto.Key, level Level, arrived, since time.Time) (f *fill[V], joined bool) {
	shard := c.fills.shard(key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	if level == Latest {
		shard.reads.Forget(key)
	} else if !since.IsZero() {
		if copy, ok := c.copies.get(key); ok && copy.began.After(since) && c.usable(copy, Want{}, arrived) {
			f := &fill[V]{Call: singleflight.Begin(copy.began), copy: copy}
			f.Finish(nil)
			return f, true
		}
	}
	f, leader := shard.reads.Join(key, c.cutoff(arrived, since), func() *fill[V] { return shard.begin(key, arrived) })
	if !leader {
		c.stats.joins.Add(1)
		return f, true
	}
	started := c.reads.Go(func() {
		ctx, cancel := context.WithTimeout(tracing.Continue(c.life, ctx), readTimeout)
		defer cancel()
		var err error
		f.copy, err = c.load(ctx, key, arrived)
		c.finish(key, f)
		f.Finish(err)
	})
	if !started {
		shard.close(key, f)
		f.Finish(fmt.Errorf("%w: the near cache is closed", store.ErrUnavailable))
	}
	return f, false
}

// cutoff accepts reads that began after since and after the staleness barrier.
func (c *Cache[V]) cutoff(now, since time.Time) singleflight.Cutoff {
	cutoff := singleflight.Cutoff{After: since, Now: now}
	if barrier := c.fence.Load(); barrier != nil && barrier.After(since) {
		cutoff.After = *barrier
	}
	if !c.opts.InSync(now) {
		cutoff.MaxAge = joinWithin
	}
	return cutoff
}

// load reads and decodes a record. It turns a panic of Decode into an error, so that no reader waits for ever.
func (c *Cache[V]) load(ctx context.Context, key proto.Key, began time.Time) (copy *Copy[V], err error) {
	defer func() {
		if p := recover(); p != nil {
			copy, err = nil, fmt.Errorf("%w: decoding %s: panic: %v", proto.ErrCorrupt, key, p)
		}
	}()
	record, err := c.opts.Store.Get(ctx, key)
	if errors.Is(err, store.ErrNotFound) && c.opts.Missing != nil {
		return &Copy[V]{Value: c.opts.Missing(), CAS: store.Absent, began: began}, nil
	}
	if errors.Is(err, store.ErrDamaged) {
		if known, ok := c.copies.get(key); ok && known.CAS == record.CAS { // the next write puts this value in place of the damaged one
			return &Copy[V]{Value: known.Value, CAS: known.CAS, began: began}, nil
		}
		record.Value, err = nil, nil // Decode says what a damaged record means
	}
	if err != nil {
		return nil, err
	}
	value, err := c.opts.Decode(key, record.Value)
	if err != nil {
		return nil, err
	}
	return &Copy[V]{Value: value, CAS: record.CAS, began: began}, nil
}

// finish closes a fill. It keeps the result in memory, unless news has named a newer version.
func (c *Cache[V]) finish(key proto.Key, f *fill[V]) {
	shard := c.fills.shard(key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	keep := shard.close(key, f)
	if f.copy == nil {
		return
	}
	old, ok := c.copies.get(key)
	deleted := f.copy.CAS == store.Absent && keep && ok && f.copy.began.After(old.began)
	switch {
	case ok && !newer(f.copy, old) && !deleted:
	case keep && !f.copy.Value.Expired(c.opts.Now()):
		if ok && sameContent(f.copy, old) {
			f.copy.refuted.Store(old.refuted.Load())
		}
		c.copies.set(key, f.copy)
	default:
		c.copies.drop(key) // the copy in memory is older than this result, and this result may not be kept
		c.stats.unkept.Add(1)
	}
}
