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
	// MaxScopes is the maximum number of scopes in one call of Purge. MaxScopeBytes is the maximum length of one scope.
	MaxScopes     = 1024
	MaxScopeBytes = 128

	// maxWaiting is how many calls of Purge may wait for the store, for each tenant.
	maxWaiting = 1024
)

// Receipt is the result of Purge.
type Receipt struct {
	// Epoch is the new epoch of the tenant. Objects with one of the scopes are invalid if their epoch is lower.
	Epoch uint64
	// Unconfirmed names the nodes that have not confirmed the stamps in time. Such a node may still use purged objects. If the
	// node hears nothing from this node for three seconds, it reads the stamps from the store.
	Unconfirmed []string
}

// request is a call of Purge that waits until its scopes are stamped and the other nodes have confirmed.
type request struct {
	batch.Request
	scopes  []string
	receipt Receipt // set before Finish
}

// Purge purges scopes: it invalidates all objects with these scopes whose fetch began before now. The empty scope stands for all
// objects of the tenant. Purge returns when the stamps are in the store and all live nodes have confirmed them. It waits for the
// nodes only as long as Publisher.Confirm does. Calls at the same time share one write.
//
// Purge fails with ErrInvalid, ErrBusy, ErrClosed or an error of the store. After store.ErrAmbiguous, the stamps may be in the
// store already, or arrive there later. It is safe to call Purge again.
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

// nextBatch takes as many purges from the queue as fit into one write. If there are none, the worker must exit.
func (t *tenant) nextBatch() []*request {
	scopes := 0
	return t.queue.Take(nil, func(one *request) bool {
		scopes += len(one.scopes)
		return scopes <= MaxScopes
	})
}

// commit writes the queued raises, one group after the other. While the nodes confirm one group, commit already writes the next
// group.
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
				unconfirmed = r.opts.Publisher.Confirm(r.life, items...)
			}
			for _, one := range group {
				one.receipt = Receipt{epoch, unconfirmed}
				one.Finish(err)
			}
		}
		if !r.tasks.Go(confirm) {
			confirm() // returns at once, because r.life has ended
		}
	}
}

// write stamps the scopes in the store and on this node. It returns the news for the other nodes. If the answer of the store is
// lost, write stamps the scopes again with a higher epoch. This does no harm. News has only an epoch that is certainly in the
// store. Any other epoch may be used again later, for other scopes.
func (r *Register) write(t *tenant, scopes []string) (items []proto.Notification, epoch uint64, err error) {
	ctx, cancel := context.WithTimeout(r.life, storeTimeout)
	defer cancel()
	var before proto.PurgeRecord
	next, err := record.Update(ctx, remembered{r.records, t}, proto.PurgesKey(t.name), func(old proto.PurgeRecord) (*record.Write[proto.PurgeRecord], error) {
		before = old
		next := r.nextRecord(old, t, scopes)
		return &record.Write[proto.PurgeRecord]{Value: next, Encoded: next.Encode(), TTL: store.Forever, Durable: true}, nil
	})
	if err != nil {
		return nil, 0, fmt.Errorf("purge: %w", err)
	}
	if next.Floor > before.Floor {
		t.merge(before, 0)
		r.renew(t, next)
	}
	t.merge(next, 0)
	r.stats.purged.Add(uint64(len(scopes)))
	return r.announce(t.name, before.Floor, next, scopes), next.Epoch, nil
}

// remembered reads and writes the record of a tenant in the store. It keeps the record that this node wrote last, so that the
// next write needs no read. But it reads the store if news has a higher epoch, or if the caller wants the latest record.
type remembered struct {
	record.Uncached[proto.PurgeRecord]
	tenant *tenant
}

func (r remembered) Get(
	ctx context.Context, key proto.Key, want record.Want,
) (*record.Entry[proto.PurgeRecord], error) {
	t := r.tenant
	if latest := t.view.Load().latest; t.last != nil && t.last.Value.Epoch >= latest && want.Level != record.Latest {
		return t.last, nil
	}
	return r.Uncached.Get(ctx, key, want)
}

func (r remembered) Put(
	ctx context.Context, w record.Write[proto.PurgeRecord],
) (copy *record.Entry[proto.PurgeRecord], err error) {
	r.tenant.last, err = r.Uncached.Put(ctx, w)
	return r.tenant.last, err
}

// nextRecord returns the next record: the scopes get new stamps, and stamps that no object needs any more are removed.
func (r *Register) nextRecord(record proto.PurgeRecord, t *tenant, scopes []string) proto.PurgeRecord {
	known, floor := t.known(), r.floor.Load()
	next := proto.PurgeRecord{Epoch: max(record.Epoch, known, floor) + 1, Floor: record.Floor}
	_, all := slices.BinarySearch(scopes, whole)
	if all || record.Epoch < known || record.Floor < floor { // the last two mean that the store has lost purges
		next.Floor = next.Epoch
		return next
	}
	now := r.opts.Now()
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
		next.Generations = slices.DeleteFunc(next.Generations, func(s proto.Generation) bool { return s.Epoch <= next.Floor })
		r.stats.compactions.Add(1)
	}
	return next
}

func (r *Register) announce(tenant string, floor uint64, next proto.PurgeRecord, scopes []string) (items []proto.Notification) {
	if next.Floor > floor {
		items = append(items, proto.Purge{Tenant: tenant, Scope: whole, Epoch: next.Floor})
	}
	if next.Floor < next.Epoch {
		for _, scope := range scopes {
			items = append(items, proto.Purge{Tenant: tenant, Scope: scope, Epoch: next.Epoch})
		}
	}
	for _, item := range items {
		r.recent.add(item.(proto.Purge))
	}
	return items
}
