package klatch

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

	"klatch/internal/cache/purge"
	"klatch/internal/inquire"
	"klatch/internal/sys/clock"
)

const (
	// maxCacheLoad limits the time of one load, with all attempts.
	maxCacheLoad = time.Minute
	// outagePause is how long the cache uses an old value before it tries again to load a new one.
	outagePause = time.Second
	// slowLoad is how long a load may take before readers get the old value, as in an outage.
	slowLoad = 3 * time.Second
	// parallelLoads is how many values GetMany loads at once, if there is no CacheOptions.LoadMany.
	parallelLoads = 16
)

// cacheLoad is the load of one value. Several readers may wait for it.
type cacheLoad[V any] struct {
	began  time.Time
	node   string // whose turn it is
	done   chan struct{}
	result *cached[V] // set before done is closed
}

// cacheWant says which loads are good enough for a reader.
type cacheWant struct {
	since  time.Time     // the load began after this time
	maxAge time.Duration // the value is younger; zero: its age does not matter
	here   bool          // this node must load the value itself: if two nodes asked each other, both would wait for ever
}

// await loads values and returns them in the order of their keys. arrived is when the caller called the cache: a value that was loaded
// earlier must not have been forgotten meanwhile.
func (c *Cache[K, V]) await(ctx context.Context, keys []K, want cacheWant, arrived time.Time) ([]*cached[V], error) {
	if slices.ContainsFunc(keys, isNaN) {
		return nil, errors.New("a key of a cache must not contain NaN")
	}
	results := make([]*cached[V], len(keys))
	var outdated []K
	var places []int
	for i, load := range c.begin(ctx, keys, want) {
		if results[i] = c.wait(ctx, keys[i], load, want); results[i] == nil {
			return nil, context.Cause(ctx)
		}
		if load.began.Before(arrived) && !c.valid(ctx, results[i]) {
			outdated, places = append(outdated, keys[i]), append(places, i)
		}
	}
	if len(outdated) == 0 {
		return results, nil
	}
	want.since = arrived
	again, err := c.await(ctx, outdated, want, arrived)
	for i, result := range again {
		results[places[i]] = result
	}
	return results, err
}

