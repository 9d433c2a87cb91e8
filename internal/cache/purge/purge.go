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
		return newWrite(r.nextRecord(old, t, scopes)), nil
	}
	next, err := record.Update(ctx, lastWriteCache{r.records, t}, proto.PurgesKey(t.name), update)
	if err != nil {
		return nil, 0, fmt.Errorf("purge: %w", err)
	}
	if next.Floor > before.Floor {
		t.merge(before, &read{})
		r.renew(t, next)
	}
	t.merge(next, &read{})
	r.stats.purged.Add(uint64(len(scopes)))
	return r.announce(t.name, before.Floor, next, scopes), next.Epoch, nil
}

// newWrite returns the write that stores next, without Key and Base.
func newWrite(next proto.PurgeRecord) *record.Write[proto.PurgeRecord] {
	return &record.Write[proto.PurgeRecord]{Value: next, Encoded: next.Encode(), TTL: store.Forever, Durable: true}
}

// lastWriteCache accesses a tenant's record, caching this node's last write so that the next one needs no read. It
// bypasses the cache if a notification carried a higher epoch or the caller wants the latest record.
type lastWriteCache struct {
	record.Uncached[proto.PurgeRecord]
	tenant *tenant
}

func (r lastWriteCache) Get(
	ctx context.Context, key proto.Key, want record.Want,
) (*record.Entry[proto.PurgeRecord], error) {
	t := r.tenant
	if latest := t.view.Load().latest; t.last != nil && t.last.Value.Epoch >= latest && want.Level != record.Latest {
		return t.last, nil
	}
	return r.Uncached.Get(ctx, key, want)
}

func (r lastWriteCache) Put(
	ctx context.Context, w record.Write[proto.PurgeRecord],
) (_ *record.Entry[proto.PurgeRecord], err error) {
	r.tenant.last, err = r.Uncached.Put(ctx, w)
	return r.tenant.last, err
}

// nextRecord returns record with new generations for scopes, and without those that no object can still need.
func (r *Register) nextRecord(record proto.PurgeRecord, t *tenant, scopes []string) proto.PurgeRecord {
	known, floor := t.known(), r.floor.Load()
	next := proto.PurgeRecord{Epoch: max(record.Epoch, known, floor) + 1, Floor: record.Floor}
	_, all := slices.BinarySearch(scopes, whole)
	if all || record.Epoch < known || record.Floor < floor { // the last two mean the store has lost purges
		next.Floor = next.Epoch
		return next
	}
	now := r.engine.Now()
	for _, s := range record.Generations {
		_, again := slices.BinarySearch(scopes, s.Scope)
		if !again && now.Sub(s.Time) <= r.opts.Lifetime {
			next.Generations = append(next.Generations, s)
		}
	}
	for _, scope := range scopes {
		next.Generations = append(next.Generations, proto.Generation{Scope: scope, Epoch: next.Epoch, Time: now})
	}
	if len(next.Generations) > r.opts.MaxGenerations {
		next.Floor = next.Generations[len(next.Generations)/2].Epoch
		next.Generations = slices.DeleteFunc(next.Generations, func(s proto.Generation) bool {
			return s.Epoch <= next.Floor
		})
		r.stats.compactions.Add(1)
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
