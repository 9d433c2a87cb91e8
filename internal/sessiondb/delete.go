package sessiondb

import (
	"cmp"
	"context"
	"errors"

	"klatch/internal/record"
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
	deleted, err := m.DeleteWith(ctx, id, DeleteOptions{})
	return deleted.Unconfirmed, err
}

// DeleteOptions configures [Manager.DeleteWith].
type DeleteOptions struct {
	// Proof is that of the request's earlier read. The deletion follows the rotations since then.
	Proof string
	// IfMatch, unless zero, is the required version. Another results in a ConflictError, and none in ErrNotFound.
	IfMatch proto.Version
	// Handled means that the caller does the work of the session's listener itself. If there is a listener, the session
	// is queued as that caller's [Claim]. All callers but the one that ends it get ErrNotFound.
	Handled bool
}

// Deleted is the result of [Manager.DeleteWith].
type Deleted struct {
	Unconfirmed []string // as for Delete
	Receipt     string   // of the claim, after a handled deletion
}

// DeleteWith is like Delete, with options.
func (m *Manager) DeleteWith(ctx context.Context, id string, opts DeleteOptions) (Deleted, error) {
	d := &deletion{DeleteOptions: opts, began: m.Begin(m.records.Now())}
	unconfirmed, err := m.delete(ctx, id, d)
	if opts.IfMatch == 0 && !opts.Handled && errors.Is(err, ErrNotFound) {
		err = nil
	}
	return Deleted{Unconfirmed: unconfirmed, Receipt: d.receipt}, err
}

// deletion describes a request to end a session.
type deletion struct {
	DeleteOptions
	began   proto.Version
	receipt string // set by a handled deletion
}

// delete ends a session and notifies all nodes.
func (m *Manager) delete(ctx context.Context, id string, d *deletion) (unconfirmed []string, err error) {
	if !ValidID(id) {
		return nil, ErrNotFound
	}
	ctx, cancel := record.Detach(monitor.WithLane(ctx, monitor.ReleaseLane))
	defer cancel()
	barrier := store.NewBarrier(m.records.Store)
	target := &storedRevision{Value: newRevision(m.key(id), &proto.Session{}), CAS: store.Any} // if it is unreadable
	_, err = m.transact(ctx, func(tx *txn) error {
		tx.CallerPropagates = true
		entry, err := m.fetch(ctx, m.key(id), m.want(tx.Level))
		records := chain{entry}
		if err == nil && accessTo(entry.Value, d.began, d.Proof) != mayRead {
			records, err = m.follow(ctx, entry, tx.Level)
		}
		if err != nil {
			return err
		}
		if last := records.last().Value; last.isTombstone() {
			target = records.last()
			return ErrNotFound
		}
		if err := checkVersion(entry.Value.Session, d.IfMatch); err != nil {
			return tx.refuse(err)
		}
		target = records.last()
		if tx.starved() && d.IfMatch == 0 { // whoever has stolen the session must not be able to hold off its end
			target = &storedRevision{Value: target.Value, CAS: store.Any}
		}
		if d.Handled && target.Value.listened() {
			tx.claimedUntil = m.Now().Add(claimTimeout)
			d.receipt = noticeName(tx.claimedUntil, target.Value.key.ID)
		}
		tx.stageEnd(target, m.tombstone(target.Value), proto.Destroyed)
		return tx.ApplyOnce(ctx, nil)
	})
	switch {
	case errors.Is(err, store.ErrNoSpace), errors.Is(err, ErrCorrupt):
		if d.IfMatch == 0 || target.CAS != store.Any {
			err = m.erase(ctx, target, proto.Destroyed)
		}
		if errors.Is(err, store.ErrConflict) && ctx.Err() == nil { // the cache entry was stale, and has been dropped
			return m.delete(ctx, id, d)
		}
	case errors.Is(err, ErrNotFound), errors.Is(err, record.ErrApplied):
		// An earlier attempt with an unknown outcome may have done the work.
		err = cmp.Or(record.AwaitDurable(ctx, barrier), ErrNotFound)
	}
	if err != nil && !errors.Is(err, ErrNotFound) {
		return nil, err
	}
	if d.Handled && target.Value.End != nil { // only a grace period has ended
		err = ErrNotFound
	}
	gone := proto.Invalidate{Key: target.Value.key, Version: m.Begin(m.records.Now()), Dead: true}
	m.table.Invalidate(gone) // an unconditional write may have replaced a higher version
	return m.records.Confirm(ctx, gone), err
}
