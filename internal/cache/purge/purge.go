package purge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"klatch/internal/record"
	"klatch/internal/sys/batch"
	"klatch/proto"
	"klatch/store"
)

const (
	// MaxScopes limits the scopes per Purge call, and MaxScopeBytes the length of each.
	MaxScopes     = 1024
	MaxScopeBytes = 128

	// maxWaiting limits the pending Purge calls per tenant.
	maxWaiting = 1024
)

// Receipt is the result of Purge.
type Receipt struct {
	// Epoch is the tenant's new epoch. Objects in the purged scopes with a lower epoch are invalid.
	Epoch uint64
	// Unconfirmed lists the nodes that did not acknowledge the purge in time and may still serve purged objects. Such a
	// node rereads the generations from the store after three seconds without a message from this node.
	Unconfirmed []string
}

// request is a Purge call waiting to be committed and acknowledged by peers.
type request struct {
	batch.Request
	scopes    []string
	forwarded bool // by a peer, which announces the purge itself

	outcome     outcome // set before Finish, like unconfirmed
	unconfirmed []string
}

// Purge invalidates all objects in the given scopes whose fetch has already begun. The empty scope covers all of the
// tenant's objects. Purge returns once the purge is stored and all live nodes have acknowledged it, or
// the wait for them has timed out. Concurrent calls share one write (group commit).
//
// It fails with ErrInvalid, ErrBusy, ErrClosed or a store error. After store.ErrAmbiguous, the purge may have been
// applied or may still be. Retrying is safe.
func (r *Register) Purge(ctx context.Context, tenant string, scopes ...string) (Receipt, error) {
	one := &request{scopes: scopes}
	if err := r.submit(ctx, tenant, one); err != nil {
		return Receipt{}, err
	}
	return Receipt{one.outcome.Epoch, one.unconfirmed}, nil
}

// submit validates and queues a request, and waits until it is finished.
func (r *Register) submit(ctx context.Context, tenant string, one *request) error {
	scopes := one.scopes
	if len(scopes) == 0 || len(scopes) > MaxScopes {
		return fmt.Errorf("%w: %d scopes: use 1 to %d", ErrInvalid, len(scopes), MaxScopes)
	}
	for _, scope := range scopes {
		if len(scope) > MaxScopeBytes {
			return fmt.Errorf("%w: %.32q... is longer than %d bytes", ErrInvalid, scope, MaxScopeBytes)
		}
	}
	t := r.tenant(tenant)
	idle, err := t.queue.Add(one)
	if errors.Is(err, batch.ErrFull) {
		return ErrBusy
	} else if err != nil {
		return err
	}
	if idle && !r.tasks.Go(func() { r.commit(t) }) {
		t.queue.Close(ErrClosed)
	}
	select {
	case err := <-one.Done():
		return err
	case <-ctx.Done():
		return fmt.Errorf("purge: %w: %w", store.ErrAmbiguous, ctx.Err())
	}
}

// nextBatch dequeues as many purges as fit in one write. If there are none, the worker must exit.
func (t *tenant) nextBatch() []*request {
	scopes := 0
	return t.queue.Take(nil, func(one *request) bool {
		scopes += len(one.scopes)
		return scopes <= MaxScopes
	})
}

// commit writes the queued purges in batches. It writes the next batch while peers acknowledge the previous one.
func (r *Register) commit(t *tenant) {
	for group := t.nextBatch(); group != nil; group = t.nextBatch() {
		written, err := r.writeOrForward(t, group)
		if err == nil && t.queue.Len() > 0 {
			t.contendedAt = r.engine.Now()
		}
		var own []*request
		for _, one := range group {
			if one.outcome = written; one.forwarded || err != nil {
				one.Finish(err)
			} else {
				own = append(own, one)
			}
		}
		if own != nil {
			r.announce(t, written, own)
		}
	}
}

// scopesOf returns the sorted, distinct scopes of the requests.
func scopesOf(group []*request) (scopes []string) {
	for _, one := range group {
		scopes = append(scopes, one.scopes...)
	}
	slices.Sort(scopes)
	return slices.Compact(scopes)
}

// announce notifies the peers of written purges, and finishes the requests in the background once they have confirmed.
func (r *Register) announce(t *tenant, written outcome, group []*request) {
	scopes := scopesOf(group)
	items := written.notifications(t.name, scopes)
	r.stats.purged.Add(uint64(len(scopes)))
	r.recent.add(items)
	confirm := func() {
		unconfirmed := r.engine.Confirm(r.life, items...)
		for _, one := range group {
			one.unconfirmed = unconfirmed
			one.Finish(nil)
		}
	}
	if !r.tasks.Go(confirm) {
		confirm() // returns immediately, since r.life is canceled
	}
}

// write records the purge in the store and locally. If the store's reply is lost, it retries with a higher epoch, which
// is harmless. It returns only an epoch known to be stored, since any other may later be reused for different scopes.
// Before each attempt it calls yield, and fails with errForward if that returns true.
func (r *Register) write(t *tenant, scopes []string, yield func() bool) (outcome, error) {
	ctx, cancel := context.WithTimeout(r.life, storeTimeout)
	defer cancel()
	var before proto.PurgeRecord
	update := func(old proto.PurgeRecord) (*record.Write[proto.PurgeRecord], error) {
		if yield() {
			return nil, errForward
		}
		before = old
		return &record.Write[proto.PurgeRecord]{Value: r.nextHead(old, t, scopes)}, nil
	}
	next, err := record.Update(ctx, levels{r.records, r, t}, proto.PurgesKey(t.name), update)
	if err != nil {
		return outcome{}, fmt.Errorf("purge: %w", err)
	}
	written := outcome{Epoch: next.Epoch}
	if next.Floor > before.Floor {
		written.Floor = next.Floor
		r.adopt(t, before, &read{})
	}
	r.adopt(t, next, &read{})
	return written, nil
}

// nextHead returns head with new generations for scopes, which must be sorted.
func (r *Register) nextHead(head proto.PurgeRecord, t *tenant, scopes []string) proto.PurgeRecord {
	known, floor := t.known(), r.floor.Load()
	epoch := max(head.Epoch, known, floor) + 1
	_, all := slices.BinarySearch(scopes, whole)
	if all || head.Epoch < known || head.Floor < floor { // the last two mean the store has lost purges
		return proto.PurgeRecord{Epoch: epoch, Floor: epoch}
	}
	next := proto.PurgeRecord{Epoch: epoch, Floor: head.Floor, Older: head.Older}
	for _, g := range head.Generations {
		if _, again := slices.BinarySearch(scopes, g.Scope); !again {
			next.Generations = append(next.Generations, g)
		}
	}
	now := r.engine.Now()
	for _, scope := range scopes {
		next.Generations = append(next.Generations, proto.Generation{Scope: scope, Epoch: epoch, Time: now})
	}
	return next
}

// outcome is the result of writing a batch of purges.
type outcome struct {
	Epoch uint64
	Floor uint64 // zero unless the write raised it
}

// notifications returns those that announce the purge of scopes.
func (o outcome) notifications(tenant string, scopes []string) (items []proto.Notification) {
	if o.Floor > 0 {
		items = append(items, proto.Purge{Tenant: tenant, Scope: whole, Epoch: o.Floor})
	}
	if o.Floor < o.Epoch {
		for _, scope := range scopes {
			items = append(items, proto.Purge{Tenant: tenant, Scope: scope, Epoch: o.Epoch})
		}
	}
	return items
}
