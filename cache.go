package klatch

import (
	"context"
	"time"

	"klatch/internal/cache"
)

// CacheOptions configures a [Cache]. The zero value is valid.
type CacheOptions[K comparable, V any] struct {
	// TTL is how long a value stays fresh. A read in the last fifth of the TTL refreshes the value in the background.
	// By default, a value is kept until it is invalidated, for at most 30 days.
	TTL time.Duration
	// StaleIfError is how long past its TTL a value may be served if reloading it fails or takes more than three
	// seconds. The default is five minutes and the maximum is 15 days. A negative value disables stale reads.
	StaleIfError time.Duration
	// ErrorTTL is how long load errors, including [ErrNotFound], are cached. By default, errors are not cached.
	ErrorTTL time.Duration

	// Tags, if set, returns the tags of a value for [Cache.InvalidateTag].
	Tags func(key K, value V) []string
	// LoadMany, if set, loads a batch of keys for [Cache.GetMany]. Keys missing from the result are treated as not
	// found. If it is nil, GetMany calls load for each key.
	LoadMany func(ctx context.Context, keys []K) (map[K]V, error)

	// Marshal and Unmarshal encode the values that nodes exchange. Marshal receives a V and Unmarshal a *V. Set both or
	// neither; the default is msgpack. If either fails, each node loads the value itself.
	//
	// The codec must be lossless: json.Marshal, for example, drops unexported fields unless the type implements its own
	// marshaling. A codec can be added or removed in a running cluster, but two different custom codecs must not be in
	// use at the same time.
	Marshal   func(value any) ([]byte, error)
	Unmarshal func(data []byte, value any) error

	// MaxBytes limits the cache's memory on each node. The default is 64 MiB. Data behind pointers and in maps is
	// counted only if it is in exported fields.
	MaxBytes uint64
}

// Cache is a read-through cache in the memory of every node, so a hit needs no network. It loads each value once for
// the whole cluster. After changing the underlying data, call [Cache.Invalidate]. A Cache is safe for concurrent use.
type Cache[K comparable, V any] struct{ cache *cache.Cache[K, V] }

// NewCache returns a read-through cache in front of load, which typically queries a database. Caches with the same name
// on different nodes are shared. load should return [ErrNotFound] if the key has no value. It may be called on behalf
// of another node, so its result must depend only on the key and not on values in ctx.
//
// Cached values are shared by all readers and must not be modified. Nodes exchange values as msgpack, which encodes
// only exported fields. If K or V has unexported fields, contains interfaces or is recursive, each node loads its own
// values; for such a V, set [CacheOptions.Marshal]. Nodes share at most 200 KiB per call, and share nothing with a
// build of the program whose K or V differs.
//
// NewCache panics if the node already has a cache with this name, or if only one of Marshal and Unmarshal is set.
func NewCache[K comparable, V any](
	node *Node, name string, load func(ctx context.Context, key K) (V, error), opts CacheOptions[K, V],
) *Cache[K, V] {
	return &Cache[K, V]{cache.New(node.node().Caches(), name, load, cache.Options[K, V](opts))}
}

// Get returns the value for key. On a miss it loads the value and returns any error from load.
func (c *Cache[K, V]) Get(ctx context.Context, key K) (V, error) { return c.cache.Get(ctx, key) }

// GetMany returns the values for keys, loading the misses with one [CacheOptions.LoadMany] call per node. Keys that are
// not found are omitted from the result. If some values fail to load, GetMany returns the rest along with an error.
func (c *Cache[K, V]) GetMany(ctx context.Context, keys []K) (map[K]V, error) {
	return c.cache.GetMany(ctx, keys)
}

// Invalidate removes keys from the cache on all nodes. Call it after every write to the underlying data, even a failed
// one: the database may have committed the write and lost only the acknowledgement.
//
// Once Invalidate returns nil, no subsequent read on any node returns a stale value. That normally takes one store
// write and one round trip. If a node does not acknowledge, for example because it has just crashed, Invalidate waits
// up to four seconds, until that node can no longer use its cache. It fails if the store does or if ctx ends first;
// retrying is safe.
//
// Keys that differ from the given ones only in pointers, or in times held in unexported fields, are invalidated as
// well.
//
// Every 1024 keys cost one store write, of up to about 150 KB, unless no node has loaded any of them. For thousands of
// keys, prefer a tag.
func (c *Cache[K, V]) Invalidate(ctx context.Context, keys ...K) error {
	return c.cache.Invalidate(ctx, keys)
}

// InvalidateTag is like [Cache.Invalidate] for all values that have any of the tags. It also drops all cached errors
// and not-found results, whose tags are unknown.
func (c *Cache[K, V]) InvalidateTag(ctx context.Context, tags ...string) error {
	return c.cache.InvalidateTag(ctx, tags)
}

// InvalidateAll is like [Cache.Invalidate] for the entire cache.
func (c *Cache[K, V]) InvalidateAll(ctx context.Context) error {
	return c.cache.InvalidateAll(ctx)
}
