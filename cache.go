package klatch

import (
	"context"
	"time"

	"klatch/internal/cache"
)

// CacheOptions configures a [Cache]. The zero value is valid.
type CacheOptions[K comparable, V any] struct {
	// TTL is how long a value stays fresh, from the start of its load. A read after a random point between 80% and 90%
	// of the TTL refreshes the value in the background. The default is ten minutes. With a negative TTL, a value is
	// kept until it is invalidated. No value is kept for more than 30 days.
	TTL time.Duration
	// TTLFor, if set, returns the TTL of each value, in place of TTL. If that is not positive, the value is not cached.
	TTLFor func(key K, value V) time.Duration
	// StaleIfError is how long past its TTL a value may be served if reloading it fails or exceeds SoftTimeout. An
	// invalidated value is never served. Any error but [ErrNotFound] is a failure, even sql.ErrNoRows, so do not set it
	// for permissions. The maximum is 15 days. By default, or if it is negative, no expired value is served.
	StaleIfError time.Duration
	// MaxStale is how long a node may serve its values while it cannot verify that it has received all invalidations,
	// counted from the last verification. That happens after a peer's crash, in a partition or a store outage, and
	// without gossip. The node verifies in the background, at least once a second, which costs a store read if gossip
	// cannot tell. MaxStale extends no TTL, but it weakens [Cache.Invalidate], so do not set it for permissions.
	//
	// By default, such a node reads the store for each key, and calls load if that fails.
	MaxStale time.Duration
	// ErrorTTL is how long load errors, including [ErrNotFound], are cached. By default, errors are not cached.
	ErrorTTL time.Duration

	// Tags, if set, returns the tags of a value for [Cache.InvalidateTag].
	Tags func(key K, value V) []string

	// LoadMany, if set, loads up to 500 keys at once, for [Cache.GetMany] and for refreshes. Keys missing from the
	// result are treated as not found. The map must not be modified afterwards. If LoadMany is nil, load is called for
	// each key.
	LoadMany func(ctx context.Context, keys []K) (map[K]V, error)
	// MaxLoads limits the concurrent calls of load and LoadMany on each node, including refreshes and loads for other
	// nodes. The default is 16. If a load passes its ctx to Get or GetMany of any cache, the loads that it waits for
	// have a separate limit of MaxLoads, and so on, for up to 32 levels.
	MaxLoads int
	// SoftTimeout is how long readers wait for the reload of an expired value before they get that value instead. The
	// load continues. It applies only within StaleIfError. The default is three seconds.
	SoftTimeout time.Duration
	// LoadTimeout limits each call of load or LoadMany, and separately its wait for MaxLoads. The load then fails with
	// [context.DeadlineExceeded], even if the function ignores its context. The keys of a GetMany keep waiting as long
	// as one of its calls succeeds within each LoadTimeout. If a load for another node fails or times out, that node
	// tries the load itself. The default is ten seconds.
	LoadTimeout time.Duration

	// Marshal and Unmarshal encode the values that nodes exchange. Marshal receives a V and Unmarshal a *V. Set both or
	// neither. Without them, nodes exchange only self-contained values whose fields are all exported; see [NewCache].
	// If either fails, each node loads the value itself. Marshal can run at any time while a value is cached, so it
	// must lock or omit any data that may be changing.
	//
	// The codec must be lossless: json.Marshal, for example, drops unexported fields unless the type implements its own
	// marshaling. A new build may change the codec, because builds share no values.
	Marshal   func(value any) ([]byte, error)
	Unmarshal func(data []byte, value any) error

	// MaxBytes limits the cache's memory on each node. It needs the sizes of the entries, which are known if K and V
	// are self-contained (see [NewCache]) or Weigher is set. The default is then 64 MiB.
	MaxBytes uint64
	// MaxEntries, if positive, limits the number of entries on each node. If their sizes are unknown, it is the only
	// limit, and the default is 10,000. Otherwise each entry takes up at least MaxBytes/MaxEntries of MaxBytes.
	MaxEntries int
	// Weigher, if set, returns the memory in bytes that a key and its value reference.
	Weigher func(key K, value V) int
}

