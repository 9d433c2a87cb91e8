package cache

import (
	"errors"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/maypok86/otter/v2"

	"klatch/internal/clock"
	"klatch/internal/purge"
)

const (
	// staleRetry is how long a stale value is served before the load is retried.
	staleRetry = time.Second
	// entryOverhead is the approximate memory in bytes that otter and the allocator add to an entry, and scopeBytes
	// that of one scope.
	entryOverhead, scopeBytes = 140, 48
)

// entry is a cached value or error.
type entry[V any] struct {
	checked    atomic.Pointer[purge.View] // the latest purge view in which the entry was valid
	refreshing atomic.Bool                // a refresh is scheduled or in flight
	result[V]
}

// result is the part of an entry that never changes once other goroutines can see it.
type result[V any] struct {
	asOf    clock.Instant // when the load began
	refresh time.Duration // age at which a read triggers a background refresh
	ttl     time.Duration // age up to which the entry is fresh
	expires time.Duration // age up to which it is served; exceeds ttl after a failed reload
	err     error
	value   V

	epoch  uint64 // purge epoch before the load began
	serial uint64 // of the flight that produced the entry
	scopes []string
	size   int // in bytes
}

// failed reports whether the load failed. A missing key is not a failure.
func (e *entry[V]) failed() bool { return e.err != nil && !errors.Is(e.err, ErrNotFound) }

func (e *entry[V]) age() time.Duration { return clock.At(time.Now()).Since(e.asOf) }

// weights returns the limit for the total weight of the entries, and the weight of one. otter has a single limit, so
// together with MaxBytes, MaxEntries becomes a minimum weight.
func (c *Cache[K, V]) weights() (limit uint64, weigh func(K, *entry[V]) uint32) {
	entries := uint64(c.opts.MaxEntries)
	if c.opts.MaxBytes == 0 {
		return entries, func(K, *entry[V]) uint32 { return 1 }
	}
	unit := c.opts.MaxBytes>>31 + 1 // bytes per unit of weight, which has 32 bits
	limit, least := c.opts.MaxBytes/unit, uint64(1)
	if entries > 0 && entries < limit {
		least = limit / entries
		limit = least * entries
	}
	return limit, func(_ K, e *entry[V]) uint32 {
		return uint32(min(max((uint64(e.size)+unit-1)/unit, least), math.MaxUint32))
	}
}

// newValues returns the table of entries.
func (c *Cache[K, V]) newValues() *otter.Cache[K, *entry[V]] {
	limit, weigh := c.weights()
	return otter.Must(&otter.Options[K, *entry[V]]{
		MaximumWeight: limit,
		Weigher:       weigh,
		OnAtomicDeletion: func(event otter.DeletionEvent[K, *entry[V]]) {
			c.stats.bytes.Add(-int64(event.Value.size))
			if event.WasEvicted() {
				c.stats.evictions.Add(1)
			}
		},
	})
}

// peek returns the entry for key, valid or not, or nil. It does not count as a use.
func (c *Cache[K, V]) peek(key K) *entry[V] {
	found, _ := c.values.GetEntryQuietly(key)
	return found.Value
}

// put caches an entry. The caller holds c.mu.
func (c *Cache[K, V]) put(key K, e *entry[V]) {
	c.stats.bytes.Add(int64(e.size))
	c.values.Set(key, e)
}

// refreshPoint returns a random fraction of the TTL at which to refresh. Values that were loaded together share one, so
// that they stay a batch.
func refreshPoint() float64 { return 0.8 + 0.1*rand.Float64() }

// complete fills in the scopes, size and lifetimes of a new entry. If a callback panics, the entry becomes an error.
func (c *Cache[K, V]) complete(key K, e *entry[V], refreshAt float64) {
	e.scopes = []string{"", keyScope(key)}
	if e.err == nil {
		e.err = guard(func() error {
			c.describe(key, e)
			return nil
		})
	}
	if e.err == nil {
		e.refresh = time.Duration(float64(e.ttl) * refreshAt)
	} else {
		var none V
		e.value = none
		e.scopes = append(e.scopes, errorScope)
		// Older purge generations are not retained.
		e.ttl = min(max(c.opts.ErrorTTL, 0), purge.DefaultLifetime-maxLoadTimeout)
		e.refresh = e.ttl
		e.size = len(e.err.Error()) + sizeOf(&key) // Weigher needs a value
	}
	e.expires = e.ttl
	e.size += int(unsafe.Sizeof(key)+unsafe.Sizeof(*e)) + entryOverhead + len(e.scopes)*scopeBytes
}

// describe sets the tags, size and TTL of a value.
func (c *Cache[K, V]) describe(key K, e *entry[V]) {
	if c.opts.Tags != nil {
		for _, tag := range c.opts.Tags(key, e.value) {
			e.scopes = append(e.scopes, tagScope(tag))
		}
	}
	if c.opts.Weigher != nil {
		e.size = min(max(c.opts.Weigher(key, e.value), 0), math.MaxInt/2)
	} else {
		e.size = sizeOf(&key) + sizeOf(&e.value)
	}
	e.ttl = c.maxTTL()
	if c.opts.TTLFor != nil {
		e.ttl = min(e.ttl, max(c.opts.TTLFor(key, e.value), 0))
	} else if c.opts.TTL > 0 {
		e.ttl = min(e.ttl, c.opts.TTL)
	}
}

// maxTTL returns the longest possible TTL. Older purge generations are not retained.
func (c *Cache[K, V]) maxTTL() time.Duration { return purge.DefaultLifetime - c.opts.StaleIfError }

// fallback returns a copy of the cached value to serve while its reload fails or is slow. It returns nil if there is no
// value, or if it is too old or known to be invalidated.
func (c *Cache[K, V]) fallback(key K) *entry[V] {
	old := c.peek(key)
	if old == nil || old.err != nil {
		return nil
	}
	age, end := old.age(), old.ttl+c.opts.StaleIfError
	if age >= end || !c.alive(old) {
		return nil
	}
	extended := &entry[V]{result: old.result}
	extended.refresh = max(old.refresh, age+staleRetry)
	extended.expires = end
	return extended
}

// keep caches e, unless the cached entry is valid and e is older or invalid. The caller holds c.mu.
func (c *Cache[K, V]) keep(key K, e *entry[V]) {
	switch old := c.peek(key); {
	case old != nil && c.alive(old) && (old.serial > e.serial || !c.alive(e)):
		old.refreshing.Store(false)
	case e.expires == 0:
		c.values.Invalidate(key)
	default:
		c.put(key, e)
	}
}

// renew advances all valid entries to epoch, before the purge generations up to it are compacted.
func (c *Cache[K, V]) renew(epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, found := range c.values.All() {
		if found.epoch < epoch && c.alive(found) {
			renewed := &entry[V]{result: found.result}
			renewed.epoch = epoch
			c.put(key, renewed)
		}
	}
}
