package near

import (
	"context"
	"errors"

	"klatch/proto"
	"klatch/store"
)

// Put writes value to the store, keeps a copy, and publishes news to the peers. encoded is the stored form of value. If the
// caller passes no news, Put publishes an Invalidate. It returns the errors of store.Put. After ErrConflict and ErrAmbiguous, Put
// drops the copy in memory. After ErrAmbiguous, it publishes no event. If the caller then finds out that the write was applied,
// it must call Tell.
func (c *Cache[V]) Put(ctx context.Context, key proto.Key, value V, encoded []byte, opts store.PutOptions, news ...proto.Notification) (*Copy[V], error) {
	if len(news) == 0 {
		version, _ := value.Stamps()
		news = []proto.Notification{proto.Invalidate{Key: key, Version: version}}
	}
	f := c.beginFill(key)
	cas, err := c.opts.Store.Put(ctx, key, encoded, opts)
	c.endWrite(key, f, value, cas, err)
	c.tellOutcome(news, err)
	return f.copy, err
}

// Transact makes several changes in one step, as store.Store.Transact does. The first changes are a store.Put for each of the values. The
// others are a store.Check, or change records that no node keeps in memory. Otherwise Transact is like Put.
func (c *Cache[V]) Transact(ctx context.Context, changes []store.Change, values []V, news ...proto.Notification) error {
	fills := make([]*fill[V], len(values))
	for i := range values {
		fills[i] = c.beginFill(changes[i].Key)
	}
	written, err := c.opts.Store.Transact(ctx, changes)
	for i, change := range changes {
		var cas store.CAS
		if err == nil {
			cas = written[i]
		}
		if i < len(values) {
			c.endWrite(change.Key, fills[i], values[i], cas, err)
		} else if errors.Is(err, store.ErrConflict) {
			c.drop(change.Key)
		}
	}
	c.tellOutcome(news, err)
	return err
}

// beginFill opens a fill that no reader joins. The caller must call finish, or endWrite for a write.
func (c *Cache[V]) beginFill(key proto.Key) *fill[V] {
	shard := c.fills.shard(key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	return shard.begin(key, c.opts.Now())
}

// endWrite keeps the written value in memory, or drops the copy that has become old.
func (c *Cache[V]) endWrite(key proto.Key, f *fill[V], value V, cas store.CAS, err error) {
	if err == nil {
		f.copy = &Copy[V]{Value: value, CAS: cas, began: f.Began()}
	}
	shard := c.fills.shard(key)
	shard.mu.Lock()
	if err == nil || errors.Is(err, store.ErrAmbiguous) {
		version, _ := value.Stamps()
		shard.note(key, version, false, f)
	}
	if err != nil && !errors.Is(err, store.ErrUnavailable) {
		c.copies.drop(key)
	}
	shard.mu.Unlock()
	c.finish(key, f)
}

func (c *Cache[V]) drop(key proto.Key) {
	shard := c.fills.shard(key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	c.copies.drop(key)
}

// tellOutcome publishes the news of a write that has ended with err.
func (c *Cache[V]) tellOutcome(news []proto.Notification, err error) {
	switch {
	case err == nil:
		c.Tell(news...)
	case errors.Is(err, store.ErrAmbiguous):
		for _, item := range news {
			c.Tell(asInvalidate(item))
		}
	}
}

// Tell publishes news to the peers. Events also go to the clients that follow the record.
func (c *Cache[V]) Tell(news ...proto.Notification) { c.opts.News.Publish(news...) }

// asInvalidate returns the news to publish if a write may not have been applied. It turns an event into an Invalidate, which only
// makes other nodes read the record again. An event would tell clients of a change that may not exist.
func asInvalidate(news proto.Notification) proto.Notification {
	if event, ok := news.(proto.Event); ok {
		return event.Invalidate()
	}
	return news
}

// Delete removes the record from the store and from memory, and publishes news to the peers. news must say that the record was
// deleted and will not come back. Delete publishes an Invalidate instead if news is nil, if there was no record, or if the
// outcome is unknown.
func (c *Cache[V]) Delete(ctx context.Context, key proto.Key, cas store.CAS, news proto.Notification) error {
	news, err := c.remove(ctx, key, cas, news)
	if news != nil {
		c.opts.News.Publish(news)
	}
	return err
}

// DeleteConfirmed deletes like Delete, and then waits, for a bounded time, until every peer has dropped its copy. It returns the
// names of the nodes that have not confirmed. If the outcome of the delete is unknown, it does not wait. The store makes the other
// changes in the same step.
func (c *Cache[V]) DeleteConfirmed(ctx context.Context, key proto.Key, cas store.CAS, news proto.Notification, others ...store.Change) (unconfirmed []string, err error) {
	news, err = c.remove(ctx, key, cas, news, others...)
	switch {
	case news == nil:
	case errors.Is(err, store.ErrAmbiguous):
		c.opts.News.Publish(news)
	default:
		unconfirmed = c.opts.News.Confirm(ctx, news)
	}
	return unconfirmed, err
}

// remove deletes a record from the store and drops the copy. It returns the news to publish, or nil if the record still exists.
func (c *Cache[V]) remove(ctx context.Context, key proto.Key, cas store.CAS, news proto.Notification, others ...store.Change) (proto.Notification, error) {
	var err error
	if len(others) == 0 {
		err = c.opts.Store.Delete(ctx, key, cas)
	} else {
		deletion := store.Change{Verb: store.Delete, Key: key, PutOptions: store.PutOptions{CAS: cas}}
		_, err = c.opts.Store.Transact(ctx, append(others, deletion))
	}
	switch {
	case err == nil, errors.Is(err, store.ErrAmbiguous), errors.Is(err, store.ErrNotFound):
		gone := proto.Invalidate{Key: key, Dead: true}
		c.Apply(gone)
		if news == nil || err != nil {
			news = gone
		}
		return news, err
	case errors.Is(err, store.ErrConflict):
		c.copies.drop(key)
	}
	return nil, err
}

// Apply handles news from a peer. It drops the copy in memory if the news names a newer version. It also marks the open fills, so
// that they do not keep an older result.
func (c *Cache[V]) Apply(news proto.Invalidate) {
	shard := c.fills.shard(news.Key)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	shard.note(news.Key, news.Version, news.Dead, nil)
	copy, ok := c.copies.get(news.Key)
	if !ok {
		return
	}
	if version, _ := copy.Value.Stamps(); news.Dead || version < news.Version {
		c.copies.drop(news.Key)
		c.stats.invalidated.Add(1)
	}
}

// Fence makes all current copies unusable. The next use of each record reads the store. Fence only sets a time, so it is cheap.
func (c *Cache[V]) Fence() {
	now := c.opts.Now()
	for old := c.fence.Load(); old == nil || now.After(*old); old = c.fence.Load() {
		if c.fence.CompareAndSwap(old, &now) {
			break
		}
	}
	c.stats.fences.Add(1)
}

// Reset drops all entries, and keeps operations in flight from adding theirs. Call it when the store may have gone back in time. A
// staleness barrier is not enough then: the entries would be served during an outage, and would win against the lower
// versions in the store.
func (c *Cache[V]) Reset() {
	for i := range c.fills.shards {
		shard := &c.fills.shards[i]
		shard.mu.Lock()
		for key := range shard.open {
			shard.note(key, 0, true, nil)
		}
		shard.mu.Unlock()
	}
	for p := range c.copies.parts() {
		p.InvalidateAll()
	}
}
