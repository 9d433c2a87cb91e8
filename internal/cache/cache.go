// Package cache implements the read-through cache behind klatch.Cache, which documents its behavior.
//
// Each node keeps its own entries. On a miss, the node calls the owner of the key (see [cluster.Owner]), which loads
// the value once and returns it to all nodes that need it. If that fails, the node loads the value itself.
// Invalidations are purges: see package purge.
package cache

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/maypok86/otter/v2"

	"klatch/cluster"
	"klatch/internal/cache/purge"
	"klatch/internal/document"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/singleflight"
)

// Options configure a [Cache]. klatch.Options has the same fields, and documents them.
type Options[K comparable, V any] struct {
	TTL          time.Duration
	StaleIfError time.Duration
	ErrorTTL     time.Duration
	Tags         func(key K, value V) []string
	LoadMany     func(ctx context.Context, keys []K) (map[K]V, error)
	Marshal      func(value any) ([]byte, error)
	Unmarshal    func(data []byte, value any) error
	MaxBytes     uint64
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

	mu    sync.Mutex // makes finishing a load atomic with storing its result
	loads singleflight.Group[K, *flight[V]]
}

// entry is a cached value or error.
type entry[V any] struct {
	value  V
	err    error
	scopes []string
	size   int
	// checked is the latest purge view in which the entry was valid. It is shared by copies of the entry.
	checked *atomic.Pointer[purge.View]

	epoch   uint64        // purge epoch before the load began
	asOf    time.Time     // when the load began
	refresh time.Duration // age at which a read triggers a background refresh
	expires time.Duration // age at which the entry expires
}

// spacePrefix prefixes the names under which caches store their purge generations. It cannot collide with a tenant
// name.
const spacePrefix = "cache:"

// defaultMaxBytes is the default for Options.MaxBytes. entryOverhead is the approximate per-entry overhead in bytes.
const (
	defaultMaxBytes = 64 << 20
	entryOverhead   = 250
)

// New adds a cache to a hub. It panics if the name is taken, or if only one of Marshal and Unmarshal is set.
func New[K comparable, V any](
	hub *Hub, name string, load func(context.Context, K) (V, error), opts Options[K, V],
) *Cache[K, V] {
	opts.StaleIfError = min(max(cmp.Or(opts.StaleIfError, 5*time.Minute), 0), purge.DefaultLifetime/2)
	if (opts.Marshal == nil) != (opts.Unmarshal == nil) {
		panic(fmt.Sprintf("klatch: the cache %q needs both Marshal and Unmarshal, or none", name))
	}
	format := fingerprint(reflect.TypeFor[K](), reflect.TypeFor[V]())
	if opts.Marshal == nil && portable(reflect.TypeFor[V]()) {
		format, opts.Marshal, opts.Unmarshal = format+"msgpack", marshalValue, unmarshalValue
	}
	c := &Cache[K, V]{
		name: name, space: spacePrefix + name, load: load, opts: opts, hub: hub, purges: hub.purges,
		shares: portable(reflect.TypeFor[K]()) && opts.Marshal != nil, format: format,
	}
	c.values = otter.Must(&otter.Options[K, *entry[V]]{
		MaximumWeight: cmp.Or(opts.MaxBytes, defaultMaxBytes),
		Weigher: func(key K, v *entry[V]) uint32 {
			return uint32(min(sizeOf(key)+sizeOf(v.scopes)+v.size+entryOverhead, 1<<31))
		},
	})
	if _, taken := hub.caches.LoadOrStore(c.space, anyCache(c)); taken {
		panic(fmt.Sprintf("klatch: this node already has a cache with the name %q", name))
	}
	return c
}

// Get returns the value for key, loading it on a miss. It returns any error from the load function.
func (c *Cache[K, V]) Get(ctx context.Context, key K) (V, error) {
	now := time.Now()
	found := c.inMemory(ctx, key, now)
	if found == nil {
		loaded, err := c.await(ctx, []K{key}, want{}, now)
		if err != nil {
			var none V
			return none, err
		}
		found = loaded[0]
	}
	return found.value, found.err
}

