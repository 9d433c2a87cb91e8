package cache

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/purge"
)

// Invalidate drops the values for the keys on all nodes. It returns once no node can serve them.
func (c *Cache[K, V]) Invalidate(ctx context.Context, keys []K) error {
	scopes := make([]string, len(keys))
	for i, key := range keys {
		scopes[i] = keyScope(key)
	}
	return c.change(ctx, "invalidate", func(ctx context.Context) ([]string, error) { return c.purge(ctx, scopes) })
}

// InvalidateTag is like [Cache.Invalidate] for all values with one of the tags, and for all cached errors.
func (c *Cache[K, V]) InvalidateTag(ctx context.Context, tags []string) error {
	var scopes []string
	for _, tag := range tags {
		scopes = append(scopes, tagScope(tag))
	}
	scopes = append(scopes, errorScope)
	return c.change(ctx, "invalidate", func(ctx context.Context) ([]string, error) { return c.purge(ctx, scopes) })
}

// InvalidateAll is like [Cache.Invalidate] for all values.
func (c *Cache[K, V]) InvalidateAll(ctx context.Context) error {
	return c.change(ctx, "invalidate", func(ctx context.Context) ([]string, error) {
		return c.purge(ctx, []string{""})
	})
}

// Set invalidates key, and caches value under the epoch of that very purge. The store thereby orders it with all other
// changes: it survives the earlier purges, and no later one.
func (c *Cache[K, V]) Set(ctx context.Context, key K, value V) error {
	if isNaN(key) {
		return errNaN
	}
	e := &entry[V]{result: result[V]{value: value, asOf: clock.At(time.Now()), serial: c.serial.Add(1)}}
	c.complete(key, e, refreshPoint())
	return c.change(ctx, "set", func(ctx context.Context) ([]string, error) {
		receipt, err := c.purges.PurgeWait(ctx, c.space, keyScope(key))
		switch {
		case err != nil:
			return nil, err
		case e.err != nil:
			c.log("Set", e.err)
		case !receipt.Tied: // two values under one epoch would both stay valid
			c.install(ctx, key, e, receipt)
		}
		return receipt.Unconfirmed, nil
	})
}

// install caches the entry of a Set here and on the key's owner, where the other nodes will look for it. If that fails,
// they load the value instead.
func (c *Cache[K, V]) install(ctx context.Context, key K, e *entry[V], receipt purge.Receipt) {
	e.epoch = receipt.Epoch
	if stored, err := c.purges.Current(ctx, c.space); err != nil || stored < e.epoch || !c.alive(e) {
		return
	}
	c.mu.Lock()
	c.keep(key, e)
	c.overtake(key, e)
	c.mu.Unlock()
	if c.shares && e.expires > 0 {
		if owner := c.owner(c.hub.nodes(), key); owner != c.hub.self && !slices.Contains(receipt.Unconfirmed, owner) {
			hint(ctx, c.hub, owner, pullMethod, c.request(key))
		}
	}
}

// change runs write, and waits out the nodes that have not confirmed it.
func (c *Cache[K, V]) change(
	ctx context.Context, verb string, write func(context.Context) (unconfirmed []string, err error),
) error {
	ctx, span := c.startSpan(ctx, verb+" cache entries")
	defer span.End()
	unconfirmed, err := write(ctx)
	if err == nil {
		err = cluster.AwaitUnconfirmed(ctx, unconfirmed)
	}
	span.Fail(err)
	if err != nil {
		return fmt.Errorf("cache %s: %s: %w", c.name, verb, err)
	}
	return nil
}

// purge purges any number of scopes. It returns the sorted names of the nodes that have not confirmed in time.
func (c *Cache[K, V]) purge(ctx context.Context, scopes []string) (unconfirmed []string, err error) {
	for chunk := range slices.Chunk(scopes, purge.MaxScopes) {
		receipt, err := c.purges.PurgeWait(ctx, c.space, chunk...)
		if err != nil {
			return nil, err
		}
		unconfirmed = append(unconfirmed, receipt.Unconfirmed...)
	}
	slices.Sort(unconfirmed)
	return slices.Compact(unconfirmed), nil
}

// errorScope is the purge scope of all cached errors. Every invalidation of a tag purges it.
const errorScope = "e"

func tagScope(tag string) string { return scope('t', []byte(tag)) }

// scope returns the purge scope of a key or tag. Hashing keeps it short and hides the text from the store.
func scope(kind byte, text []byte) string {
	sum := sha256.Sum256(text)
	return string(append([]byte{kind}, sum[:16]...))
}
