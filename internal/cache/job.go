package cache

import (
	"cmp"
	"context"
	"slices"
	"time"

	"klatch/cluster"
)

// maxBatch limits the keys in one call of LoadMany, and in one request to a peer.
const maxBatch = 500

// job loads a set of values, locally or from peers. It passes each of its keys to finish exactly once.
type job struct {
	*core
	own            map[any]*flight
	refresh, again bool // see want
	depth          int  // of all its flights

	epoch   uint64 // purge epoch before the job began
	inSync  bool   // this node had seen all invalidations when the job began
	noEpoch bool   // the epoch is unknown, so results are not cached
}

// run reads the purge epoch and starts the loads.
func (j *job) run(ctx context.Context, nodes []string, keys []any) {
	scopes := make([]string, len(keys))
	for i, key := range keys {
		scopes[i] = keyScope(key)
	}
	_, err := j.purges.View(ctx, j.space)
	j.inSync = err == nil
	if j.inSync {
		j.epoch, err = j.purges.Current(ctx, j.space)
	}
	j.noEpoch = err != nil
	if j.noEpoch { // peers' entries may already be invalid
		j.dispatch(ctx, nil, keys)
		return
	}
	j.mu.Lock()
	for i, key := range keys {
		load := j.own[key]
		load.epoch, load.scopes = j.epoch, []string{"", scopes[i]}
		if j.opts.Tags != nil {
			load.scopes = append(load.scopes, errorScope) // the tags are not known yet, as for an error
		}
	}
	j.mu.Unlock()
	j.dispatch(ctx, nodes, keys)
}

// owner returns the node that loads the value for a key.
func (c *core) owner(nodes []string, key any) string {
	switch len(nodes) {
	case 0:
		return c.hub.self
	case 1:
		return nodes[0]
	}
	packed, err := marshalValue(key)
	if err != nil {
		return c.hub.self
	}
	arrives, err := unmarshalAs(c.keyType, packed, unmarshalValue)
	if err != nil || arrives != key { // e.g. a time with a monotonic clock
		return c.hub.self
	}
	return cluster.Owner(nodes, c.space+string(packed))
}

// dispatch sends each key to its owner. If an owner fails, its keys go to their next owners.
func (j *job) dispatch(ctx context.Context, nodes []string, keys []any) {
	byOwner := map[string][]any{}
	for _, key := range keys {
		if j.own[key].finished() {
			j.finish(key, nil)
		} else {
			node := j.owner(nodes, key)
			byOwner[node] = append(byOwner[node], key)
		}
	}
	local := byOwner[j.hub.self]
	delete(byOwner, j.hub.self)
	for node, keys := range byOwner {
		for batch := range slices.Chunk(keys, maxBatch) {
			go j.loadRemote(ctx, nodes, node, batch)
		}
	}
	j.loadLocal(ctx, local)
}

// loadRemote gets values from their owner. So that a slow key does not hold up the others, the owner replies with what
// it has after a wait, which doubles with each request for the rest.
func (j *job) loadRemote(ctx context.Context, nodes []string, owner string, keys []any) {
	again := j.again
	for wait := firstWait; len(keys) > 0; wait = min(2*wait, j.opts.LoadTimeout) {
		req := j.request(keys...)
		req.Refresh, req.Again = j.refresh, again
		req.Depth = uint8(j.depth)
		if len(keys) > 1 {
			req.Wait = wait
		}
		missing, pending, err := j.fetch(ctx, owner, req, keys)
		if err != nil {
			j.dispatch(ctx, slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return n == owner }), keys)
			return
		}
		if len(missing) > 0 {
			go j.loadLocal(ctx, missing)
		}
		keys = pending
		again = false
	}
}

// withTimeout returns a context that ends after the timeout with the given cause, or when the hub closes.
func (j *job) withTimeout(ctx context.Context, timeout time.Duration, cause error) (context.Context, func()) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, cause)
	stop := context.AfterFunc(j.hub.life, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// whileWanted returns a context that also ends when the flights of all keys have finished. ctx must end eventually.
func (j *job) whileWanted(ctx context.Context, keys []any) context.Context {
	wanted, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for _, key := range keys {
			if j.own[key].Wait(wanted) != nil {
				return
			}
		}
	}()
	return wanted
}

// finish ends the job's work on key. Unless the flight has finished already, it caches the result and wakes the
// readers.
func (j *job) finish(key any, result *entry) {
	load := j.own[key]
	j.mu.Lock()
	defer j.mu.Unlock()
	j.flights[key] = slices.DeleteFunc(j.flights[key], func(f *flight) bool { return f == load })
	if len(j.flights[key]) == 0 {
		delete(j.flights, key)
	}
	if load.finished() {
		return
	}
	result.serial = load.serial
	if !result.failed() {
		j.overtake(key, result)
	} else if j.inSync { // serve the old value instead, unless this node may have missed its invalidation
		result = cmp.Or(j.fallback(key), result)
	}
	j.keep(key, result)
	load.finish(result)
}
