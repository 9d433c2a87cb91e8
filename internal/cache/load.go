package cache

import (
	"context"
	"errors"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/cache/purge"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/singleflight"
)

const (
	// maxLoadTime limits the time of one load, with all attempts.
	maxLoadTime = time.Minute
	// staleRetry is how long the cache uses an old value before it tries again to load a new one.
	staleRetry = time.Second
	// slowLoad is how long a load may take before readers get the old value, as in an outage.
	slowLoad = 3 * time.Second
	// parallelLoads is how many values GetMany loads at once, if there is no Options.LoadMany.
	parallelLoads = 16
)

// flight is the load of one value. Several readers may wait for it.
type flight[V any] struct {
	singleflight.Call
	node   string // the owner of the key
	result *entry[V]
}

// want says which loads are good enough for a reader.
type want struct {
	since  time.Time     // the load began no earlier than this
	maxAge time.Duration // the value is younger; zero: its age does not matter
	local  bool          // this node must load the value itself: if two nodes asked each other, both would wait for ever
}

// await loads values and returns them in the order of their keys. arrived is when the caller called the cache: a value that was loaded
// earlier must not have been invalidated meanwhile.
func (c *Cache[K, V]) await(ctx context.Context, keys []K, need want, arrived time.Time) ([]*entry[V], error) {
	if slices.ContainsFunc(keys, isNaN) {
		return nil, errors.New("a key of a cache must not contain NaN")
	}
	results := make([]*entry[V], len(keys))
	var outdated []K
	var places []int
	for i, load := range c.begin(ctx, keys, need) {
		if results[i] = c.wait(ctx, keys[i], load, need); results[i] == nil {
			return nil, context.Cause(ctx)
		}
		if load.Began().Before(arrived) && !c.valid(ctx, results[i]) {
			outdated, places = append(outdated, keys[i]), append(places, i)
		}
	}
	if len(outdated) == 0 {
		return results, nil
	}
	need.since = arrived
	again, err := c.await(ctx, outdated, need, arrived)
	for i, result := range again {
		results[places[i]] = result
	}
	return results, err
}

// wait returns the result of a load, or the old value if the load is slow. It returns nil if ctx ends first.
func (c *Cache[K, V]) wait(ctx context.Context, key K, load *flight[V], need want) *entry[V] {
	var slow <-chan time.Time
	if !need.local { // another node has no use for an old value
		slow = time.After(time.Until(load.Began().Add(slowLoad)))
	}
	for {
		select {
		case <-load.Done():
			return load.result
		case <-ctx.Done():
			return nil
		case <-slow:
			if old, _ := c.values.GetIfPresent(key); c.extend(old) != nil && c.valid(ctx, old) {
				return old
			}
		}
	}
}

// isNaN reports whether a key is not equal to itself. A map cannot find such a key.
func isNaN[K comparable](key K) bool { return !slices.Contains([]K{key}, key) }

// begin returns the running loads of these keys, and starts those that are missing or not good enough.
func (c *Cache[K, V]) begin(ctx context.Context, keys []K, need want) []*flight[V] {
	self := c.hub.self
	nodes := []string{self}
	if c.shares && !need.local {
		nodes = c.hub.nodes()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	cutoff := singleflight.Cutoff{MaxAge: maxLoadTime, Now: now} // an older load ignores its context, and may hang
	if !need.since.IsZero() {
		cutoff.After = need.since.Add(-time.Nanosecond)
	}
	loads, started := make([]*flight[V], len(keys)), map[K]*flight[V]{}
	for i, key := range keys {
		if loads[i] = c.justLoaded(key, need); loads[i] != nil {
			continue
		}
		if running := c.loads.Get(key); need.local && running != nil && running.node != self {
			c.loads.Remove(key, running)
		}
		loads[i], _ = c.loads.Join(key, cutoff, func() *flight[V] {
			started[key] = &flight[V]{Call: singleflight.Begin(now), node: c.owner(nodes, key)}
			return started[key]
		})
	}
	if len(started) > 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxLoadTime) // others may wait when this reader has left
		stop := context.AfterFunc(c.hub.life, cancel)
		go func() {
			defer cancel()
			defer stop()
			c.run(ctx, nodes, started, need.maxAge)
		}()
	}
	return loads
}

// justLoaded returns a load that has ended since the reader looked into the memory. It returns nil if there is none.
func (c *Cache[K, V]) justLoaded(key K, need want) *flight[V] {
	found, ok := c.values.GetIfPresent(key)
	if !ok || found.asOf.Before(need.since) || !c.purges.Alive(c.space, found.epoch, found.scopes...) {
		return nil
	}
	if age := clock.Elapsed(found.asOf, time.Now()); age >= found.expires || need.maxAge > 0 && age >= need.maxAge {
		return nil
	}
	load := &flight[V]{Call: singleflight.Begin(found.asOf), result: found}
	load.Finish(nil)
	return load
}

