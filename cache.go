package klatch

import (
	"context"
	"fmt"
	"strings"
	"time"

	"klatch/cluster"
	"klatch/internal/cache"
)

// CacheOptions configure a [Cache]. The zero value works.
type CacheOptions[K comparable, V any] struct {
	// TTL is how long the cache uses a value. In the last fifth of this time, the next read loads the value again in the background.
	// Default: until the value is invalidated, for at most 30 days.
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

// Cache is a read-through cache in the memory of every node, so a hit needs no network. It loads each value once for
// the whole cluster. After changing the underlying data, call [Cache.Invalidate]. A Cache is safe for concurrent use.
type Cache[K comparable, V any] struct{ cache *cache.Cache[K, V] }

// NewCache returns a cache for the results of load, which may read a database. Programs on different nodes share the cache if they give
// it the same name. load should return [ErrNotFound] if there is no value for the key. It may be called for a request of another node,
// so its result must depend only on the key, and not on values in ctx.
//
// All readers get the same value, so they must not change it. Nodes send values to each other in msgpack, which has only exported
// fields. If K or V has other fields or interfaces, or refers to its own type, each node loads its values itself. For such a V, set
// [CacheOptions.Marshal]. Nodes share up to 200 KiB for one call, and nothing with a release of the program that has another K or V.
//
// NewCache panics if the node already has a cache of this name, or if only one of Marshal and Unmarshal is set.
func NewCache[K comparable, V any](
	node *Node, name string, load func(ctx context.Context, key K) (V, error), opts CacheOptions[K, V],
) *Cache[K, V] {
	return &Cache[K, V]{cache.New(node.node().Caches(), name, load, cache.Options[K, V](opts))}
}

// Get returns the value for the key, from memory if possible. Otherwise it loads the value, and returns the error of
// load.
func (c *Cache[K, V]) Get(ctx context.Context, key K) (V, error) { return c.cache.Get(ctx, key) }

// GetMany returns the values for the keys. It loads the misses with one call of [CacheOptions.LoadMany] for each node.
// The result has no entry for a key without a value. If some values cannot be loaded, GetMany returns the others and
// an error.
func (c *Cache[K, V]) GetMany(ctx context.Context, keys []K) (map[K]V, error) {
	return c.cache.GetMany(ctx, keys)
}

// Invalidate drops the values for the keys on all nodes. Call it after each change to the data that load reads, even a
// failed one: the database may have committed it and lost only the acknowledgement.
//
// If Invalidate returns nil, no read that begins afterwards returns an old value, on any node. If some nodes have not
// confirmed in time, it returns a [*StaleError]. After any other error, call Invalidate again.
//
// Invalidate also drops the values of keys that differ from these only in pointers, or in times in unexported fields.
func (c *Cache[K, V]) Invalidate(ctx context.Context, keys ...K) error {
	return staleError(c.cache.Invalidate(ctx, keys))
}

// InvalidateTag is like [Cache.Invalidate] for all values with one of the tags. It also drops all cached errors and
// missing values, because their tags are unknown.
func (c *Cache[K, V]) InvalidateTag(ctx context.Context, tags ...string) error {
	return staleError(c.cache.InvalidateTag(ctx, tags))
}

// InvalidateAll is like [Cache.Invalidate] for all values of the cache.
func (c *Cache[K, V]) InvalidateAll(ctx context.Context) error {
	return staleError(c.cache.InvalidateAll(ctx))
}

func staleError(unconfirmed []string, err error) error {
	if err != nil || len(unconfirmed) == 0 {
		return err
	}
	return &StaleError{Nodes: unconfirmed, Until: time.Now().Add(cluster.MaxLag)}
}

// StaleError reports that some nodes have not confirmed an invalidation, and may serve old values for a short time.
// Such a node is probably partitioned or has just crashed. The caller need not retry.
type StaleError struct {
	Nodes []string  // the names of the nodes
	Until time.Time // from then on, these nodes do not use the old values either
}

// Error implements error.
func (e *StaleError) Error() string {
	return fmt.Sprintf("%s may use old values until %s", strings.Join(e.Nodes, ", "), e.Until.Format(time.TimeOnly))
}
