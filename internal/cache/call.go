package cache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/internal/sessionhttp"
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
func (j *job) loadLocal(ctx context.Context, keys []any) {
	if len(keys) == 0 {
		return
	}
	j.mu.Lock()
	for _, key := range keys {
		j.own[key].remote = false
	}
	j.mu.Unlock()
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
		case j.slots[j.depth] <- struct{}{}:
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
func (j *job) call(ctx context.Context, keys []any, succeeded func()) {
	held := j.slots[j.depth]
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
		<-held
		held = j.abandoned
		err = <-running
	}
	if crashed(err) {
		j.report("load", slices.Repeat([]error{err}, len(keys)))
	}
}

// claim returns the keys whose flights still need a result, and marks them as calling.
func (j *job) claim(keys []any) (wanted []any) {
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
func (j *job) supervise(ctx context.Context, keys []any) (_ []*entry, running <-chan error) {
	ctx, span := j.startSpan(ctx, "load cache entries")
	defer span.End()
	ctx, cancel := j.withTimeout(ctx, j.opts.LoadTimeout, errTimeout)
	defer cancel()
	began := time.Now()
	defer func() { j.stats.loadTimes.Observe(time.Since(began)) }()
	j.stats.loads.Add(1)

	var results []*entry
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
func (j *job) query(ctx context.Context, keys []any, began time.Time) (results []*entry, err error) {
	ctx = sessionhttp.WithoutTenant(ctx) // the readers of all tenants get the result
	ctx = context.WithValue(ctx, depthKey{}, j.depth+1)
	values := map[any]any{}
	if len(keys) == 1 {
		values[keys[0]], err = j.load(ctx, keys[0])
	} else {
		values, err = j.opts.LoadMany(ctx, keys)
	}
	if err != nil {
		return nil, err
	}
	refreshAt := refreshPoint()
	for _, key := range keys {
		value, found := values[key]
		r := result{epoch: j.epoch, asOf: clock.At(began)}
		if !found {
			r.err = ErrNotFound
		}
		results = append(results, j.complete(key, value, r, refreshAt))
	}
	return results, nil
}

// failures returns an entry with err for each key.
func (j *job) failures(keys []any, began time.Time, err error) (results []*entry) {
	for _, key := range keys {
		r := result{epoch: j.epoch, asOf: clock.At(began), err: err}
		results = append(results, j.complete(key, nil, r, 0))
	}
	return results
}

// conclude finishes the flights of one call and reports its failures. Of canceled work, it reports only crashes.
func (j *job) conclude(keys []any, results []*entry) {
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
