package document

import (
	"context"
	"errors"
	"fmt"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// Change is the part of one document in a transaction. Without Draft and Delete, the transaction leaves the document as it is, and
// only checks the condition.
type Change struct {
	ID        string
	Condition Condition
	Draft     *Draft // the new content
	Delete    bool
}

// Written is what a change has done to one document.
type Written struct {
	ID      string
	Version proto.Version // the new version; zero if the document was only checked
	Created bool
}

// maxChanges is the maximum number of documents in a transaction. The store needs one more change for the memory of an operation.
const maxChanges = store.PortableChanges - 1

// Transact makes all changes in one step, or none if a condition is not met. The condition is still true when the changes are made.
// written has the result of each change, at the same index. Each document may occur once. unconfirmed is about the deleted documents,
// as for Delete.
//
// If ctx has an operation, Transact remembers it in the same step: see [record.WithOperation]. It fails with record.ErrApplied if the operation was
// applied before.
//
// Transact fails with the same errors as Put. A ConflictError names the document.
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
	return t.written, m.finish(ctx, changes, t), nil
}

// transact commits the changes, after revoking the read leases on their documents.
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
		if err := m.revoke(ctx, t.writes); err != nil {
			return err
		}
		for _, w := range t.writes {
			record.Stage(tx, m.table, w)
		}
		return nil
	})
	return t, err
}

func (m *Manager) checkChanges(changes []Change) error {
	if len(changes) > maxChanges {
		return fmt.Errorf("%w: a transaction with %d documents, at most %d are allowed", ErrInvalid, len(changes), maxChanges)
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

// transaction has what the store must do for the changes of Transact.
type transaction struct {
	writes  []record.Write[*revision]
	checks  []store.Change
	written []Written
}

// prepare reads the documents and checks the conditions.
func (m *Manager) prepare(ctx context.Context, changes []Change, want record.Want) (*transaction, error) {
	t := &transaction{written: make([]Written, len(changes))}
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
		exists := old != nil && old.exists(m.records.Now())
		if err := c.Condition.check(c.ID, old, exists); err != nil {
			return nil, err
		}
		t.written[i].ID = c.ID
		if c.Draft == nil && !c.Delete {
			t.checks = append(t.checks, record.Unchanged(key, base))
			continue
		}
		write := m.revise(c.ID, old, exists, c.Draft)
		write.Key, write.Base = key, base
		t.writes = append(t.writes, *write)
		t.written[i].Version, t.written[i].Created = write.Value.record.Version, !exists && !c.Delete
	}
	return t, nil
}

// finish sets the timers of documents that expire, and waits for all nodes to drop their copies of deleted documents.
func (m *Manager) finish(ctx context.Context, changes []Change, t *transaction) (unconfirmed []string) {
	var deleted []proto.Notification
	for i, c := range changes {
		if c.Delete {
			deleted = append(deleted, proto.Invalidate{Key: m.key(c.ID), Version: t.written[i].Version})
		}
	}
	for _, w := range t.writes {
		m.watch(w.Value.record.ID, w.Value)
	}
	if len(deleted) == 0 {
		return nil
	}
	return m.records.Confirm(ctx, deleted...)
}
