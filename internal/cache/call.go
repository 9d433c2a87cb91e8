package cache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/internal/http/sessionhttp"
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
)

// loadLocal starts the calls for keys as slots become free. It gives up on the remaining keys when none of its calls
// has succeeded for LoadTimeout.
func (j *job[K, V]) loadLocal(ctx context.Context, keys []K) {
	if len(keys) == 0 {
		return
	}
	queued, cancel := context.WithCancelCause(j.hub.life)
	defer cancel(nil)
	timeout := time.AfterFunc(j.opts.LoadTimeout, func() { cancel(errNoSlot) })
	defer timeout.Stop()
	wanted := j.whileWanted(queued, keys)
	succeeded := func() {
		if queued.Err() == nil {
			timeout.Reset(j.opts.LoadTimeout)
		}
	}
	for len(keys) > 0 {
		size := 1
		if j.opts.LoadMany != nil {
			size = min(len(keys), maxBatch)
		}
		select {
		case j.slots <- struct{}{}:
			go j.call(ctx, keys[:size], succeeded)
			keys = keys[size:]
		case <-wanted.Done():
			j.conclude(keys, j.failures(keys, time.Now(), context.Cause(wanted)))
			return
		}
	}
}

// call loads keys and finishes their flights within LoadTimeout. It takes over a slot, and holds it until the load
// function returns or is abandoned.
func (j *job[K, V]) call(ctx context.Context, keys []K, succeeded func()) {
	held := j.slots
	defer func() { <-held }()
	keys = j.claim(keys)
	if len(keys) == 0 {
		return
	}
	results, running := j.supervise(ctx, keys)
	if !results[0].failed() {
		succeeded()
	}
	j.conclude(keys, results)
	if running == nil {
		return
	}
	var err error
	select {
	case err = <-running:
	case j.abandoned <- struct{}{}:
		<-j.slots
		held = j.abandoned
		err = <-running
	}
	if crashed(err) {
		j.report("load", slices.Repeat([]error{err}, len(keys)))
	}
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
		running = nil
		if err == nil {
			return results, nil
		}
		if deadline, _ := ctx.Deadline(); !time.Now().Before(deadline) && !crashed(err) {
			err = errTimeout // drivers have their own errors for an expired context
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
	ctx = sessionhttp.WithoutTenant(ctx) // the readers of all tenants get the result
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
		value, found := values[key]
		e := &entry[V]{result: result[V]{value: value, epoch: j.epoch, asOf: clock.At(began)}}
		if !found {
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

// conclude finishes the flights of one call and reports its failures. Of canceled work, it reports only crashes.
func (j *job[K, V]) conclude(keys []K, results []*entry[V]) {
	var errs []error
	for i, e := range results {
		if j.noEpoch || errors.Is(e.err, errNoSlot) { // the latter says nothing about the key
			e.expires = 0
		} else if e.err != nil && e.ttl > 0 { // measure ErrorTTL from now; a timeout may have outlasted it
			e.ttl += min(e.age(), maxLoadTimeout)
			e.refresh, e.expires = e.ttl, e.ttl
		}
		wanted := !j.own[keys[i]].finished() && j.hub.life.Err() == nil
		if wanted {
			j.stalled.Store(errors.Is(e.err, context.DeadlineExceeded))
		}
		if wanted && e.failed() || crashed(e.err) {
			errs = append(errs, e.err)
		}
	}
	j.report("load", errs) // before the readers wake up
	for i, key := range keys {
		j.finish(key, results[i])
	}
}
