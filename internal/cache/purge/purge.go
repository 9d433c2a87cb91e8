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
	scopes  []string
	receipt Receipt // set before Finish
}

// Purge invalidates all objects in the given scopes whose fetch has already begun. The empty scope covers all of the
// tenant's objects. Purge returns once the purge is stored and all live nodes have acknowledged it, or
// the wait for them has timed out. Concurrent calls share one write (group commit).
//
// It fails with ErrInvalid, ErrBusy, ErrClosed or a store error. After store.ErrAmbiguous, the purge may have been
// applied or may still be. Retrying is safe.
func (r *Register) Purge(ctx context.Context, tenant string, scopes ...string) (Receipt, error) {
	if len(scopes) == 0 || len(scopes) > MaxScopes {
		return Receipt{}, fmt.Errorf("%w: %d scopes: use 1 to %d", ErrInvalid, len(scopes), MaxScopes)
	}
	for _, scope := range scopes {
		if len(scope) > MaxScopeBytes {
			return Receipt{}, fmt.Errorf("%w: %.32q... is longer than %d bytes", ErrInvalid, scope, MaxScopeBytes)
		}
	}
	t := r.tenant(tenant)
	one := &request{scopes: scopes}
	idle, err := t.queue.Add(one)
	if errors.Is(err, batch.ErrFull) {
		return Receipt{}, ErrBusy
	} else if err != nil {
		return Receipt{}, err
	}
	if idle && !r.tasks.Go(func() { r.commit(t) }) {
		t.queue.Close(ErrClosed)
	}
	select {
	case err := <-one.Done():
		return one.receipt, err
	case <-ctx.Done():
		return Receipt{}, fmt.Errorf("purge: %w: %w", store.ErrAmbiguous, ctx.Err())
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
		var scopes []string
		for _, one := range group {
			scopes = append(scopes, one.scopes...)
		}
		slices.Sort(scopes)
		items, epoch, err := r.write(t, slices.Compact(scopes))
		confirm := func() {
			var unconfirmed []string
			if err == nil {
				unconfirmed = r.engine.Confirm(r.life, items...)
			}
			for _, one := range group {
				one.receipt = Receipt{epoch, unconfirmed}
				one.Finish(err)
			}
		}
		if !r.tasks.Go(confirm) {
			confirm() // returns immediately, since r.life is canceled
		}
	}
}

// write records the purge in the store and locally, and returns the notifications for peers. If the store's reply is
// lost, it retries with a higher epoch, which is harmless. Only an epoch known to be stored is published, since any
// other may later be reused for different scopes.
func (r *Register) write(t *tenant, scopes []string) (items []proto.Notification, epoch uint64, err error) {
	ctx, cancel := context.WithTimeout(r.life, storeTimeout)
	defer cancel()
	var before proto.PurgeRecord
	update := func(old proto.PurgeRecord) (*record.Write[proto.PurgeRecord], error) {
		before = old
		return &record.Write[proto.PurgeRecord]{Value: r.nextHead(old, t, scopes)}, nil
	}
	next, err := record.Update(ctx, levels{r.records, r, t}, proto.PurgesKey(t.name), update)
	if err != nil {
		return nil, 0, fmt.Errorf("purge: %w", err)
	}
	if next.Floor > before.Floor {
		r.adopt(t, before, &read{})
	}
	r.adopt(t, next, &read{})
	r.stats.purged.Add(uint64(len(scopes)))
	return r.announce(t.name, before.Floor, next, scopes), next.Epoch, nil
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

func (r *Register) announce(
	tenant string, floor uint64, next proto.PurgeRecord, scopes []string,
) (items []proto.Notification) {
	if next.Floor > floor {
		items = append(items, proto.Purge{Tenant: tenant, Scope: whole, Epoch: next.Floor})
	}
	if next.Floor < next.Epoch {
		for _, scope := range scopes {
			items = append(items, proto.Purge{Tenant: tenant, Scope: scope, Epoch: next.Epoch})
		}
	}
	r.recent.add(items)
	return items
}
