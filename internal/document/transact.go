package document

import (
	"context"
	"errors"
	"fmt"

	"klatch/internal/budget"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// Change is one document's part in a transaction. If neither Draft nor Delete is set, only the condition is checked.
type Change struct {
	ID        string
	Condition Condition
	Draft     *Draft // the new content
	Delete    bool
}

// Written is the result of one Change.
type Written struct {
	ID      string
	Version proto.Version // the new version; zero if the document was only checked
	Created bool
}

// maxChanges is the maximum number of documents in a transaction. One store change is reserved for the idempotency
// record.
const maxChanges = store.PortableChanges - 1

type reservationKey struct{}

// WithReservation returns a context that makes Transact reserve memory from held for the documents that it replaces or
// deletes, which it retains until the commit. Without room, Transact returns [budget.ErrExhausted].
func WithReservation(ctx context.Context, held *budget.Reservation) context.Context {
	return context.WithValue(ctx, reservationKey{}, held)
}

// Transact applies all changes atomically, provided that every condition holds at commit time. Each document may appear
// only once. written[i] is the result of changes[i]. unconfirmed covers the deleted documents, as for Delete.
//
// If ctx carries an operation (see [record.WithOperation]), its idempotency record is committed in the same
// transaction. Transact returns record.ErrApplied if the operation was already applied.
//
// Other errors are as for Put. A ConflictError identifies the offending document.
func (m *Manager) Transact(ctx context.Context, changes []Change) (written []Written, unconfirmed []string, err error) {
	if err := m.checkChanges(changes); err != nil {
		return nil, nil, err
	}
	ctx, cancel := record.Detach(ctx)
	defer cancel()
	t, err := m.transact(ctx, changes)
	if err != nil {
		return nil, nil, fmt.Errorf("changing documents: %w", err)
	}
	var deleted []proto.Notification
	for i, c := range changes {
		if c.Delete {
			deleted = append(deleted, proto.Invalidate{Key: m.key(c.ID), Version: t.written[i].Version})
		}
	}
	if len(deleted) > 0 {
		unconfirmed = m.records.Confirm(ctx, deleted...)
	}
	return t.written, unconfirmed, nil
}

// transact commits the changes and sets their expiry timers.
func (m *Manager) transact(ctx context.Context, changes []Change) (t *transaction, err error) {
	err = m.records.Txn(ctx, func(tx *record.Txn) (err error) {
		if t, err = m.prepare(ctx, changes, record.Want{Level: tx.Level}); err != nil {
			if tx.Level != record.Latest {
				return record.ErrStale
			}
			return err
		}
		tx.Require(t.checks...)
		if err := tx.ApplyOnce(ctx, t.written); err != nil {
			return err
		}
		for _, w := range t.writes {
			record.Stage(tx, m.table, w)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, w := range t.writes {
		m.watch(w.Value.ID, w.Value)
	}
	return t, nil
}

func (m *Manager) checkChanges(changes []Change) error {
	if len(changes) > maxChanges {
		return fmt.Errorf("%w: a transaction with %d documents, at most %d are allowed",
			ErrInvalid, len(changes), maxChanges)
	}
	seen := map[string]bool{}
	for _, c := range changes {
		draft := Draft{}
		if c.Draft != nil {
			draft = *c.Draft
		}
		if err := m.check(c.ID, draft); err != nil {
			return fmt.Errorf("document %.80q: %w", c.ID, err)
		}
		if seen[c.ID] {
			return fmt.Errorf("%w: the transaction names %.80q twice", ErrInvalid, c.ID)
		}
		seen[c.ID] = true
	}
	return nil
}

// transaction holds the store writes and checks for one attempt of Transact.
type transaction struct {
	writes  []revisionWrite
	checks  []store.Change
	written []Written
}

// prepare reads the documents and checks the conditions.
func (m *Manager) prepare(ctx context.Context, changes []Change, want record.Want) (*transaction, error) {
	t := &transaction{written: make([]Written, len(changes))}
	held, _ := ctx.Value(reservationKey{}).(*budget.Reservation)
	retained := 0
	for i, c := range changes {
		key := m.key(c.ID)
		base, err := m.table.Get(ctx, key, want)
		var old *revision
		switch {
		case err == nil:
			old = base.Value
		case !errors.Is(err, store.ErrNotFound):
			return nil, err
		}
		exists, err := m.checkCondition(c.ID, old, c.Condition)
		if err != nil {
			return nil, err
		}
		t.written[i].ID = c.ID
		if c.Draft == nil && !c.Delete {
			t.checks = append(t.checks, record.Unchanged(key, base))
			continue
		}
		if held != nil && old != nil {
			retained += old.size
			if !held.Grow(budget.Excess(retained)) {
				return nil, budget.ErrExhausted
			}
		}
		write := m.revise(c.ID, old, exists, c.Draft)
		write.Key, write.Base = key, base
		t.writes = append(t.writes, *write)
		t.written[i].Version = write.Value.Version
		t.written[i].Created = !exists && !c.Delete
	}
	return t, nil
}
