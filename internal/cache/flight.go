package cache

import (
	"context"
	"errors"
	"slices"
	"time"

	"klatch/internal/concurrency/singleflight"
)

// maxFlights is the number of flights of one key at which readers stop starting new ones. It keeps a key whose loads
// hang from occupying all of MaxLoads.
const maxFlights = 4

// flight is an in-progress load of one value, shared by its readers.
//
// A new reader does not join a flight that has been invalidated, or whose readers have all left, since it may hang. A
// key can therefore have several flights. The result of one can finish the others, which cancels their work.
type flight struct {
	singleflight.Call
	serial uint64
	depth  int // see depth.go

	// core.mu guards these fields.
	remote  bool   // the flight may wait for a peer
	result  *entry // set before Finish; nil if the flight was dropped for lack of readers
	readers int
	calling bool     // the load function has been called
	epoch   uint64   // purge epoch before the load began
	scopes  []string // those whose purge may invalidate the result; nil while the epoch is unknown
}

func (f *flight) finished() bool {
	select {
	case <-f.Done():
		return true
	default:
		return false
	}
}

// finish wakes the readers, unless the flight has finished already. The caller holds core.mu.
func (f *flight) finish(result *entry) {
	if !f.finished() {
		f.result = result
		f.Finish(nil) // a load error is part of the result
	}
}

// want specifies which loads a reader accepts.
type want struct {
	after   uint64 // the serial number must be higher
	depth   int    // the flight must be at least this deep
	refresh bool   // an entry that is due for a refresh counts as missing
	again   bool   // the reader has given up on a flight that may still count it
	forPeer bool   // the reader is a peer, so this node must load the value itself
}

var errNaN = errors.New("a key of a cache must not contain NaN")

// isNaN reports whether key is not equal to itself, which makes it unusable as a map key.
func isNaN(key any) bool { return !slices.Contains([]any{key}, key) }

// await loads values and returns them in key order. The result of a load that began before the call is used only if it
// has not been invalidated since. If ctx ends first, await returns its error, and nil for the unfinished loads.
func (c *core) await(ctx context.Context, keys []any, need want) (results []*entry, err error) {
	if slices.ContainsFunc(keys, isNaN) {
		return nil, errNaN
	}
	if need.depth >= maxDepth {
		return nil, errTooDeep
	}
	arrived := c.serial.Load()
	if c.inFlight(keys) {
		_, _ = c.purges.View(ctx, c.space) // learn whether those flights are invalidated; valid covers a failure
	}
	results = make([]*entry, len(keys))
	var outdated []any
	var places []int
	for i, load := range c.begin(ctx, keys, need) {
		switch found := c.wait(ctx, keys[i], load, need); {
		case found == nil:
			err = context.Cause(ctx)
			if errors.Is(err, errPending) { // keep the flight for the peer's next request
				time.AfterFunc(hintTimeout, func() { c.leave(keys[i], load) })
			} else {
				c.leave(keys[i], load)
			}
		case load.serial > arrived || need.after > 0 || c.valid(ctx, found):
			results[i] = found
		default:
			outdated = append(outdated, keys[i])
			places = append(places, i)
		}
	}
	if err != nil || len(outdated) == 0 {
		return results, err
	}
	need.after, need.again = arrived, false // arrived is positive, and all later loads are fresh enough
	retried, err := c.await(ctx, outdated, need)
	for i, found := range retried {
		results[places[i]] = found
	}
	return results, err
}

// inFlight reports whether any of the keys is being loaded.
func (c *core) inFlight(keys []any) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(keys, func(key any) bool { return len(c.flights[key]) > 0 })
}

// wait returns the result of a load, or the stale value after SoftTimeout. It returns nil if ctx is done first.
func (c *core) wait(ctx context.Context, key any, load *flight, need want) *entry {
	var slow <-chan time.Time
	if !need.forPeer && !load.finished() { // peers have no use for stale values
		slow = time.After(time.Until(load.Began().Add(c.opts.SoftTimeout)))
	}
	for !load.finished() {
		select {
		case <-load.Done():
		case <-ctx.Done():
			return nil
		case <-slow:
			if stale := c.fallback(key); stale != nil && c.valid(ctx, stale) {
				return stale // without leaving, so that the load continues as a refresh
			}
		}
	}
	return load.result
}

// leave removes a reader that has given up, and drops the flight if that was the last one. There are two exceptions. If
// there is a stale value, the flight continues as a refresh, and so reaches SoftTimeout. And a key's oldest call is not
// canceled, or a load that is slower than its readers' deadlines would never be cached.
func (c *core) leave(key any, load *flight) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fallback(key) != nil {
		return
	}
	earlier := func(f *flight) bool { return f.serial < load.serial && f.calling && !f.finished() }
	load.readers--
	if load.readers == 0 && (!load.calling || slices.ContainsFunc(c.flights[key], earlier)) {
		load.finish(nil)
	}
}

// begin adds a reader to a flight for each key, and starts a job for the flights that are new.
func (c *core) begin(ctx context.Context, keys []any, need want) []*flight {
	nodes := []string{c.hub.self}
	if c.shares && !need.forPeer {
		nodes = c.hub.nodes()
	}
	j := &job{core: c, own: map[any]*flight{}, refresh: need.refresh, depth: need.depth}
	loads := make([]*flight, len(keys))
	var started []any
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, key := range keys {
		load := j.own[key] // keys may have duplicates
		if load == nil {
			load = c.joinable(key, need)
		}
		if load == nil {
			load = &flight{
				Call: singleflight.Begin(time.Now()), serial: c.serial.Add(1),
				depth: need.depth, remote: c.owner(nodes, key) != c.hub.self,
			}
			j.again = j.again || slices.ContainsFunc(c.flights[key], (*flight).finished)
			j.own[key] = load
			c.flights[key] = append(c.flights[key], load)
			started = append(started, key)
		}
		load.readers++
		loads[i] = load
	}
	if len(started) > 0 {
		go j.run(context.WithoutCancel(ctx), nodes, started) // outlives this reader, since others may be waiting
	}
	return loads
}

// joinable returns a flight that satisfies need, or nil. If a load has completed since the reader's cache miss, it
// returns a finished flight. The caller holds c.mu.
func (c *core) joinable(key any, need want) *flight {
	if found := c.peek(key); found != nil && found.serial > need.after && c.alive(found) {
		if age := found.age(); age < found.expires && (!need.refresh || age < found.refresh) {
			load := &flight{Call: singleflight.Begin(time.Now()), serial: found.serial}
			load.finish(found)
			return load
		}
	}
	all := c.flights[key]
	for _, load := range slices.Backward(all) {
		if load.finished() || load.serial <= need.after || load.depth < need.depth {
			continue
		}
		// A load for a peer must not wait for a peer: two nodes that disagree about the owner would deadlock.
		if load.remote && need.forPeer {
			continue
		}
		invalid := load.scopes != nil && !c.purges.Alive(c.space, load.epoch, load.scopes...)
		if load.readers > 0 && !invalid && !need.again || len(all) >= maxFlights {
			return load
		}
	}
	return nil
}

// overtake finishes the flights of key that the new entry e makes needless: the older ones, and if e is fresh, those
// that have already checked for invalidations. The caller holds c.mu.
func (c *core) overtake(key any, e *entry) {
	for _, load := range c.flights[key] {
		if load.serial < e.serial || load.scopes != nil && e.age() < min(e.refresh, e.expires) && c.alive(e) {
			load.finish(e)
		}
	}
}
