package appcache

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/purge"
	"klatch/store"
)

// This file makes each key a register at its owner. The writes of a key run one at a time, in three steps: decide,
// purge the key, and install the new value at the epoch of that purge. claim.go says when the purge can be skipped.
//
// Nodes can disagree about the owner, and a paused node can wake up with an old write in its socket. So the store's
// order of purges decides, and never the list of members. A write is *stale*, and is not applied, if a foreign purge of
// the key has followed the client's epoch, or has come between the decision and the write's own purge. Only a client
// that is still waiting for the write sends it again.

// written is an owner's reply for one item of a write.
type written struct {
	Status   WriteStatus
	Sum      int64
	Epoch    uint64 // the highest that the owner knows
	Keepable bool   // the item's value is the key's at that epoch, and counts as lent if writeCall.ClientKeeps
}

// pendingPurge is the purge of one write, for which gets wait. owner.mu guards its fields.
type pendingPurge struct {
	done      chan struct{}
	lent      bool              // a waiting client will keep the new values
	installed map[string]*value // by key; nil until the write has ended
	epoch     uint64            // at which those values were valid
}

// step is the write of one key.
type step struct {
	effect
	key     entryKey
	entry   *entry
	reply   *written
	decided uint64 // the entry's epoch at the decision
}

// write serves writeMethod.
func (o *owner) write(ctx context.Context, c writeCall) ([]written, error) {
	if err := cluster.Detach(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	defer o.enqueue(c)()
	if err := o.prepare(ctx, c); err != nil {
		return nil, err
	}
	replies := make([]written, len(c.Request.Items))
	pending := &pendingPurge{done: make(chan struct{})}
	steps, err := o.decide(&c, replies, pending)
	if err != nil || len(steps) == 0 {
		return replies, err
	}
	var scopes []string
	for _, s := range steps {
		scopes = append(scopes, s.key.key)
		if s.claims() {
			scopes = append(scopes, claimScope(s.key.key))
		}
	}
	receipt, err := o.invalidate(ctx, c.Tenant, c.Request.invalidation(scopes))
	if err == nil {
		err = o.catchUp(ctx, c.Tenant, receipt.Epoch) // a peer may have stored the purge for this node
	}
	o.finish(&c, steps, pending, receipt, err)
	if c.Request.AfterMiss {
		return replies, nil // the nodes retry a failed purge, and the first node must not wait for another
	}
	return replies, err
}

// claims reports whether the step's purge names the key's claim.
func (s step) claims() bool { return s.next != nil && !s.purges }

// enqueue waits for the earlier writes of all of c's keys, each of which has a timeout. It returns the function that
// ends this write. A write joins all of its queues at once, so two writes cannot wait for each other.
func (o *owner) enqueue(c writeCall) (end func()) {
	own := make(chan struct{})
	var earlier []chan struct{}
	o.mu.Lock()
	for _, item := range c.Request.Items {
		key := entryKey{c.Tenant, item.Key}
		if last := o.queues[key]; last != nil {
			earlier = append(earlier, last)
		}
		o.queues[key] = own
	}
	o.mu.Unlock()
	for _, done := range earlier {
		<-done
	}
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		for _, item := range c.Request.Items {
			if key := (entryKey{c.Tenant, item.Key}); o.queues[key] == own {
				delete(o.queues, key)
			}
		}
		close(own)
	}
}

// prepare returns once this node has the keys' entries, and knows every purge that has returned anywhere.
func (o *owner) prepare(ctx context.Context, c writeCall) error {
	if err := o.awaitArrivals(ctx, c.Tenant, c.keys()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, storeWait)
	defer cancel()
	if err := o.catchUp(ctx, c.Tenant, c.Request.Epoch); err != nil {
		return err
	}
	_, err := o.purges.Current(ctx, Space(c.Tenant))
	return err
}

