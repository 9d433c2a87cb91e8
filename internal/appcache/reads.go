package appcache

import (
	"context"
	"slices"
	"time"

	"klatch/cluster"
)

// This file serves gets and fills at the owner.

const (
	// maxWait is how long one get waits for another client's load, and how long for a write or a handover.
	maxWait = time.Second
	// maxReplyBytes is the size beyond which a reply leaves its remaining values for the client's next get.
	maxReplyBytes = 700 << 10
)

// unknown is the reply for a key whose value cannot be determined. An owner may well have one, and may replace it
// without a purge, so the client must neither keep nor fill what it loads.
var unknown = Item{Status: Load, Private: true}

// lookup is a get in progress.
type lookup struct {
	getCall
	purges []*pendingPurge // for each key, the write that the get has waited for, or nil
	leases []*lease        // for each key, the other client's lease that the get has to wait for, or nil
}

// get serves getMethod.
func (o *owner) get(ctx context.Context, c getCall) ([]Item, error) {
	if err := o.catchUpQuickly(ctx, c.Tenant, c.Request.Epoch); err != nil {
		return nil, err
	}
	o.awaitSettled(ctx, c.Tenant)
	l := &lookup{c, make([]*pendingPurge, len(c.Request.Keys)), make([]*lease, len(c.Request.Keys))}
	items := o.lookUpAfterWrites(ctx, l)
	// A client that has got a lease or a value must not be held up. It may have the lease that the others wait for.
	if !c.Request.Wait || slices.Contains(l.leases, nil) {
		return items, nil
	}
	deadline := time.Now().Add(min(maxWait, time.Until(l.leases[0].overdue)))
	if !o.await(ctx, l.leases[0].ended, c.interrupted, deadline) {
		return items, nil // the client may be gone, or the key may have moved, so the client must not get a lease
	}
	return o.lookUpAfterWrites(ctx, l), nil
}

// catchUpQuickly is catchUp for a call that has not been acknowledged yet.
func (o *owner) catchUpQuickly(ctx context.Context, tenant string, epoch uint64) error {
	ctx, cancel := context.WithTimeout(ctx, ackTimeout/2)
	defer cancel()
	return o.catchUp(ctx, tenant, epoch)
}

// await waits until done is closed, or until a deadline. It returns false if it may not wait, or has been interrupted.
func (o *owner) await(ctx context.Context, done, interrupted <-chan struct{}, deadline time.Time) bool {
	select {
	case o.waiters <- struct{}{}:
		defer func() { <-o.waiters }()
	default:
		return false
	}
	if cluster.Detach(ctx) != nil {
		return false
	}
	timeout := time.NewTimer(time.Until(deadline))
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C:
	case <-interrupted:
		return false
	case <-ctx.Done():
		return false
	}
	return true
}

// lookUpAfterWrites returns an item for each key. A key is empty between the purge of a write and its end, and while
// its entry is on the way from another node, so the get first waits for those.
func (o *owner) lookUpAfterWrites(ctx context.Context, l *lookup) []Item {
	deadline := time.Now().Add(maxWait)
	o.mu.Lock()
	defer o.mu.Unlock()
	for done := o.obstacle(l); done != nil; done = o.obstacle(l) {
		o.mu.Unlock()
		waited := o.await(ctx, done, nil, deadline)
		o.mu.Lock()
		if !waited || !time.Now().Before(deadline) {
			break
		}
	}
	cache, now, size := l.Request.Scope(), time.Now(), 0
	items := make([]Item, len(l.Request.Keys))
	for i := range items {
		items[i] = o.lookUp(l, i, cache, now)
		size += len(items[i].Value) + len(items[i].Tags)*scopeBytes
		if items[i].Status == Hit && size > maxReplyBytes && slices.ContainsFunc(items[:i], isHit) {
			items[i] = Item{Status: Pending, Private: true}
		}
	}
	return items
}

func isHit(item Item) bool { return item.Status == Hit }

// obstacle returns a channel that a get has to wait for, or nil. A get waits for one write of each key, so that a
// stream of writes cannot starve it. The caller holds o.mu.
func (o *owner) obstacle(l *lookup) <-chan struct{} {
	var first <-chan struct{}
	for i, scope := range l.Request.Keys {
		key := entryKey{l.Tenant, scope}
		if a := o.arrivalOf(key); a != nil {
			first = a.done
		}
		if p := o.purging[key]; p != nil && l.purges[i] == nil {
			l.purges[i] = p
			p.lent = p.lent || !l.Request.understandsWrites()
		}
		if p := l.purges[i]; p != nil && p.installed == nil {
			first = p.done
		}
	}
	return first
}

