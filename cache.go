package klatch

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/maypok86/otter/v2"

	"klatch/cluster"
	"klatch/internal/cache/purge"
	"klatch/internal/sys/clock"
)

// CacheOptions configure a [Cache]. The zero value works.
type CacheOptions[K comparable, V any] struct {
	// TTL is how long the cache uses a value. In the last fifth of this time, the next read loads the value again in the background.
	// Default: until the value is forgotten, for at most 30 days.
	TTL time.Duration
	// StaleIfError is how long after TTL the cache still uses a value, if the load of a new one fails or takes more than three seconds.
	// Default five minutes, at most 15 days. A negative StaleIfError means not at all.
	StaleIfError time.Duration
	// ErrorTTL is how long the cache repeats an error of the function load, including ErrNotFound, before it calls load again.
	// Default: not at all.
	ErrorTTL time.Duration

	// Tags returns the tags of a value, for [Cache.InvalidateTag]. Default: none.
	Tags func(key K, value V) []string
	// LoadMany loads several values at once, for [Cache.GetMany]. A key that is not in the result has no value. Default: GetMany
	// calls the function load for each key.
	LoadMany func(ctx context.Context, keys []K) (map[K]V, error)

	// Marshal and Unmarshal are the codec in which nodes send values to each other. Marshal gets a V, and Unmarshal a *V. Set both or
	// none. If one fails, each node loads the value itself. Default: msgpack.
	//
	// The codec must keep the whole value: json.Marshal drops unexported fields, unless the type has its own methods for JSON. You can
	// add or remove a codec while other nodes run, but do not run two different ones at the same time.
	Marshal   func(value any) ([]byte, error)
	Unmarshal func(data []byte, value any) error

	// MaxBytes limits the memory of the cache on each node. Default 64 MiB. What a value keeps behind pointers and in maps counts only
	// if the fields are exported.
	MaxBytes uint64
}

// Cache keeps values in the memory of every node, so that a read needs no network. It loads each value once for the whole cluster. When
// the program changes something, it calls [Cache.Invalidate], and no node uses the old value any more. A Cache is safe for concurrent use.
type Cache[K comparable, V any] struct {
	name, space string // space is the name of the purge stamps in the store
	load        func(context.Context, K) (V, error)
	opts        CacheOptions[K, V]
	hub         *cacheHub
	purges      *purge.Register
	shares      bool   // nodes can send keys and values to each other
	format      string // stands for K, V and the kind of codec; only caches with the same format share values
	values      *otter.Cache[K, *cached[V]]

	mu    sync.Mutex // guards loads, and the order of writes to values
	loads map[K]*cacheLoad[V]
}

// cached is a value in memory, or an error in its place.
type cached[V any] struct {
	value  V
	err    error
	scopes []string
	size   int
	// checked has the last view of the purge stamps in which the value was valid. Copies of this struct share it.
	checked *atomic.Pointer[purge.View]

	epoch   uint64        // the purge epoch before the load began
	asOf    time.Time     // when the load began
	refresh time.Duration // the age from which on a read loads the value again in the background
	expires time.Duration // the age at which the value ends
}

// cacheSpace begins the names under which the store has the purge stamps of caches. No tenant has such a name.
const cacheSpace = "cache:"

// defaultCacheBytes is the default of CacheOptions.MaxBytes. cacheOverhead is about how much memory a value needs in addition to its size.
const (
	defaultCacheBytes = 64 << 20
	cacheOverhead     = 250
)

// NewCache returns a cache for the results of load, which may read a database. Programs on different nodes share the cache if they give
// it the same name. load should return [ErrNotFound] if there is no value for the key. It may be called for a request of another node,
// so its result must depend only on the key, and not on values in ctx.
//
// All readers get the same value, so they must not change it. Nodes send values to each other in msgpack, which has only exported
// fields. If K or V has other fields or interfaces, or refers to its own type, each node loads its values itself. For such a V, set
// [CacheOptions.Marshal]. Nodes share up to 200 KiB for one call, and nothing with a release of the program that has another K or V.
//
// NewCache panics if the node already has a cache of this name, or if only one of Marshal and Unmarshal is set.
func NewCache[K comparable, V any](node *Node, name string, load func(ctx context.Context, key K) (V, error), opts CacheOptions[K, V]) *Cache[K, V] {
	opts.StaleIfError = min(max(cmp.Or(opts.StaleIfError, 5*time.Minute), 0), purge.DefaultLifetime/2)
	if (opts.Marshal == nil) != (opts.Unmarshal == nil) {
		panic(fmt.Sprintf("klatch: the cache %q needs both Marshal and Unmarshal, or none", name))
	}
	format := fingerprint(reflect.TypeFor[K](), reflect.TypeFor[V]())
	if opts.Marshal == nil && travels(reflect.TypeFor[V]()) {
		format, opts.Marshal, opts.Unmarshal = format+"msgpack", marshalValue, unmarshalValue
	}
	c := &Cache[K, V]{
		name: name, space: cacheSpace + name, load: load, opts: opts, hub: node.cacheHub(), purges: node.node.Purges(),
		shares: travels(reflect.TypeFor[K]()) && opts.Marshal != nil, format: format, loads: map[K]*cacheLoad[V]{},
	}
	c.values = otter.Must(&otter.Options[K, *cached[V]]{
		MaximumWeight: cmp.Or(opts.MaxBytes, defaultCacheBytes),
		Weigher: func(key K, v *cached[V]) uint32 {
			return uint32(min(sizeOf(key)+sizeOf(v.scopes)+v.size+cacheOverhead, 1<<31))
		},
	})
	c.hub.add(name, c)
	return c
}

