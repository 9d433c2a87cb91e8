package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/cluster"
	"klatch/internal/cache/purge"
)

// job loads a set of values, locally or from peers.
type job[K comparable, V any] struct {
	*Cache[K, V]
	flights map[K]*flight[V]
	epoch   uint64 // purge epoch before the job began
	inSync  bool   // this node had seen all invalidations when the job began
	noEpoch bool   // the epoch is unknown, so results are not cached
	maxAge  time.Duration
}

// dispatch sends each key to its owner. If an owner fails, its keys go to their next owners.
func (j *job[K, V]) dispatch(ctx context.Context, nodes []string, keys []K) {
	byOwner := map[string][]K{}
	for _, key := range keys {
		node := j.owner(nodes, key)
		byOwner[node] = append(byOwner[node], key)
	}
	var working sync.WaitGroup
	for node, keys := range byOwner {
		working.Go(func() {
			if node == j.hub.self {
				j.loadLocal(ctx, keys)
			} else if missing, err := j.loadRemote(ctx, node, keys); err == nil {
				j.loadLocal(ctx, missing)
			} else {
				others := slices.DeleteFunc(slices.Clone(nodes), func(other string) bool { return other == node })
				j.dispatch(ctx, others, keys)
			}
		})
	}
	working.Wait()
}

// loadRemote gets values from a peer. It returns the keys that this node must load itself, because the peer could not
// load them or they were invalidated meanwhile.
func (j *job[K, V]) loadRemote(ctx context.Context, node string, keys []K) (missing []K, err error) {
	req := loadRequest{Name: j.name, Format: j.format, MaxAge: j.maxAge}
	for _, key := range keys {
		packed, _ := marshalValue(key) // already validated by owner
		req.Keys = append(req.Keys, packed)
	}
	sent := time.Now()
	reply, err := cluster.Call(ctx, j.hub.peers, node, loadMethod, req)
	if err != nil {
		return nil, err
	}
	measured := sent.Add(min(reply.Took, time.Since(sent))) // the peer measured the ages no earlier than this
	for i, key := range keys {
		if i >= len(reply.Values) || !j.take(key, reply.Values[i], measured) {
			missing = append(missing, key)
		}
	}
	return missing, nil
}

// take finishes a load with the value from a peer, and reports whether the value was usable.
func (j *job[K, V]) take(key K, remote peerValue, measured time.Time) bool {
	found := &entry[V]{epoch: min(j.epoch, remote.Epoch), asOf: measured.Add(-remote.Age)}
	switch remote.Kind {
	case kindAbsent:
		found.err = ErrNotFound
	case kindPresent:
		if err := guard(func() error { return j.opts.Unmarshal(remote.Data, &found.value) }); err != nil {
			return false
		}
	default:
		return false
	}
	j.complete(key, found)
	if !j.alive(found) || found.err == nil && remote.Age >= found.expires {
		return false
	}
	j.finish(key, found)
	return true
}

// loadLocal calls the application's load functions.
func (j *job[K, V]) loadLocal(ctx context.Context, keys []K) {
	if len(keys) > 1 && j.opts.LoadMany != nil {
		j.loadMany(ctx, keys)
		return
	}
	var loading errgroup.Group
	loading.SetLimit(parallelLoads)
	for _, key := range keys {
		loading.Go(func() error {
			found := j.started()
			found.err = guard(func() (err error) {
				found.value, err = j.load(ctx, key)
				return err
			})
			j.loaded(key, found)
			return nil
		})
	}
	_ = loading.Wait() // errors are recorded per entry
}

func (j *job[K, V]) loadMany(ctx context.Context, keys []K) {
	var values map[K]V
	began := j.started()
	err := guard(func() (err error) {
		values, err = j.opts.LoadMany(ctx, slices.Clone(keys))
		return err
	})
	for _, key := range keys {
		found, ok := *began, false
		if found.value, ok = values[key]; !ok {
			found.err = ErrNotFound
		}
		if err != nil {
			found.err = err
		}
		j.loaded(key, &found)
	}
}

// started returns an entry for a load that begins now.
func (j *job[K, V]) started() *entry[V] { return &entry[V]{epoch: j.epoch, asOf: time.Now()} }

// loaded finishes a load with the application's result.
func (j *job[K, V]) loaded(key K, found *entry[V]) {
	if j.complete(key, found); j.noEpoch {
		found.expires = 0
	} else if found.err != nil && found.expires > 0 { // measure ErrorTTL from now; a timeout may have outlasted it
		found.expires += min(time.Since(found.asOf), maxLoadTime)
		found.refresh = found.expires
	}
	j.finish(key, found)
}

// complete fills in the entry's scopes, size and lifetimes.
func (j *job[K, V]) complete(key K, found *entry[V]) {
	found.scopes, found.checked = []string{"", keyScope(key)}, new(atomic.Pointer[purge.View])
	if found.err == nil && j.opts.Tags != nil {
		found.err = guard(func() error {
			for _, tag := range j.opts.Tags(key, found.value) {
				found.scopes = append(found.scopes, scope('t', []byte(tag)))
			}
			return nil
		})
	}
	if found.err != nil {
		found.scopes = append(found.scopes, errorScope)
		// Older purge generations are not retained.
		found.expires = min(j.opts.ErrorTTL, purge.DefaultLifetime-maxLoadTime)
		found.refresh = found.expires
		return
	}
	found.size = sizeOf(found.value)
	found.expires = j.lifetime()
	found.refresh = found.expires - found.expires/5
}

// finish caches the result of a load and wakes its waiters.
func (j *job[K, V]) finish(key K, result *entry[V]) {
	c, load := j.Cache, j.flights[key]
	c.mu.Lock()
	defer c.mu.Unlock()
	old, _ := c.values.GetIfPresent(key)
	overtaken := old != nil && old.asOf.After(result.asOf)
	// Serve the old value in place of an error, unless this node may have missed its invalidation.
	if result.err != nil && !errors.Is(result.err, ErrNotFound) && j.inSync {
		result = cmp.Or(c.extend(old), result)
	}
	switch {
	case overtaken: // keep the result of the later load
	case result.expires == 0:
		c.values.Invalidate(key)
	default:
		c.values.Set(key, result)
	}
	c.loads.Remove(key, load)
	load.result = result
	load.Finish(nil) // a load error is part of the result
}

// guard converts a panic in application code into an error. The call runs on behalf of many readers, so no single one
// could recover it.
func guard(call func() error) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("cache callback panicked: %v\n%s", reason, debug.Stack())
		}
	}()
	return call()
}