// owner returns the node that loads the value for a key.
func (c *Cache[K, V]) owner(nodes []string, key K) string {
	if len(nodes) == 1 {
		return nodes[0]
	}
	var arrives K
	packed, err := marshalValue(key)
	if err != nil || unmarshalValue(packed, &arrives) != nil || arrives != key { // for example, the key has a pointer
		return c.hub.self
	}
	return cluster.Owner(nodes, c.space+string(packed))
}

// run loads values and finishes their loads.
func (c *Cache[K, V]) run(ctx context.Context, nodes []string, loads map[K]*flight[V], maxAge time.Duration) {
	j := job[K, V]{cache: c, loads: loads, maxAge: maxAge}
	_, err := c.purges.View(ctx, c.space)
	if j.informed = err == nil; j.informed {
		j.epoch, err = c.purges.Current(ctx, c.space)
	}
	if j.unsure = err != nil; j.unsure { // what other nodes have in memory may be invalidated already
		nodes = []string{c.hub.self}
	}
	keys := make([]K, 0, len(loads))
	for key := range loads {
		keys = append(keys, key)
	}
	j.dispatch(ctx, nodes, keys)
}

// extend returns the old value for further use, because no new one can be loaded. If the old one may not be used, it returns nil.
func (c *Cache[K, V]) extend(old *entry[V]) *entry[V] {
	if old == nil || old.err != nil {
		return nil
	}
	age, end := clock.Elapsed(old.asOf, time.Now()), c.lifetime()+c.opts.StaleIfError
	if age >= end || !c.purges.Alive(c.space, old.epoch, old.scopes...) {
		return nil
	}
	extended := *old
	extended.refresh, extended.expires = age+staleRetry, end
	return &extended
}

// lifetime returns how long the cache uses a value.
func (c *Cache[K, V]) lifetime() time.Duration {
	longest := purge.DefaultLifetime - c.opts.StaleIfError // there are no older purge generations
	if c.opts.TTL <= 0 {
		return longest
	}
	return min(c.opts.TTL, longest)
}

// renew gives all valid values a new epoch, because purge generations up to this epoch will be removed.
func (c *Cache[K, V]) renew(epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, found := range c.values.All() {
		if found.epoch < epoch && c.purges.Alive(c.space, found.epoch, found.scopes...) {
			renewed := *found
			renewed.epoch = epoch
			c.values.Set(key, &renewed)
		}
	}
}

// serve serves loadMethod.
func (c *Cache[K, V]) serve(ctx context.Context, req loadRequest) (loadReply, error) {
	if req.Format != c.format {
		return loadReply{}, nil // the caller runs another release of the program
	}
	arrived := time.Now()
	found := make([]*entry[V], len(req.Keys))
	var missing []K
	for i, packed := range req.Keys {
		var key K
		if err := unmarshalValue(packed, &key); err != nil {
			return loadReply{}, nil
		}
		e := c.inMemory(ctx, key, arrived)
		if e == nil || req.MaxAge > 0 && clock.Elapsed(e.asOf, arrived) >= req.MaxAge {
			missing = append(missing, key)
		} else {
			found[i] = e
		}
	}
	if len(missing) > 0 {
		if err := cluster.Detach(ctx); err != nil {
			return loadReply{}, err
		}
		ctx, cancel := context.WithTimeout(ctx, maxLoadTime)
		defer cancel()
		loaded, err := c.await(ctx, missing, want{maxAge: req.MaxAge, local: true}, arrived)
		if err != nil {
			return loadReply{}, nil
		}
		for i := range found {
			if found[i] == nil {
				found[i], loaded = loaded[0], loaded[1:]
			}
		}
	}
	return c.reply(found, arrived), nil
}

// reply encodes entries for a peer whose request came at the time arrived.
func (c *Cache[K, V]) reply(entries []*entry[V], arrived time.Time) loadReply {
	now := time.Now()
	values, size := make([]peerValue, len(entries)), 0
	for i, e := range entries {
		values[i] = peerValue{Epoch: e.epoch, Age: clock.Elapsed(e.asOf, now)}
		if errors.Is(e.err, ErrNotFound) {
			values[i].Kind = kindAbsent
		} else if e.err == nil && c.shares && size <= maxReplyBytes {
			var packed []byte
			err := guard(func() (err error) {
				packed, err = c.opts.Marshal(e.value)
				return err
			})
			if size += len(packed); err == nil && size <= maxReplyBytes {
				values[i].Kind, values[i].Data = kindPresent, packed
			}
		}
	}
	return loadReply{Values: values, Took: now.Sub(arrived)}
}
