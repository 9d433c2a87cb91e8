package appcache

import (
	"context"
	"slices"
	"time"
)

// This file takes entries out of one owner, and puts them into another; see handover.go.

// movedEntry is an entry on its way to its new owner.
type movedEntry struct {
	Tenant string
	Past   past
	Name   Name
	Cache  string // its scope
	Item   Fill   // the key, and its value if it has one
	Loaded bool
	Filled bool
}

// arrival is a pull in progress, at the new owner.
type arrival struct {
	moves func(key string) bool
	done  chan struct{}
}

// expect holds the calls for the keys that moves selects, until the caller calls end.
func (o *owner) expect(moves func(key string) bool) (end func()) {
	a := &arrival{moves, make(chan struct{})}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.arrivals[a] = true
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.arrivals, a)
		close(a.done)
	}
}

// arrivalOf returns the pull that may still bring the entry of a key, or nil. The caller holds o.mu.
func (o *owner) arrivalOf(key entryKey) *arrival {
	for a := range o.arrivals {
		if !a.moves(key.key) {
			continue
		}
		// A value that has arrived need not wait for the later pages.
		if o.purging[key] != nil || o.find(key, time.Now()).value == nil {
			return a
		}
	}
	return nil
}

// awaitArrivals waits until no pull may still bring the entry of one of the keys.
func (o *owner) awaitArrivals(ctx context.Context, tenant string, keys []string) error {
	for len(keys) > 0 {
		o.mu.Lock()
		a := o.arrivalOf(entryKey{tenant, keys[0]})
		o.mu.Unlock()
		if a == nil {
			keys = keys[1:]
			continue
		}
		select {
		case <-a.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return ctx.Err()
}

// isWorthMoving reports whether v should go to its key's next owner. A filled value can be loaded again, and would only
// hold up the calls that wait for the handover. But an integer may be the start of a counter, which its next increment
// must find.
func (v *value) isWorthMoving() bool { return !v.filled || v.integer != nil }

// keysToMove returns the selected keys whose entries are worth sending. The results of writes always are.
func (o *owner) keysToMove(selected func(key string) bool) (keys []entryKey) {
	visit(&o.mu, o.entries, func(key entryKey, e *entry) {
		if (e.value == nil || e.value.isWorthMoving() || len(e.Results) > 0) && selected(key.key) {
			keys = append(keys, key)
		}
	})
	return keys
}

// release removes the entries of as many keys as fit into a page, and returns them with the remaining keys.
func (o *owner) release(keys []entryKey) (moved []movedEntry, rest []entryKey) {
	now, size := time.Now(), 0
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, key := range keys {
		if o.entries.get(key) == nil || o.purging[key] != nil {
			continue
		}
		e := o.find(key, now)
		size += e.size()
		if size > maxPageBytes && len(moved) > 0 {
			return moved, keys[i:]
		}
		m := movedEntry{Tenant: key.tenant, Past: e.past, Item: Fill{Key: key.key}}
		if v := e.value; v != nil && v.isWorthMoving() {
			m.Name, m.Cache = v.figures.name, v.scopes[0]
			m.Loaded, m.Filled = v.loaded, v.filled
			m.Item = Fill{
				Key: key.key, Value: v.data, Integer: v.integer, Digest: v.digest, Tags: v.scopes[1:],
				TTL: v.expires.Sub(now).Milliseconds(),
			}
		}
		moved = append(moved, m)
		e.empty()
		o.entries.remove(key)
	}
	return moved, nil
}

// receive stores moved entries. It drops their values where this node has its own, or knows of a later write.
func (o *owner) receive(ctx context.Context, moved []movedEntry) error {
	for _, m := range moved {
		if err := o.catchUp(ctx, m.Tenant, m.Past.Epoch); err != nil {
			return err
		}
		o.adopt(m, time.Now())
	}
	return nil
}

func (o *owner) adopt(m movedEntry, now time.Time) {
	key := entryKey{m.Tenant, m.Item.Key}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.purging[key] != nil {
		return
	}
	for i := range m.Past.Results {
		m.Past.Results[i].until = now.Add(resultLifetime)
	}
	e := o.find(key, now)
	// Whichever value stays, an abandoned attempt of a write that either node has run must not run again.
	results, minEpoch := slices.Concat(m.Past.Results, e.Results), m.Past.MinEpoch
	if e.value != nil || e.Changed > m.Past.Epoch {
		minEpoch = max(minEpoch, e.MinEpoch)
	} else {
		e = &entry{past: m.Past}
		if m.Item.hasResult() {
			v := newValue(m.Item, m.Cache, o.names.of(m.Tenant, m.Name), now)
			v.loaded, v.filled = m.Loaded, m.Filled
			e.setValue(v)
		}
	}
	e.Results = results[max(len(results)-maxResults, 0):]
	e.MinEpoch = minEpoch
	o.update(key, e, now)
	o.keep(key, e)
}