// Get returns the value for the key, from memory if possible. Otherwise it loads the value, and returns the error of load.
func (c *Cache[K, V]) Get(ctx context.Context, key K) (V, error) {
	now := time.Now()
	found := c.inMemory(ctx, key, now)
	if found == nil {
		loaded, err := c.await(ctx, []K{key}, cacheWant{}, now)
		if err != nil {
			var none V
			return none, err
		}
		found = loaded[0]
	}
	return found.value, found.err
}

// GetMany returns the values for the keys. It loads those that are not in memory with one call of [CacheOptions.LoadMany] for each node.
// The result has no entry for a key without a value. If some values cannot be loaded, GetMany returns the others and an error.
func (c *Cache[K, V]) GetMany(ctx context.Context, keys []K) (map[K]V, error) {
	now, values := time.Now(), make(map[K]V, len(keys))
	var missing []K
	var failed error
	take := func(key K, found *cached[V]) {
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
	loaded, err := c.await(ctx, missing, cacheWant{}, now)
	if err != nil {
		return values, errors.Join(failed, err)
	}
	for i, found := range loaded {
		take(missing[i], found)
	}
	return values, failed
}

// inMemory returns a value that may be used, or nil. Near the end of its time, it starts to load the next one.
func (c *Cache[K, V]) inMemory(ctx context.Context, key K, now time.Time) *cached[V] {
	found, ok := c.values.GetIfPresent(key)
	if !ok {
		return nil
	}
	age := clock.Elapsed(found.asOf, now)
	if age >= found.expires || !c.purges.Holds(found.checked.Load(), now) && !c.valid(ctx, found) {
		return nil
	}
	if age >= found.refresh {
		c.begin(ctx, []K{key}, cacheWant{maxAge: found.refresh})
	}
	return found
}

// valid reports whether a value was not forgotten since its load began. If this node cannot know that, it returns false.
func (c *Cache[K, V]) valid(ctx context.Context, found *cached[V]) bool {
	view, err := c.purges.View(ctx, c.space)
	if err != nil || !c.purges.Alive(c.space, found.epoch, found.scopes...) {
		return false
	}
	found.checked.Store(view)
	return true
}

// Invalidate makes all nodes forget the values for the keys. Call it after each change of the data that load reads. If it returns nil, no
// node returns an old value to any read that begins after this moment. If some nodes have not confirmed in time, Invalidate returns a
// [*StaleError]. After other errors, call Invalidate again.
//
// Invalidate also drops the values of keys that differ from these only in pointers, or in times in unexported fields.
//
// Call Invalidate also if the change has failed. The database may have made it, and lost only its answer.
func (c *Cache[K, V]) Invalidate(ctx context.Context, keys ...K) error {
	scopes := make([]string, len(keys))
	for i, key := range keys {
		scopes[i] = keyScope(key)
	}
	return c.forget(ctx, scopes)
}

// InvalidateTag is like [Cache.Invalidate] for all values with one of the tags. It also forgets all errors and missing values, because their
// tags are unknown.
func (c *Cache[K, V]) InvalidateTag(ctx context.Context, tags ...string) error {
	scopes := make([]string, len(tags))
	for i, tag := range tags {
		scopes[i] = scope('t', []byte(tag))
	}
	return c.forget(ctx, append(scopes, errorScope))
}

// InvalidateAll is like [Cache.Invalidate] for all values of the cache.
func (c *Cache[K, V]) InvalidateAll(ctx context.Context) error { return c.forget(ctx, []string{""}) }

func (c *Cache[K, V]) forget(ctx context.Context, scopes []string) error {
	stale := map[string]bool{}
	for some := range slices.Chunk(scopes, purge.MaxScopes) {
		receipt, err := c.purges.Purge(ctx, c.space, some...)
		if err != nil {
			return fmt.Errorf("forget values of the cache %s: %w", c.name, err)
		}
		for _, node := range receipt.Unconfirmed {
			stale[node] = true
		}
	}
	if len(stale) == 0 {
		return nil
	}
	err := &StaleError{Until: time.Now().Add(cluster.MaxLag)}
	for node := range stale {
		err.Nodes = append(err.Nodes, node)
	}
	slices.Sort(err.Nodes)
	return err
}

// StaleError says that some nodes may still use old values for a short time, because they have not confirmed that they have forgotten
// them. Such a node is probably cut off or has just crashed. Nothing more needs to be done.
type StaleError struct {
	Nodes []string  // the names of the nodes
	Until time.Time // from then on, these nodes do not use the old values either
}

// Error implements error.
func (e *StaleError) Error() string {
	return fmt.Sprintf("%s may use old values until %s", strings.Join(e.Nodes, ", "), e.Until.Format(time.TimeOnly))
}

// errorScope is the purge scope of all errors.
const errorScope = "e"

// scope returns the purge scope of a key or a tag. It is short, and the store does not see the text.
func scope(kind byte, text []byte) string {
	sum := sha256.Sum256(text)
	return string(append([]byte{kind}, sum[:16]...))
}