// lookUp returns the item for the key with index i, and updates l.leases. The caller holds o.mu.
func (o *owner) lookUp(l *lookup, i int, cache string, now time.Time) Item {
	req, key, awaited := l.Request, entryKey{l.Tenant, l.Request.Keys[i]}, l.leases[i]
	l.leases[i] = nil
	readable := func(v *value) bool { return v.isShared() && (v.integer == nil || req.understandsWrites()) }
	if o.purging[key] != nil || o.arrivalOf(key) != nil {
		// The next write has begun. The value of the previous one was the key's at some time during this get.
		if p := l.purges[i]; p != nil && readable(p.installed[key.key]) {
			item := p.installed[key.key].hit(p.epoch, now)
			item.Private = true
			return item
		}
		return unknown
	}
	e := o.find(key, now)
	switch {
	case readable(e.value):
		item := e.value.hit(e.Epoch, now)
		item.Private = !e.lend(!req.understandsWrites())
		o.keep(key, e)
		return item
	case e.rival:
		// The rival may be an owner that is only slow. A plain read must not erase its lock or counter.
		if req.Since != nil || !l.FailedOver {
			o.challenge(key)
		}
		return unknown
	case e.value.isShared():
		e.claim = claim{} // the client will keep its own value in place of the integer
		return Item{Status: Load}
	case e.value != nil:
		e.lent = true
		return Item{Status: Load} // without a lease, because waiting would get no other client the value
	case awaited != nil && awaited.failed:
		return Item{Status: Load}
	}
	if held := o.findLease(key, now); held != nil && now.Before(held.overdue) {
		l.leases[i] = held
		return Item{Status: Pending}
	}
	o.grant(key, cache, req.Since, now)
	return Item{Status: Load}
}

// outcome is what an owner has done with the result of a load.
type outcome uint8

const (
	dropped outcome = iota
	accepted
	// conflicting means that the owner has another value, which the client should use instead. A caller with a
	// fillCall.Cause invalidates the key.
	conflicting
)

// fill serves fillMethod.
func (o *owner) fill(ctx context.Context, c fillCall) ([]outcome, error) {
	if err := o.catchUpQuickly(ctx, c.Tenant, c.Request.Epoch); err != nil {
		return nil, err
	}
	cache, figures := c.Request.Scope(), o.names.of(c.Tenant, c.Request.Name)
	outcomes := make([]outcome, len(c.Request.Items))
	for i, item := range c.Request.Items {
		v := newValue(item, cache, figures, time.Now())
		outcomes[i] = o.take(entryKey{c.Tenant, item.Key}, &c, v)
	}
	return outcomes, nil
}

// newValue returns the value of an item, or nil if it has none.
func newValue(item Fill, cache string, figures *figures, now time.Time) *value {
	if !item.hasResult() {
		return nil
	}
	return &value{
		data: item.Value, integer: item.Integer, digest: item.Digest, scopes: append([]string{cache}, item.Tags...),
		expires: item.expires(now), figures: figures,
	}
}

// take stores the result of a load, if it is valid and the first. v is nil if the load has failed.
func (o *owner) take(key entryKey, c *fillCall, v *value) outcome {
	now, since := time.Now(), c.Request.Since
	o.mu.Lock()
	defer o.mu.Unlock()
	// A load from before an invalidation must not end the lease of one that began after it.
	if held := o.findLease(key, now); held != nil && *since >= held.since {
		held.failed = !v.isShared()
		o.endLease(key)
	}
	if v == nil || o.purging[key] != nil || o.arrivalOf(key) != nil {
		return dropped
	}
	e := o.find(key, now)
	v.filled = true
	v.loaded = true
	switch {
	case !o.survives(key.tenant, since, key.key) || !o.survives(key.tenant, since, v.scopes...):
		v.figures.dropped.Add(1)
		return dropped
	case e.rival:
		o.challenge(key)
		return dropped
	case e.value == nil:
		v.figures.stored.Add(1)
	case !e.value.equals(v):
		e.claim = claim{} // the client keeps its own value, at least until it has the reply
		if !e.value.isShared() && c.Cause == 0 {
			return dropped // the client could not get the other value
		}
		return conflicting
	case !e.value.filled || v.expires.Before(e.value.expires):
		return accepted
	}
	e.setValue(v)
	o.keep(key, e)
	o.endLease(key) // also that of a later load, since its waiters can use this value
	return accepted
}
