package purge

import (
	"context"
	"slices"
	"sort"

	"klatch/proto"
)

// This file serves the objects of other processes, which receive no notifications. Such a process asks what has been
// purged since the epoch that it knows. So that the reply costs no more than its length, the node keeps a *log* of
// each tenant that Options.Logged selects: its recent generations, in the order of their epochs.

// loggedCompactions is the length of a log, in multiples of Options.MaxGenerations. A log thus reaches further back
// than the store's record, and still covers a slow fetch that a compaction has overtaken.
const loggedCompactions = 4

// log has the last generation of each scope that was purged after the epoch from, and some earlier ones.
type log struct {
	limit   int // of the length; zero if the tenant keeps no log
	from    uint64
	entries []logEntry
	last    map[string]uint64 // the highest epoch of each scope in entries
}

type logEntry struct {
	scope string
	epoch uint64
}

// add appends the generations of a record that this node has not seen. known and floor are those of the tenant before
// it merges the record.
func (l *log) add(record proto.PurgeRecord, known, floor uint64) {
	if l.limit == 0 {
		return
	}
	// A higher floor usually comes from a compaction of generations that the log already has. But the log must start
	// again after a purge of the whole tenant, or if generations were compacted before this node had seen them.
	if record.Floor > floor && (record.Floor > known || record.Floor == record.Epoch) {
		l.from = max(record.Floor, known)
		l.entries = nil
		clear(l.last)
	}
	for _, g := range record.Generations {
		if g.Epoch > known {
			l.entries = append(l.entries, logEntry{g.Scope, g.Epoch})
			l.last[g.Scope] = g.Epoch
		}
	}
	if excess := len(l.entries) - l.limit; excess > 0 {
		for _, e := range l.entries[:excess] {
			if l.last[e.scope] == e.epoch {
				delete(l.last, e.scope)
			}
		}
		l.from = l.entries[excess-1].epoch
		l.entries = l.entries[excess:]
	}
}

// covers reports whether the log has all purges after epoch.
func (l *log) covers(epoch uint64) bool { return l.limit > 0 && epoch >= l.from }

// purgedAfter returns the generations above epoch of the wanted scopes, unless there are more than MaxScopes.
func (l *log) purgedAfter(epoch uint64, wanted func(string) bool) (purged map[string]uint64, tooMany bool) {
	first := sort.Search(len(l.entries), func(i int) bool { return l.entries[i].epoch > epoch })
	for _, e := range l.entries[first:] {
		if !wanted(e.scope) {
			continue
		}
		if purged == nil {
			purged = map[string]uint64{}
		}
		purged[e.scope] = e.epoch
		if len(purged) > MaxScopes {
			return nil, true
		}
	}
	return purged, false
}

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

// Changes is what has been purged between two epochs.
type Changes struct {
	Epoch    uint64            // the later one
	Purged   map[string]uint64 // the last generation of each scope
	Unstored []string          // the scopes whose purge has failed, and has no generation yet
	// AllPurged and AllUnstored take the place of those lists if the scopes are unknown or too many.
	AllPurged, AllUnstored bool
}

// Changes returns what has been purged between since and the [Register.Current] epoch, up to MaxScopes of each kind. It
// lists only the scopes for which wanted returns true.
func (r *Register) Changes(
	ctx context.Context, tenant string, since uint64, wanted func(string) bool,
) (Changes, error) {
	if _, err := r.Current(ctx, tenant); err != nil {
		return Changes{}, err
	}
	t := r.tenant(tenant)
	t.mu.RLock()
	defer t.mu.RUnlock()
	changes := Changes{Epoch: t.epoch, AllPurged: true}
	if t.log.covers(since) {
		changes.Purged, changes.AllPurged = t.log.purgedAfter(since, wanted)
	}
	for scope := range t.unstored {
		if scope == whole || len(changes.Unstored) > MaxScopes {
			break
		}
		if wanted(scope) {
			changes.Unstored = append(changes.Unstored, scope)
		}
	}
	if t.unstored[whole] != nil || len(changes.Unstored) > MaxScopes {
		changes.Unstored, changes.AllUnstored = nil, true
	}
	return changes, nil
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
	if t.log.limit == 0 {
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