// wait returns the result of a load, or the old value if the load is slow. It returns nil if ctx ends first.
func (c *Cache[K, V]) wait(ctx context.Context, key K, load *cacheLoad[V], want cacheWant) *cached[V] {
	var slow <-chan time.Time
	if !want.here { // another node has no use for an old value
		slow = time.After(time.Until(load.began.Add(slowLoad)))
	}
	for {
		select {
		case <-load.done:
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
func (c *Cache[K, V]) begin(ctx context.Context, keys []K, want cacheWant) []*cacheLoad[V] {
	self := c.hub.self()
	nodes := []string{self}
	if c.shares && !want.here {
		nodes = c.hub.nodes()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	loads, started := make([]*cacheLoad[V], len(keys)), map[K]*cacheLoad[V]{}
	for i, key := range keys {
		if loads[i] = c.justLoaded(key, want); loads[i] != nil {
			continue
		}
		running := c.loads[key]
		hangs := running != nil && time.Since(running.began) > maxCacheLoad // the program ignores the context
		if running == nil || hangs || running.began.Before(want.since) || want.here && running.node != self {
			running = &cacheLoad[V]{began: time.Now(), node: c.turn(nodes, key), done: make(chan struct{})}
			c.loads[key], started[key] = running, running
		}
		loads[i] = running
	}
	if len(started) > 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxCacheLoad) // others may wait when this reader has left
		stop := context.AfterFunc(c.hub.life, cancel)
		go func() {
			defer cancel()
			defer stop()
			c.run(ctx, nodes, started, want.maxAge)
		}()
	}
	return loads
}

// justLoaded returns a load that has ended since the reader looked into the memory. It returns nil if there is none.
func (c *Cache[K, V]) justLoaded(key K, want cacheWant) *cacheLoad[V] {
	found, ok := c.values.GetIfPresent(key)
	if !ok || found.asOf.Before(want.since) || !c.purges.Alive(c.space, found.epoch, found.scopes...) {
		return nil
	}
	if age := clock.Elapsed(found.asOf, time.Now()); age >= found.expires || want.maxAge > 0 && age >= want.maxAge {
		return nil
	}
	load := &cacheLoad[V]{began: found.asOf, done: make(chan struct{}), result: found}
	close(load.done)
	return load
}

// turn returns the node that loads the value for a key.
func (c *Cache[K, V]) turn(nodes []string, key K) string {
	if len(nodes) == 1 {
		return nodes[0]
	}
	var arrives K
	packed, err := marshalValue(key)
	if err != nil || unmarshalValue(packed, &arrives) != nil || arrives != key { // for example, the key has a pointer
		return c.hub.self()
	}
	return inquire.Turn(nodes, c.space+string(packed))
}

// run loads values and finishes their loads.
func (c *Cache[K, V]) run(ctx context.Context, nodes []string, loads map[K]*cacheLoad[V], maxAge time.Duration) {
	job := cacheJob[K, V]{cache: c, loads: loads, maxAge: maxAge}
	_, err := c.purges.View(ctx, c.space)
	if job.informed = err == nil; job.informed {
		job.epoch, err = c.purges.Current(ctx, c.space)
	}
	if job.unsure = err != nil; job.unsure { // what other nodes have in memory may be forgotten already
		nodes = []string{c.hub.self()}
	}
	keys := make([]K, 0, len(loads))
	for key := range loads {
		keys = append(keys, key)
	}
	job.divide(ctx, nodes, keys)
}

// finish keeps the result of a load and gives it to those who wait.
func (j *cacheJob[K, V]) finish(key K, result *cached[V]) {
	c, load := j.cache, j.loads[key]
	c.mu.Lock()
	defer c.mu.Unlock()
	old, _ := c.values.GetIfPresent(key)
	overtaken := old != nil && old.asOf.After(result.asOf)
	if result.err != nil && !errors.Is(result.err, ErrNotFound) && j.informed { // else old may be forgotten
		result = cmp.Or(c.extend(old), result)
	}
	switch {
	case overtaken: // the result of a later load stays
	case result.expires == 0:
		c.values.Invalidate(key)
	default:
		c.values.Set(key, result)
	}
	if c.loads[key] == load {
		delete(c.loads, key)
	}
	load.result = result
	close(load.done)
}

// extend returns the old value for further use, because no new one can be loaded. If the old one may not be used, it returns nil.
func (c *Cache[K, V]) extend(old *cached[V]) *cached[V] {
	if old == nil || old.err != nil {
		return nil
	}
	age, end := clock.Elapsed(old.asOf, time.Now()), c.lifetime()+c.opts.StaleIfError
	if age >= end || !c.purges.Alive(c.space, old.epoch, old.scopes...) {
		return nil
	}
	extended := *old
	extended.refresh, extended.expires = age+outagePause, end
	return &extended
}

// lifetime returns how long the cache uses a value.
func (c *Cache[K, V]) lifetime() time.Duration {
	longest := purge.DefaultLifetime - c.opts.StaleIfError // there are no older purge stamps
	if c.opts.TTL <= 0 {
		return longest
	}
	return min(c.opts.TTL, longest)
}

// renew gives all valid values a new epoch, because purge stamps up to this epoch will be removed.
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

// answer returns values for another node, in the order of the keys. If load is false and a value is not in memory, it returns nil.
func (c *Cache[K, V]) answer(ctx context.Context, question cacheQuestion, load bool) []cacheAnswer {
	if question.Format != c.format {
		return []cacheAnswer{} // the other node runs another release of the program
	}
	now := time.Now()
	found, keys := make([]*cached[V], len(question.Keys)), make([]K, len(question.Keys))
	var missing []K
	for i, packed := range question.Keys {
		if err := unmarshalValue(packed, &keys[i]); err != nil {
			return []cacheAnswer{}
		}
		if found[i] = c.inMemory(ctx, keys[i], now); found[i] == nil || question.MaxAge > 0 && clock.Elapsed(found[i].asOf, now) >= question.MaxAge {
			found[i], missing = nil, append(missing, keys[i])
		}
	}
	if len(missing) > 0 {
		if !load {
			return nil
		}
		loaded, err := c.await(ctx, missing, cacheWant{maxAge: question.MaxAge, here: true}, now)
		if err != nil {
			return []cacheAnswer{}
		}
		for i := range found {
			if found[i] == nil {
				found[i], loaded = loaded[0], loaded[1:]
			}
		}
	}
	answers, size := make([]cacheAnswer, len(found)), 0
	for i, f := range found {
		answers[i] = cacheAnswer{Epoch: f.epoch, Age: clock.Elapsed(f.asOf, time.Now())}
		if errors.Is(f.err, ErrNotFound) {
			answers[i].Kind = cacheAbsent
		} else if f.err == nil && c.shares && size <= maxCacheAnswer {
			var packed []byte
			err := guard(func() (err error) {
				packed, err = c.opts.Marshal(f.value)
				return err
			})
			if size += len(packed); err == nil && size <= maxCacheAnswer {
				answers[i].Kind, answers[i].Value = cacheValue, packed
			}
		}
	}
	return answers
}

// cacheJob loads some values, here or on other nodes.
type cacheJob[K comparable, V any] struct {
	cache    *Cache[K, V]
	loads    map[K]*cacheLoad[V]
	epoch    uint64 // the purge epoch before the job began
	informed bool   // this node knew of all calls of Forget when the job began
	unsure   bool   // the epoch is not known, so nothing can be kept
	maxAge   time.Duration
}

// divide lets each value be loaded on the node whose turn it is. If this node does not answer, it is the turn of the next one.
func (j *cacheJob[K, V]) divide(ctx context.Context, nodes []string, keys []K) {
	turns := map[string][]K{}
	for _, key := range keys {
		node := j.cache.turn(nodes, key)
		turns[node] = append(turns[node], key)
	}
	var working sync.WaitGroup
	for node, keys := range turns {
		working.Go(func() {
			if node == j.cache.hub.self() {
				j.here(ctx, keys)
			} else if missing, err := j.there(ctx, node, keys); err == nil {
				j.here(ctx, missing)
			} else {
				others := slices.DeleteFunc(slices.Clone(nodes), func(other string) bool { return other == node })
				j.divide(ctx, others, keys)
			}
		})
	}
	working.Wait()
}

// there asks another node for values. It returns the keys that this node has to load itself: the other one could not load them, or
// they were forgotten meanwhile.
func (j *cacheJob[K, V]) there(ctx context.Context, node string, keys []K) (missing []K, err error) {
	question := cacheQuestion{Name: j.cache.name, Format: j.cache.format, MaxAge: j.maxAge}
	for _, key := range keys {
		packed, _ := marshalValue(key) // turn has checked it
		question.Keys = append(question.Keys, packed)
	}
	answers, asOf, err := j.cache.hub.ask(ctx, node, question)
	if err != nil {
		return nil, err
	}
	for i, key := range keys {
		if i >= len(answers) || !j.take(key, answers[i], asOf) {
			missing = append(missing, key)
		}
	}
	return missing, nil
}

// take finishes a load with the answer of another node, and reports whether this was possible.
func (j *cacheJob[K, V]) take(key K, answer cacheAnswer, asOf time.Time) bool {
	found := &cached[V]{epoch: min(j.epoch, answer.Epoch), asOf: asOf.Add(-answer.Age)}
	switch answer.Kind {
	case cacheAbsent:
		found.err = ErrNotFound
	case cacheValue:
		if err := guard(func() error { return j.cache.opts.Unmarshal(answer.Value, &found.value) }); err != nil {
			return false
		}
	default:
		return false
	}
	j.complete(key, found)
	if !j.cache.purges.Alive(j.cache.space, found.epoch, found.scopes...) || found.err == nil && answer.Age >= found.expires {
		return false
	}
	j.finish(key, found)
	return true
}

// here calls the functions of the program.
func (j *cacheJob[K, V]) here(ctx context.Context, keys []K) {
	if len(keys) > 1 && j.cache.opts.LoadMany != nil {
		j.hereAtOnce(ctx, keys)
		return
	}
	var loading errgroup.Group
	loading.SetLimit(parallelLoads)
	for _, key := range keys {
		loading.Go(func() error {
			found := j.started()
			found.err = guard(func() (err error) {
				found.value, err = j.cache.load(ctx, key)
				return err
			})
			j.loaded(key, found)
			return nil
		})
	}
	_ = loading.Wait() // each value has its own error
}

func (j *cacheJob[K, V]) hereAtOnce(ctx context.Context, keys []K) {
	var values map[K]V
	began := j.started()
	err := guard(func() (err error) {
		values, err = j.cache.opts.LoadMany(ctx, slices.Clone(keys))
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

// started returns a value whose load begins now.
func (j *cacheJob[K, V]) started() *cached[V] { return &cached[V]{epoch: j.epoch, asOf: time.Now()} }

// loaded finishes a load with what the program has returned.
func (j *cacheJob[K, V]) loaded(key K, found *cached[V]) {
	if j.complete(key, found); j.unsure {
		found.expires = 0
	} else if found.err != nil && found.expires > 0 { // ErrorTTL counts from now, because a timeout can take longer
		found.expires += min(time.Since(found.asOf), maxCacheLoad)
		found.refresh = found.expires
	}
	j.finish(key, found)
}

// complete sets what follows from the options of the cache.
func (j *cacheJob[K, V]) complete(key K, found *cached[V]) {
	found.scopes, found.checked = []string{"", keyScope(key)}, new(atomic.Pointer[purge.View])
	if found.err == nil && j.cache.opts.Tags != nil {
		found.err = guard(func() error {
			for _, tag := range j.cache.opts.Tags(key, found.value) {
				found.scopes = append(found.scopes, scope('t', []byte(tag)))
			}
			return nil
		})
	}
	if found.err != nil {
		found.scopes = append(found.scopes, errorScope)
		found.expires = min(j.cache.opts.ErrorTTL, purge.DefaultLifetime-maxCacheLoad) // there are no older purge stamps
		found.refresh = found.expires
		return
	}
	found.size = sizeOf(found.value)
	found.expires = j.cache.lifetime()
	found.refresh = found.expires - found.expires/5
}

// guard turns a panic of the program into an error. The function runs for many readers, so no single one can handle the panic.
func guard(call func() error) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("a function of the cache has panicked: %v\n%s", reason, debug.Stack())
		}
	}()
	return call()
}
