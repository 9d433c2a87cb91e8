package sessiondb

import (
	"cmp"
	"context"
	"errors"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

// Delete destroys a session on all nodes, without waiting for its lock. Deleting a nonexistent session is not an error.
// If the ID has already been rotated, Delete ends only its grace period.
//
// Delete waits up to one second for all live nodes to invalidate their cache entries, and returns the names of those
// that did not confirm. Within three seconds, such nodes revalidate their entries against the store.
func (m *Manager) Delete(ctx context.Context, id string) (unconfirmed []string, err error) {
	deleted, err := m.DeleteWith(ctx, id, rules.DeleteOptions{})
	return deleted.Unconfirmed, err
}

// Deleted is the result of [Manager.DeleteWith].
type Deleted struct {
	Unconfirmed []string // as for Delete
	Receipt     string   // for [Listeners.Acknowledge], if DeleteOptions.Handled has resulted in a claim
	Last        *Session // what the session was when this call ended it; nil if it had ended already
	// Intact means that Last had the given ID, and that no other request was holding its lock or may have changed it.
	// Of several concurrent logouts, at most one gets it, so that one can move values to a new session.
	Intact bool
}

// DeleteWith is like Delete, with options.
func (m *Manager) DeleteWith(ctx context.Context, id string, opts rules.DeleteOptions) (Deleted, error) {
	deleted, err := m.delete(ctx, id, rules.Deletion{DeleteOptions: opts, Began: m.Sessions.Begin(m.Now())})
	if opts.IfMatch == 0 && !opts.Handled && errors.Is(err, rules.ErrNotFound) {
		err = nil
	}
	return deleted, err
}

// delete ends a session and notifies all nodes.
func (m *Manager) delete(ctx context.Context, id string, d rules.Deletion) (Deleted, error) {
	if !rules.ValidID(id) {
		return Deleted{}, rules.ErrNotFound
	}
	ctx, cancel := record.Detach(monitor.ForLogout(ctx))
	defer cancel()
	barrier := store.NewBarrier(m.Records.Store)
	p, _, err := m.Sessions.Run(ctx,
		func(level Level) (rules.Fetched, error) {
			read, err := m.ReadChain(ctx, id, "", level)
			if err != nil {
				return read, err
			}
			return read, m.endTokenBeforeDelete(ctx, read, d)
		},
		func(read rules.Fetched) (rules.Plan, error) { return m.Rules().Delete(read, d) })

	target := table.EntryOf(p.Unchanged)
	if len(p.Sessions) > 0 {
		target = table.EntryOf(p.Sessions[0].Base)
	} else if target == nil { // the record is missing or unreadable
		target = &table.Entry{Value: rules.NewRevision(m.Key(id), &proto.Session{}), CAS: store.Any}
	}
	switch {
	case err == nil && p.Repeated:
		err = rules.ErrNotFound
	case errors.Is(err, store.ErrNoSpace), errors.Is(err, rules.ErrCorrupt):
		p.Intact = false
		if d.IfMatch == 0 || target.CAS != store.Any {
			err = m.Sessions.Erase(ctx, target, proto.Destroyed)
		}
		// Package store/intent reads a record before a conditional delete, and a Couchbase bucket that is out of memory
		// may refuse even that read. An unconditional delete works without it.
		if errors.Is(err, store.ErrNoSpace) && d.IfMatch == 0 && target.CAS != store.Any {
			err = m.Sessions.Erase(ctx, &table.Entry{Value: target.Value, CAS: store.Any}, proto.Destroyed)
		}
		if errors.Is(err, store.ErrConflict) && ctx.Err() == nil { // the cache entry was stale, and has been dropped
			return m.delete(ctx, id, d)
		}
		if err == nil {
			m.Sessions.AnnounceEnd(target.Value)
		}
	case errors.Is(err, rules.ErrNotFound), errors.Is(err, record.ErrApplied):
		// An earlier attempt with an unknown outcome may have done the work.
		err = cmp.Or(record.AwaitDurable(ctx, barrier), rules.ErrNotFound)
	}
	if err != nil && !errors.Is(err, rules.ErrNotFound) {
		return Deleted{}, err
	}
	if d.Handled && !target.Value.IsLive() { // the ID had already ended, so this caller has not ended the session
		err = rules.ErrNotFound
	}
	gone := proto.Invalidate{Key: target.Value.Key, Version: m.Records.Clock.Read(m.Now()), Dead: true}
	// An unconditional write may have replaced a revision with a higher version than the tombstone's, which this node
	// would otherwise keep in its cache.
	m.Sessions.Handle.Invalidate(gone)
	deleted := Deleted{Unconfirmed: m.Records.Confirm(ctx, gone), Receipt: p.Receipt}
	if len(p.Sessions) > 0 && target.Value.IsLive() {
		deleted.Last = View(target)
		deleted.Intact = p.Intact && err == nil
	}
	return deleted, err
}
