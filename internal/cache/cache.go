// Package cache implements the read-through cache behind klatch.Cache, which documents its behavior.
//
// Each node keeps its own entries. On a miss, the node calls the owner of the key (see [cluster.Owner]), which loads
// the value once and returns it to all nodes that need it. If that fails, the node loads the value itself.
// Invalidations are purges: see package purge.
//
// Misses, refreshes and requests from peers all take the same path, and so obey the same limits:
//
//   - A flight is the load of one key, which its readers wait for (flight.go).
//   - A job runs the flights that began together, and sends their keys to the owners (job.go, peer.go).
//   - A call is one invocation of the application's load function (call.go).
package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/maypok86/otter/v2"

	"klatch/internal/clock"
	"klatch/internal/document"
	"klatch/internal/purge"
	"klatch/internal/telemetry/tracing"
)

// Options configure a [Cache]. klatch.CacheOptions has the same fields, and documents them.
type Options[K comparable, V any] struct {
	TTL          time.Duration
	TTLFor       func(key K, value V) time.Duration
	StaleIfError time.Duration
	ErrorTTL     time.Duration
	Tags         func(key K, value V) []string
	LoadMany     func(ctx context.Context, keys []K) (map[K]V, error)
	MaxLoads     int
	SoftTimeout  time.Duration
	LoadTimeout  time.Duration
	Marshal      func(value any) ([]byte, error)
	Unmarshal    func(data []byte, value any) error
	MaxBytes     uint64
	MaxEntries   int
	Weigher      func(key K, value V) int
}

// A cache is limited by memory if it knows the sizes of its entries, and otherwise by their number.
const (
	defaultMaxBytes   = 64 << 20
	defaultMaxEntries = 10_000
)

// withDefaults returns o with its defaults and limits applied.
func (o Options[K, V]) withDefaults() Options[K, V] {
	o.StaleIfError = min(max(cmp.Or(o.StaleIfError, 5*time.Minute), 0), purge.DefaultLifetime/2)
	o.MaxLoads = cmp.Or(o.MaxLoads, 16)
	o.SoftTimeout = cmp.Or(o.SoftTimeout, 3*time.Second)
	o.LoadTimeout = min(cmp.Or(o.LoadTimeout, 10*time.Second), maxLoadTimeout)
	if o.knowsSizes() {
		o.MaxBytes = cmp.Or(o.MaxBytes, defaultMaxBytes)
	} else {
		o.MaxEntries = cmp.Or(o.MaxEntries, defaultMaxEntries)
	}
	return o
}

// knowsSizes reports whether the memory of an entry can be determined.
func (o Options[K, V]) knowsSizes() bool {
	return o.Weigher != nil || selfContained(reflect.TypeFor[K]()) && selfContained(reflect.TypeFor[V]())
}

func (o Options[K, V]) validate() error {
	if (o.Marshal == nil) != (o.Unmarshal == nil) {
		return errors.New("needs both Marshal and Unmarshal, or none")
	}
	if o.MaxLoads < 0 || o.MaxEntries < 0 || o.SoftTimeout < 0 || o.LoadTimeout < 0 {
		return errors.New("has a negative MaxLoads, MaxEntries, SoftTimeout or LoadTimeout")
	}
	if o.MaxBytes > 0 && !o.knowsSizes() {
		return errors.New("cannot measure its key or value type for MaxBytes: set Weigher, or use MaxEntries instead")
	}
	return nil
}

// ErrNotFound is what a load function returns for a key without a value.
var ErrNotFound = document.ErrNotFound

// Cache is one node's part of a named cache. It is safe for concurrent use.
type Cache[K comparable, V any] struct {
	name, space string // space namespaces the purge generations in the store
	load        func(context.Context, K) (V, error)
	opts        Options[K, V]
	hub         *Hub
	purges      *purge.Register
	shares      bool   // keys and values can be sent to peers
	format      string // fingerprint of K, V and the codec; peers share values only if it matches
	values      *otter.Cache[K, *entry[V]]
	stats       *counters

	slots     chan struct{} // has an element for each call that counts toward MaxLoads
	abandoned chan struct{} // has an element for each call that has outlived LoadTimeout
	stalled   atomic.Bool   // the latest load timed out, so peers should not depend on this node

	// serial numbers the flights in the order in which they begin.
	serial atomic.Uint64

	mu      sync.Mutex         // guards the fields below, and makes finishing a flight atomic with caching its result
	flights map[K][]*flight[V] // oldest first; a flight is listed until its job is done with it
	due     []K                // keys that wait for their refresh
}

// spacePrefix prefixes the names under which caches store their purge generations. It cannot collide with a tenant
// name.
const spacePrefix = "cache:"