// decide completes the items that need no purge, and returns the steps of the others, which it marks as purging.
func (o *owner) decide(c *writeCall, replies []written, pending *pendingPurge) (steps []step, _ error) {
	req, now := &c.Request, time.Now()
	var figures *figures
	if req.Op != endClaim {
		figures = o.names.of(c.Tenant, req.Name)
	}
	cache := req.Scope()
	// The retry of such a purge would remove the new value, so that two clients could both add a lock.
	isUnstored := func(scope string) bool { return o.purges.History(Space(c.Tenant), scope).Unstored }
	if req.Op.needsOwner() && slices.ContainsFunc(append(c.keys(), cache), isUnstored) {
		return nil, fmt.Errorf("%w: an invalidation of the key is not stored yet", store.ErrUnavailable)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, item := range req.Items {
		key := entryKey{c.Tenant, item.Key}
		e := o.find(key, now)
		s := step{key: key, entry: e, reply: &replies[i], decided: e.Epoch}
		*s.reply = written{Status: Stale, Epoch: e.Epoch}
		earlier, repeated := e.recall(c.id())
		switch {
		case req.Op == endClaim && !e.rival:
			continue
		case repeated:
			*s.reply = written{Status: earlier.Status, Sum: earlier.Sum, Epoch: e.Epoch}
			continue
		case req.Op != endClaim && req.Epoch < e.MinEpoch:
			continue
		case e.rival:
			// The rival may have run this very write and later ones, all without a purge.
			s.effect = effect{status: Stale, changes: true}
		default:
			s.effect = effectOf(req, item, newValue(item, cache, figures, now), e, now)
		}
		if s.changes && (s.purges || !e.canSkipPurge(s.next)) {
			o.purging[key] = pending
			steps = append(steps, s)
			continue
		}
		o.apply(c, s, now)
	}
	return steps, nil
}

// finish installs the values of a write whose purge has ended with a receipt or an error, and wakes the waiting gets.
func (o *owner) finish(c *writeCall, steps []step, pending *pendingPurge, receipt purge.Receipt, err error) {
	now := time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	defer close(pending.done)
	pending.installed = map[string]*value{}
	for _, s := range steps {
		e := s.entry
		delete(o.purging, s.key)
		o.endLease(s.key)
		if err != nil {
			e.empty()
			s.reply.Status = Dropped
			continue
		}
		// A key without an entry in Previous has had its purge stored by a peer that cannot vouch for it.
		if previous, known := receipt.Previous[s.key.key]; !known || previous > s.decided {
			e.purgedByOther(receipt.Epoch)
			s.effect = effect{status: Stale, changes: true}
		}
		e.Epoch = receipt.Epoch
		e.Accounted = receipt.Epoch
		e.lent = pending.lent
		e.claim = claim{}
		if s.claims() {
			e.claim = claim{receipt.Epoch, now.Add(claimTerm)}
		}
		if s.status == Stale {
			e.MinEpoch = receipt.Epoch
		} else {
			e.Changed = receipt.Epoch
		}
		o.apply(c, s, now)
		pending.installed[s.key.key] = e.value
		if pending.epoch == 0 {
			pending.epoch = e.Epoch // the later keys' epochs are no lower
		}
	}
}

// apply gives an entry the effect of a step, and sets the step's reply. The caller holds o.mu.
func (o *owner) apply(c *writeCall, s step, now time.Time) {
	e := s.entry
	if s.next != nil && s.basis != nil && !o.survives(c.Tenant, s.basis, s.next.scopes...) {
		s.next = nil
		if c.Request.Op == Put {
			s.status = Dropped
		}
	}
	if s.changes {
		if e.value != nil && (s.next == nil || !s.next.equals(e.value)) {
			e.Score = max(e.Score-writeCost, minScore)
		}
		if s.deletes {
			e.Deleted = e.Epoch
		}
		if s.next == nil {
			e.empty()
		}
		e.setValue(s.next)
		e.lent = e.lent || c.ClientKeeps
	}
	if s.status != Stale {
		e.remember(result{ID: c.id(), Sent: c.Request.Epoch, Status: s.status, Sum: s.sum}, now)
	}
	o.update(s.key, e, now)
	o.keep(s.key, e)
	*s.reply = written{Status: s.status, Sum: s.sum, Epoch: e.Epoch, Keepable: e.value != nil}
}

// id returns the hash of the write's op and ID.
func (c *writeCall) id() uint64 {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(string(c.Request.Op) + " " + c.Request.ID)) // never fails
	return hash.Sum64()
}