// GetMany returns the values for the keys that exist. If some loads fail, it returns the other values and an error.
func (c *Cache[K, V]) GetMany(ctx context.Context, keys []K) (map[K]V, error) {
	now, values := time.Now(), make(map[K]V, len(keys))
	var missing []K
	var failed error
	take := func(key K, found *entry[V]) {
		if found.err == nil {
			values[key] = found.value
		} else if !errors.Is(found.err, ErrNotFound) {
			failed = errors.Join(failed, fmt.Errorf("%v: %w", key, found.err))
		}
	}
	for _, key := range keys {
		if found := c.inMemory(ctx, key, now); found != nil {
			take(key, found)
		} else {
			missing = append(missing, key)
		}
	}
	if len(missing) == 0 {
		return values, failed
	}
	loaded, err := c.await(ctx, missing, want{}, now)
	if err != nil {
		return values, errors.Join(failed, err)
	}
	for i, found := range loaded {
		take(missing[i], found)
	}
	return values, failed
}

// inMemory returns the valid cached entry for key, or nil. It starts a background refresh if the entry is close to
// expiry.
func (c *Cache[K, V]) inMemory(ctx context.Context, key K, now time.Time) *entry[V] {
	found, ok := c.values.GetIfPresent(key)
	if !ok {
		return nil
	}
	age := clock.Elapsed(found.asOf, now)
	if age >= found.expires || !c.purges.Holds(found.checked.Load(), now) && !c.valid(ctx, found) {
		return nil
	}
	if age >= found.refresh {
		c.begin(ctx, []K{key}, want{maxAge: found.refresh})
	}
	return found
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

// Invalidate drops the values for the keys on all nodes. It returns once no node can serve them.
func (c *Cache[K, V]) Invalidate(ctx context.Context, keys []K) error {
	scopes := make([]string, len(keys))
	for i, key := range keys {
		scopes[i] = keyScope(key)
	}
	var needed []string
	for chunk := range slices.Chunk(scopes, purge.MaxScopes) {
		if len(needed) > 0 || c.purges.MayBeCached(ctx, c.space, chunk...) { // pay for one failed poll at most
			needed = append(needed, chunk...)
		}
	}
	return c.invalidate(ctx, needed)
}

// InvalidateTag is like [Cache.Invalidate] for all values with one of the tags, and for all cached errors.
func (c *Cache[K, V]) InvalidateTag(ctx context.Context, tags []string) error {
	scopes := make([]string, len(tags))
	for i, tag := range tags {
		scopes[i] = scope('t', []byte(tag))
	}
	return c.invalidate(ctx, append(scopes, errorScope))
}

// InvalidateAll is like [Cache.Invalidate] for all values.
func (c *Cache[K, V]) InvalidateAll(ctx context.Context) error {
	return c.invalidate(ctx, []string{""})
}

func (c *Cache[K, V]) invalidate(ctx context.Context, scopes []string) error {
	var unconfirmed []string
	for chunk := range slices.Chunk(scopes, purge.MaxScopes) {
		receipt, err := c.purges.Purge(ctx, c.space, chunk...)
		if err != nil {
			return fmt.Errorf("invalidate cache %s: %w", c.name, err)
		}
		unconfirmed = append(unconfirmed, receipt.Unconfirmed...)
	}
	slices.Sort(unconfirmed)
	if err := cluster.AwaitUnconfirmed(ctx, slices.Compact(unconfirmed)); err != nil {
		return fmt.Errorf("invalidate cache %s: %w", c.name, err)
	}
	return nil
}

// errorScope is the purge scope of all cached errors.
const errorScope = "e"

// scope returns the purge scope of a key or tag. Hashing keeps it short and hides the text from the store.
func scope(kind byte, text []byte) string {
	sum := sha256.Sum256(text)
	return string(append([]byte{kind}, sum[:16]...))
}
