package cache

import (
	"context"
	"errors"
	"hash/maphash"
	"reflect"
	"time"

	"klatch/internal/clock"
)

// This file has all the generic code, which every package that uses a cache compiles again. It only converts keys and
// values, and reaches the rest through interfaces; see
// docs/contributing/architecture.md#keeping-klatch-cheap-to-import.

// Options configure a [Cache]. klatch.CacheOptions has the same fields, and documents them.
type Options[K comparable, V any] struct {
	TTL          time.Duration
	TTLFor       func(key K, value V) time.Duration
	StaleIfError time.Duration
	MaxStale     time.Duration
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

// Host is a [*Hub].
type Host interface {
	open(definition) untyped
}

// untyped is a [*core].
type untyped interface {
	hit(ctx context.Context, hash uint64, now clock.Instant) *entry
	miss(ctx context.Context, keys []any) ([]*entry, error)
	invalidateKeys(ctx context.Context, keys []any) error
	InvalidateTag(ctx context.Context, tags []string) error
	InvalidateAll(ctx context.Context) error
	Stats() Stats
}

// definition describes a cache whose keys and values are passed as interface values.
type definition struct {
	name string
	load func(ctx context.Context, key any) (any, error)
	opts Options[any, any]

	keyType, valueType reflect.Type
	hash               func(key any) uint64
	newEntry           func(key, value any) *entry // a nil value stands for the zero value
}

// Cache is one node's part of a named cache. It is safe for concurrent use.
type Cache[K comparable, V any] struct {
	untyped
	seed maphash.Seed
}

// pair holds the key and the value of an entry.
type pair[K comparable, V any] struct {
	k K
	v V
}

func (p *pair[K, V]) key() any { return p.k }

func (p *pair[K, V]) value() any { return p.v }

// New adds a cache to a hub. It panics if the name is taken or the options are invalid.
func New[K comparable, V any](
	hub Host, name string, load func(context.Context, K) (V, error), opts Options[K, V],
) *Cache[K, V] {
	seed := maphash.MakeSeed()
	return &Cache[K, V]{seed: seed, untyped: hub.open(definition{
		name:      name,
		load:      func(ctx context.Context, key any) (any, error) { return load(ctx, as[K](key)) },
		opts:      untypedOptions(opts),
		keyType:   reflect.TypeFor[K](),
		valueType: reflect.TypeFor[V](),
		hash:      func(key any) uint64 { return maphash.Comparable(seed, as[K](key)) },
		newEntry: func(key, value any) *entry {
			both := &struct { // one allocation, so that a hit reads adjacent memory
				pair  pair[K, V]
				entry entry
			}{pair: pair[K, V]{as[K](key), as[V](value)}}
			both.entry.pair = &both.pair
			return &both.entry
		},
	})}
}

// Get returns the value for key, loading it on a miss. It returns any error from the load function.
func (c *Cache[K, V]) Get(ctx context.Context, key K) (V, error) {
	if found := c.hit(ctx, maphash.Comparable(c.seed, key), clock.At(time.Now())); found != nil {
		if p := found.pair.(*pair[K, V]); p.k == key {
			return p.v, found.err
		}
	}
	loaded, err := c.miss(ctx, []any{key})
	if err != nil {
		var none V
		return none, err
	}
	return loaded[0].pair.(*pair[K, V]).v, loaded[0].err
}

// GetMany returns the values for the keys that exist. If some loads fail, it returns the other values and an error.
func (c *Cache[K, V]) GetMany(ctx context.Context, keys []K) (map[K]V, error) {
	now, values := clock.At(time.Now()), make(map[K]V, len(keys))
	var missing []any
	var failures []error
	take := func(found *entry) {
		if p := found.pair.(*pair[K, V]); found.err == nil {
			values[p.k] = p.v
		} else if found.failed() {
			failures = append(failures, found.keyError())
		}
	}
	for _, key := range keys {
		found := c.hit(ctx, maphash.Comparable(c.seed, key), now)
		if found != nil && found.pair.(*pair[K, V]).k == key {
			take(found)
		} else {
			missing = append(missing, key)
		}
	}
	if len(missing) == 0 {
		return values, errors.Join(failures...)
	}
	loaded, err := c.miss(ctx, missing)
	for _, found := range loaded {
		if found != nil {
			take(found)
		}
	}
	return values, errors.Join(append(failures, err)...)
}

// Invalidate drops the values for the keys on all nodes. klatch.Cache documents what its return promises.
func (c *Cache[K, V]) Invalidate(ctx context.Context, keys []K) error {
	return c.invalidateKeys(ctx, box(keys))
}

func box[K any](keys []K) []any {
	boxed := make([]any, len(keys))
	for i, key := range keys {
		boxed[i] = key
	}
	return boxed
}

// as is like v.(T), but accepts nil, which is a valid key or value if T is an interface type.
func as[T any](v any) T {
	typed, _ := v.(T)
	return typed
}

func untypedOptions[K comparable, V any](o Options[K, V]) Options[any, any] {
	u := Options[any, any]{
		TTL: o.TTL, StaleIfError: o.StaleIfError, MaxStale: o.MaxStale, ErrorTTL: o.ErrorTTL,
		MaxLoads: o.MaxLoads, SoftTimeout: o.SoftTimeout, LoadTimeout: o.LoadTimeout,
		Marshal: o.Marshal, Unmarshal: o.Unmarshal, MaxBytes: o.MaxBytes, MaxEntries: o.MaxEntries,
	}
	if o.TTLFor != nil {
		u.TTLFor = func(key, value any) time.Duration { return o.TTLFor(as[K](key), as[V](value)) }
	}
	if o.Tags != nil {
		u.Tags = func(key, value any) []string { return o.Tags(as[K](key), as[V](value)) }
	}
	if o.Weigher != nil {
		u.Weigher = func(key, value any) int { return o.Weigher(as[K](key), as[V](value)) }
	}
	if o.LoadMany != nil {
		u.LoadMany = func(ctx context.Context, keys []any) (map[any]any, error) {
			typed := make([]K, len(keys))
			for i, key := range keys {
				typed[i] = as[K](key)
			}
			loaded, err := o.LoadMany(ctx, typed)
			if err != nil {
				return nil, err
			}
			values := make(map[any]any, len(keys))
			for _, key := range keys {
				if value, found := loaded[as[K](key)]; found {
					values[key] = value
				}
			}
			return values, nil
		}
	}
	return u
}
