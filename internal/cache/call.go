package cache

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"go.uber.org/zap"

	"klatch/internal/sys/clock"
)

const (
	// maxLoadTimeout limits Options.LoadTimeout.
	maxLoadTimeout = 24 * time.Hour
	// maxAbandoned limits the calls that have outlived LoadTimeout and no longer count toward MaxLoads. Each holds two
	// goroutines.
	maxAbandoned = 1024
)

var (
	errTimeout = fmt.Errorf("cache load exceeded LoadTimeout: %w", context.DeadlineExceeded)
	errNoSlot  = fmt.Errorf("MaxLoads other loads are running: %w", errTimeout)
	errPanic   = errors.New("cache callback panicked")
	errGoexit  = errors.New("cache callback called runtime.Goexit")
)

// loadLocal starts the calls for keys as slots become free.
func (j *job[K, V]) loadLocal(ctx context.Context, keys []K) {
	if len(keys) == 0 {
		return
	}
	queued, cancel := j.withTimeout(ctx, j.opts.LoadTimeout, errNoSlot)
	defer cancel()
	queued = j.whileWanted(queued, keys)
	size := 1
	if j.opts.LoadMany != nil {
		size = maxBatch
	}
	for batch := range slices.Chunk(keys, size) {
		select {
		case j.slots <- struct{}{}:
			go j.call(ctx, batch)
		case <-queued.Done():
			j.conclude(batch, j.failures(batch, time.Now(), context.Cause(queued)))
		}
	}
}

// call loads keys and finishes their flights within LoadTimeout. It takes over a slot, and holds it until the load
// function returns or is abandoned.
func (j *job[K, V]) call(ctx context.Context, keys []K) {
	var running <-chan error
	if keys = j.claim(keys); len(keys) > 0 {
		var results []*entry[V]
		results, running = j.supervise(ctx, keys)
		j.conclude(keys, results)
	}
	if running != nil {
		select {
		case <-running:
		case j.abandoned <- struct{}{}:
			defer func() { <-running; <-j.abandoned }()
		}
	}
	<-j.slots
}

// claim returns the keys whose flights still need a result, and marks them as calling.
func (j *job[K, V]) claim(keys []K) (wanted []K) {
	for _, key := range keys {
		load := j.own[key]
		j.mu.Lock()
		load.calling = true
		j.mu.Unlock()
		if load.finished() {
			j.finish(key, nil)
		} else {
			wanted = append(wanted, key)
		}
	}
	return wanted
}

// supervise calls the load function, and returns an entry for each key. If the function outlives LoadTimeout, running
// receives a value when it returns.
func (j *job[K, V]) supervise(ctx context.Context, keys []K) (_ []*entry[V], running <-chan error) {
	ctx, span := j.startSpan(ctx, "load cache entries")
	defer span.End()
	ctx, cancel := j.withTimeout(ctx, j.opts.LoadTimeout, errTimeout)
	defer cancel()
	began := time.Now()
	defer func() { j.stats.loadTimes.Observe(time.Since(began)) }()
	j.stats.loads.Add(1)

	var results []*entry[V]
	var err error
	running = isolate(func() (err error) {
		results, err = j.query(j.whileWanted(ctx, keys), keys, began)
		return err
	})
	select {
	case err = <-running:
		if running = nil; err == nil {
			return results, nil
		}
		if deadline, _ := ctx.Deadline(); !time.Now().Before(deadline) {
			err = errTimeout // drivers report the end of a context in their own words
		}
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if !errors.Is(err, ErrNotFound) {
		span.Fail(err)
	}
	return j.failures(keys, began, err), running
}

// query runs the application's code for keys.
func (j *job[K, V]) query(ctx context.Context, keys []K, began time.Time) (results []*entry[V], err error) {
	values := map[K]V{}
	if len(keys) == 1 {
		values[keys[0]], err = j.load(ctx, keys[0])
	} else {
		values, err = j.opts.LoadMany(ctx, slices.Clone(keys))
	}
	if err != nil {
		return nil, err
	}
	refreshAt := refreshPoint()
	for _, key := range keys {
		e, found := &entry[V]{result: result[V]{epoch: j.epoch, asOf: clock.At(began)}}, false
		if e.value, found = values[key]; !found {
			e.err = ErrNotFound
		}
		j.complete(key, e, refreshAt)
		results = append(results, e)
	}
	return results, nil
}

// failures returns an entry with err for each key.
func (j *job[K, V]) failures(keys []K, began time.Time, err error) (results []*entry[V]) {
	for _, key := range keys {
		e := &entry[V]{result: result[V]{epoch: j.epoch, asOf: clock.At(began), err: err}}
		j.complete(key, e, 0)
		results = append(results, e)
	}
	return results
}

// conclude finishes the flights of one call and reports its failures. It ignores the failures of canceled work.
func (j *job[K, V]) conclude(keys []K, results []*entry[V]) {
	var failed []int
	for i, e := range results {
		if j.noEpoch {
			e.expires = 0
		} else if e.err != nil && e.ttl > 0 { // measure ErrorTTL from now; a timeout may have outlasted it
			e.ttl += min(e.age(), maxLoadTimeout)
			e.refresh, e.expires = e.ttl, e.ttl
		}
		if e.failed() && !j.own[keys[i]].finished() && j.hub.life.Err() == nil {
			failed = append(failed, i)
		}
	}
	if len(failed) > 0 {
		j.stats.loadErrors.Add(uint64(len(failed)))
		j.log("load", results[failed[0]].err, zap.Int("keys", len(failed)))
	}
	for i, key := range keys {
		j.finish(key, results[i])
	}
	if j.opts.OnError == nil {
		return
	}
	for _, i := range failed { // after finish, so that OnError may use the cache
		if err := <-isolate(func() error { j.opts.OnError(keys[i], results[i].err); return nil }); err != nil {
			j.log("OnError", err)
		}
	}
}

// log logs the failure of a callback. The hub limits the rate of each message, so a panic has its own. Keys are not
// logged, because they may be secrets.
func (c *Cache[K, V]) log(callback string, err error, fields ...zap.Field) {
	if fields = append(fields, zap.Error(err)); errors.Is(err, errPanic) {
		c.hub.logger.Error(fmt.Sprintf("cache %s: %s panicked", c.name, callback), fields...)
	} else {
		c.hub.logger.Warn(fmt.Sprintf("cache %s: %s failed", c.name, callback), fields...)
	}
}

// guard converts a panic in application code into an error. The call runs on behalf of many readers, so no single one
// could recover it.
func guard(call func() error) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("%w: %v\n%s", errPanic, reason, debug.Stack())
		}
	}()
	return call()
}

// isolate is like guard, but runs call in a new goroutine, and so also survives runtime.Goexit.
func isolate(call func() error) <-chan error {
	done := make(chan error, 1)
	go func() {
		err := errGoexit
		defer func() { done <- err }()
		err = guard(call)
	}()
	return done
}