// CacheStats describes one node's part of a [Cache]. The counters start at zero in [NewCache].
type CacheStats struct {
	Hits   uint64 // keys that Get and GetMany found in memory, including cached errors
	Misses uint64 // keys that they had to wait for
	Stale  uint64 // hits and misses that returned a value past its TTL

	Loads      uint64 // calls of load and LoadMany, including refreshes and loads for other nodes
	LoadErrors uint64 // keys whose load or codec failed, panicked or timed out; [ErrNotFound] is no failure

	Evictions uint64 // entries removed to stay within MaxBytes and MaxEntries
	Entries   uint64 // including expired and invalidated ones that have not been replaced or evicted
	Bytes     uint64 // estimated memory of those entries; a lower bound if their sizes are unknown
}

// Cache is a read-through cache in the memory of every node, so a hit needs no network. It loads each value once for
// the whole cluster. After changing the underlying data, call [Cache.Invalidate]. A Cache is safe for concurrent use.
//
// A Cache belongs to the program, and all tenants share it. If a value depends on the tenant, put the tenant's name
// from [klatch/session.Current.Tenant] in the key, and use [Node.Tenant] in the load function.
type Cache[K comparable, V any] struct{ cache cache.Cache[K, V] }

// NewCache returns a read-through cache in front of load, which typically queries a database. Caches with the same name
// on different nodes are shared. load should return [ErrNotFound] if the key has no value. It may be called on behalf
// of another node, so its result must depend only on the key and not on values in ctx.
//
// Cached values are shared by all readers and must not be modified. They may refer to data that changes under its own
// lock, because the cache never follows references. For the same reason, it can measure and encode only self-contained
// types: booleans, numbers, strings, byte slices, [time.Time], and structs and arrays of those. For any other V:
//
//   - The cache is limited by the number of entries, unless you set [CacheOptions.Weigher].
//   - Each node loads its own values, unless you set [CacheOptions.Marshal]. So it does if V has unexported fields.
//
// Nodes share values only if K is self-contained and has no unexported fields. They share at most 200 KiB per call, and
// only if they run the same executable. Other builds and programs with a cache of this name share its invalidations.
//
// NewCache panics if the node already has a cache with this name, if only one of Marshal and Unmarshal is set, if a
// limit or timeout is negative, or if MaxBytes is set without the Weigher that it needs.
func NewCache[K comparable, V any](
	node *Node, name string, load func(ctx context.Context, key K) (V, error), opts CacheOptions[K, V],
) *Cache[K, V] {
	return &Cache[K, V]{*cache.New(node.caches, name, load, cache.Options[K, V](opts))}
}

// Get returns the value for key. On a miss it loads the value and returns any error from load.
func (c *Cache[K, V]) Get(ctx context.Context, key K) (V, error) { return c.cache.Get(ctx, key) }

// GetMany returns the values for keys, loading the misses in batches with [CacheOptions.LoadMany]. Keys that are
// not found are omitted from the result. If some values fail to load, GetMany returns the rest along with an error.
func (c *Cache[K, V]) GetMany(ctx context.Context, keys []K) (map[K]V, error) {
	return c.cache.GetMany(ctx, keys)
}

// Invalidate removes keys from the cache on all nodes. Call it after every write to the underlying data, even a failed
// one: the database may have committed the write and lost only the acknowledgement.
//
// Once Invalidate returns nil, no subsequent read on any node returns a stale value. That normally takes one store
// write and one round trip. If a node does not acknowledge, for example because it has just crashed, Invalidate waits
// up to four seconds, until that node can no longer use its cache.
//
// With [CacheOptions.MaxStale], that promise covers only this node and the peers that acknowledge within a second. Any
// other node may return the old value for MaxStale, or for three seconds if that is longer.
//
// Invalidate fails if the store does, or if ctx ends first. This node then still stops serving the values at once, and
// asks its peers to do the same. They all retry in the background, and run load for these keys until one retry of their
// own has succeeded. Other nodes may serve the old values meanwhile, if they cannot be reached. After
// [Node.Close], an invalidation fails without any of this.
//
// Keys that differ from the given ones only in pointers, or in times held in unexported fields, are invalidated as
// well.
//
// Every 1024 keys cost one store write, of up to about 150 KB. For thousands of keys, prefer a tag.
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

// Stats returns the statistics of this node's part of the cache.
func (c *Cache[K, V]) Stats() CacheStats { return CacheStats(c.cache.Stats()) }
