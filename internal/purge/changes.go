package purge

import (
	"context"
	"maps"
	"slices"

	"klatch/proto"
)

// This file serves the objects of other processes, which receive no notifications. Such a process asks what has been
// purged since the epoch that it knows. The tenant's log (log.go) lets the reply cost no more than its length.

// CatchUp reads the store unless this node has seen epoch there. That epoch comes from another node, which may have
// received a purge earlier. CatchUp returns false if the store has not reached it: the epoch is then bogus, or the
// store has lost purges.
func (r *Register) CatchUp(ctx context.Context, tenant string, epoch uint64) (bool, error) {
	t, began := r.tenant(tenant), r.engine.Now()
	// The first refresh may join a read that began before the purge. The second one cannot.
	for reads := 0; t.known() < epoch; reads++ {
		if reads == 2 || t.view.Load().readAt.After(began) {
			return false, nil
		}
		if err := r.refresh(ctx, t, r.engine.Now()); err != nil {
			return false, err
		}
	}
	return true, nil
}

// Query selects the purges after an epoch.
type Query struct {
	Since  uint64
	Limit  int                     // of the purged scopes
	Wanted func(scope string) bool // selects the scopes to list
}

// Changes is what has been purged between two epochs.
type Changes struct {
	Epoch   uint64            // the later one
	Witness string            // of that epoch, for [Register.Witnessed]; empty if there is none
	Purged  map[string]uint64 // the last generation of each scope
	// Unstored has the scopes whose purge has failed, and has no generation yet. Beyond MaxScopes, some of them are
	// replaced with their [Invalidation.Covers].
	Unstored []string
	// AllPurged and AllUnstored take the place of those lists if the scopes are unknown or too many.
	AllPurged, AllUnstored bool
}

// Changes returns what has been purged up to the [Register.Current] epoch.
func (r *Register) Changes(ctx context.Context, tenant string, q Query) (Changes, error) {
	if _, err := r.Current(ctx, tenant); err != nil {
		return Changes{}, err
	}
	t := r.tenant(tenant)
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.changes(q), nil
}

// KnownChanges is like [Register.Changes], but returns false where that would wait for the store. It then reads the
// store in the background, and so does the next notification. Otherwise a node that is called only for KnownChanges
// would never be up to date again.
func (r *Register) KnownChanges(tenant string, q Query) (_ Changes, current bool) {
	t := r.tenant(tenant)
	t.polled.Store(true)
	isFresh := r.upToDate(t.view.Load().readAt, r.engine.Now())
	t.mu.RLock()
	defer t.mu.RUnlock()
	if !isFresh || len(t.announced) > 0 {
		r.refreshInBackground(t)
		return Changes{}, false
	}
	return t.changes(q), true
}

// refreshInBackground starts a read of the tenant's record, unless its previous one is still in flight.
func (r *Register) refreshInBackground(t *tenant) {
	if t.refreshing.Swap(true) {
		return
	}
	r.tasks.Go(func() {
		defer t.refreshing.Store(false)
		_ = r.refresh(r.life, t, r.engine.Now()) // on failure, the next use reads it
	})
}

// changes returns the changes up to the highest epoch that this node has seen in the store. The caller holds t.mu.
func (t *tenant) changes(q Query) Changes {
	changes := Changes{Epoch: t.epoch, Witness: t.witness(), AllPurged: true}
	if t.log.covers(q.Since) {
		changes.Purged, changes.AllPurged = t.log.purgedAfter(q)
	}
	if len(t.unstored) == 0 {
		return changes
	}
	unstored := t.listedUnstored()
	if unstored[whole] != nil {
		changes.AllUnstored = true
	} else {
		unwanted := func(scope string) bool { return !q.Wanted(scope) }
		changes.Unstored = slices.DeleteFunc(slices.Collect(maps.Keys(unstored)), unwanted)
	}
	return changes
}

// History is what a node knows about the purges of one scope, in a tenant that Options.Logged selects.
type History struct {
	Epoch uint64 // the highest that the node has seen in the store
	Last  uint64 // the scope's generation at that epoch; zero if it has none above Horizon
	// Horizon is the epoch up to which the node may not know the scope's purges, because they have been compacted.
	Horizon uint64
	Floor   uint64 // the same for the store, and so for a node that starts now
	// Settled is the epoch of this node's last successful [Register.Invalidate]. Any node whose [Register.Current]
	// begins from now on returns at least that.
	Settled  uint64
	Unstored bool // a purge of the scope has failed, and is being retried
}

// History returns what this node knows about a scope. It consults only local state, like [Register.Alive].
func (r *Register) History(tenant, scope string) History {
	t := r.tenant(tenant)
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.history(scope)
}

// history is [Register.History] for a caller that holds t.mu.
func (t *tenant) history(scope string) History {
	return History{
		Epoch: t.epoch, Last: max(t.scopes[scope], t.log.last[scope]), Horizon: min(t.floor, t.log.from),
		Floor: t.floor, Settled: t.settled, Unstored: t.unstored[scope] != nil || t.unstored[whole] != nil,
	}
}

// Advance is like [Register.Alive], and also returns the highest stored epoch at which the object is valid. A
// compaction does not invalidate the object, as long as the tenant's log reaches back to its epoch.
func (r *Register) Advance(tenant string, epoch uint64, scopes ...string) (_ uint64, alive bool) {
	t := r.tenant(tenant)
	t.mu.RLock()
	defer t.mu.RUnlock()
	if epoch < t.floor {
		isPurged := func(scope string) bool { return t.log.last[scope] > epoch }
		if !t.log.covers(epoch) || slices.ContainsFunc(scopes, isPurged) {
			return 0, false
		}
		epoch = t.epoch
	}
	return t.epoch, t.survives(epoch, scopes)
}

// previous returns [Receipt.Previous] for a write that replaces head. The generations that have left the head
// are in t.scopes, because levels.Get has read them.
func (t *tenant) previous(head proto.PurgeRecord, scopes []string) map[string]uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if !t.logged {
		return nil
	}
	previous := make(map[string]uint64, len(scopes))
	for _, scope := range scopes {
		h := t.history(scope)
		previous[scope] = max(h.Last, h.Horizon)
		if head.Floor > t.epoch { // it covers purges that this node has not seen
			previous[scope] = head.Floor
		}
	}
	for _, g := range head.Generations {
		if epoch, ok := previous[g.Scope]; ok {
			previous[g.Scope] = max(epoch, g.Epoch)
		}
	}
	return previous
}