// New adds a cache to a hub. It panics if the name is taken or the options are invalid.
func New[K comparable, V any](
	hub *Hub, name string, load func(context.Context, K) (V, error), opts Options[K, V],
) *Cache[K, V] {
	if err := opts.validate(); err != nil {
		panic(fmt.Sprintf("klatch: the cache %q %v", name, err))
	}
	opts = opts.withDefaults()
	format := fingerprint(reflect.TypeFor[K](), reflect.TypeFor[V]())
	if opts.Marshal == nil && portable(reflect.TypeFor[V]()) {
		format += "msgpack"
		opts.Marshal, opts.Unmarshal = marshalValue, unmarshalValue
	}
	c := &Cache[K, V]{
		name: name, space: spacePrefix + name, load: load, opts: opts, hub: hub, purges: hub.purges,
		shares: portable(reflect.TypeFor[K]()) && opts.Marshal != nil, format: format, stats: new(counters),
		slots: make(chan struct{}, opts.MaxLoads), abandoned: make(chan struct{}, maxAbandoned),
		flights: map[K][]*flight[V]{},
	}
	c.values = c.newValues()
	if !hub.add(name, c) {
		panic(fmt.Sprintf("klatch: this node already has a cache with the name %q", name))
	}
	return c
}

// Get returns the value for key, loading it on a miss. It returns any error from the load function.
func (c *Cache[K, V]) Get(ctx context.Context, key K) (V, error) {
	if found := c.inMemory(ctx, key, clock.At(time.Now())); found != nil {
		c.stats.hits.add(1)
		c.countStale(found)
		return found.value, found.err
	}
	c.stats.misses.Add(1)
	loaded, err := c.await(ctx, []K{key}, want{})
	if err != nil {
		var none V
		return none, err
	}
	c.countStale(loaded[0])
	return loaded[0].value, loaded[0].err
}

// GetMany returns the values for the keys that exist. If some loads fail, it returns the other values and an error.
func (c *Cache[K, V]) GetMany(ctx context.Context, keys []K) (map[K]V, error) {
	now, values := clock.At(time.Now()), make(map[K]V, len(keys))
	var missing []K
	var failures []error
	take := func(key K, found *entry[V]) {
		c.countStale(found)
		if found.err == nil {
			values[key] = found.value
		} else if found.failed() {
			failures = append(failures, fmt.Errorf("%v: %w", printable(key), found.err))
		}
	}
	for _, key := range keys {
		if found := c.inMemory(ctx, key, now); found != nil {
			take(key, found)
		} else {
			missing = append(missing, key)
		}
	}
	c.stats.hits.add(uint64(len(keys) - len(missing)))
	if len(missing) == 0 {
		return values, errors.Join(failures...)
	}
	c.stats.misses.Add(uint64(len(missing)))
	loaded, err := c.await(ctx, missing, want{})
	for i, found := range loaded {
		if found != nil {
			take(missing[i], found)
		}
	}
	return values, errors.Join(append(failures, err)...)
}

// inMemory returns the valid cached entry for key, or nil. It schedules a refresh if the entry is close to expiry.
func (c *Cache[K, V]) inMemory(ctx context.Context, key K, now clock.Instant) *entry[V] {
	found, ok := c.values.GetIfPresent(key)
	if !ok {
		return nil
	}
	age := now.Since(found.asOf)
	if age >= found.expires || !c.purges.Holds(found.checked.Load(), now) && !c.valid(ctx, found) {
		return nil
	}
	if age >= found.refresh && !found.refreshing.Load() && found.refreshing.CompareAndSwap(false, true) {
		c.refreshSoon(key, min(refreshWindow, found.ttl/50))
	}
	return found
}

// refreshWindow is how long a refresh waits for other keys to share its batch.
const refreshWindow = 10 * time.Millisecond

// refreshSoon reloads key in the background, together with all keys that become due within the delay.
func (c *Cache[K, V]) refreshSoon(key K, delay time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.due = append(c.due, key)
	if len(c.due) > 1 {
		return
	}
	time.AfterFunc(delay, func() {
		c.mu.Lock()
		keys := c.due
		c.due = nil
		c.mu.Unlock()
		c.begin(c.hub.life, keys, want{refresh: true}) // counts as a reader that never leaves
	})
}

// valid reports whether found has not been invalidated since its load began. It returns false if that cannot be
// determined.
func (c *Cache[K, V]) valid(ctx context.Context, found *entry[V]) bool {
	view, err := c.purges.View(ctx, c.space)
	if err != nil || !c.alive(found) {
		return false
	}
	found.checked.Store(view)
	return true
}

// alive reports whether found has survived the invalidations that this node knows of. Unlike valid, it never reads the
// store.
func (c *Cache[K, V]) alive(found *entry[V]) bool {
	return c.purges.Alive(c.space, found.epoch, found.scopes...)
}

// startSpan starts a span that is labeled with the cache's name. The caller must end it.
func (c *Cache[K, V]) startSpan(ctx context.Context, name string) (context.Context, tracing.Span) {
	ctx, span := tracing.Start(ctx, name)
	span.Label("klatch.cache", c.name)
	return ctx, span
}
