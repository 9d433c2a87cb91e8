package cache

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/cache/purge"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/singleflight"
)

const (
	// maxLoadTime bounds a load, including retries.
	maxLoadTime = time.Minute
	// staleRetry is how long a stale value is served before the load is retried.
	staleRetry = time.Second
	// slowLoad is how long readers wait for a load before falling back to the stale value, as in an outage.
	slowLoad = 3 * time.Second
	// parallelLoads limits GetMany's concurrent loads when Options.LoadMany is not set.
	parallelLoads = 16
)

// flight is an in-progress load of one value, shared by its readers.
type flight[V any] struct {
	singleflight.Call
	node   string // the owner of the key
	result *entry[V]
}

// want specifies which loads a reader accepts.
type want struct {
	since  time.Time     // earliest acceptable start of the load
	maxAge time.Duration // maximum age of the value; zero means any
	local  bool          // load on this node; two nodes calling each other would deadlock
}

// await loads values and returns them in key order. arrived is the time of the caller's request; the result of a load
// that began earlier is used only if it has not been invalidated since.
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

// wait returns the result of a load, or the stale value if the load is slow. It returns nil if ctx is done first.
func (c *Cache[K, V]) wait(ctx context.Context, key K, load *flight[V], need want) *entry[V] {
	var slow <-chan time.Time
	if !need.local { // peers have no use for stale values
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

// isNaN reports whether key is not equal to itself, which makes it unusable as a map key.
func isNaN[K comparable](key K) bool { return !slices.Contains([]K{key}, key) }

// begin returns a flight for each key, joining a running one if it satisfies need and starting a new one otherwise.
func (c *Cache[K, V]) begin(ctx context.Context, keys []K, need want) []*flight[V] {
	self := c.hub.self
	nodes := []string{self}
	if c.shares && !need.local {
		nodes = c.hub.nodes()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	cutoff := singleflight.Cutoff{MaxAge: maxLoadTime, Now: now} // an older load is ignoring its context and may hang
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
		// The load outlives this reader, since others may be waiting.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxLoadTime)
		stop := context.AfterFunc(c.hub.life, cancel)
		go func() {
			defer cancel()
			defer stop()
			c.run(ctx, nodes, started, need.maxAge)
		}()
	}
	return loads
}

// justLoaded returns a finished flight if a load has completed since the reader's cache miss, or nil.
func (c *Cache[K, V]) justLoaded(key K, need want) *flight[V] {
	found, ok := c.values.GetIfPresent(key)
	if !ok || found.asOf.Before(need.since) || !c.alive(found) {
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
	if err != nil || unmarshalValue(packed, &arrives) != nil || arrives != key { // e.g. the key contains a pointer
		return c.hub.self
	}
	return cluster.Owner(nodes, c.space+string(packed))
}

// run executes the loads and finishes their flights.
func (c *Cache[K, V]) run(ctx context.Context, nodes []string, loads map[K]*flight[V], maxAge time.Duration) {
	j := job[K, V]{Cache: c, flights: loads, maxAge: maxAge}
	for key := range loads {
		c.purges.Track(c.space, keyScope(key))
	}
	_, err := c.purges.View(ctx, c.space)
	if j.inSync = err == nil; j.inSync {
		j.epoch, err = c.purges.Current(ctx, c.space)
	}
	if j.noEpoch = err != nil; j.noEpoch { // peers' entries may already be invalid
		nodes = []string{c.hub.self}
	}
	j.dispatch(ctx, nodes, slices.Collect(maps.Keys(loads)))
}

// extend returns a copy of old to serve stale after a failed load, or nil if old is no longer usable.
func (c *Cache[K, V]) extend(old *entry[V]) *entry[V] {
	if old == nil || old.err != nil {
		return nil
	}
	age, end := clock.Elapsed(old.asOf, time.Now()), c.lifetime()+c.opts.StaleIfError
	if age >= end || !c.alive(old) {
		return nil
	}
	extended := *old
	extended.refresh, extended.expires = age+staleRetry, end
	return &extended
}

// lifetime returns the effective TTL.
func (c *Cache[K, V]) lifetime() time.Duration {
	longest := purge.DefaultLifetime - c.opts.StaleIfError // older purge generations are not retained
	if c.opts.TTL <= 0 {
		return longest
	}
	return min(c.opts.TTL, longest)
}

// renew advances all valid entries to epoch, before the purge generations up to it are compacted.
func (c *Cache[K, V]) renew(epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, found := range c.values.All() {
		if found.epoch < epoch && c.alive(found) {
			renewed := *found
			renewed.epoch = epoch
			c.values.Set(key, &renewed)
		}
	}
}

// serve handles loadMethod.
func (c *Cache[K, V]) serve(ctx context.Context, req loadRequest) (loadReply, error) {
	if req.Format != c.format {
		return loadReply{}, nil // the caller runs a different release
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

// reply encodes entries for a peer request received at arrived.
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
