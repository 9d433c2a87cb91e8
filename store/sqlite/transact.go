package sqlite

import (
	"context"
	"fmt"

	"klatch/store"
)

var verbs = map[store.Verb]verb{store.Check: verbCheck, store.Put: verbPut, store.Delete: verbDelete}

// Transact implements store.Store. It shares a group commit with other writes.
func (s *Store) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	if err := store.CheckTransaction(changes); err != nil {
		return nil, err
	}
	parts := make([]*write, len(changes))
	for i, c := range changes {
		parts[i] = s.newWrite(verbs[c.Verb], c.Key, c.Value, c.CAS)
		parts[i].ttl = c.TTL
	}
	w := s.writes.Get().(*write)
	w.prepare(verbTransact, store.Any)
	w.parts = parts
	if _, err := s.submit(ctx, w); err != nil {
		return nil, fmt.Errorf("transact: %w", err)
	}
	written := make([]store.CAS, len(parts))
	for i, part := range parts {
		written[i] = s.recycle(part)
	}
	return written, nil
}

// transact checks all preconditions before making any change. A conflict thus needs no rollback, which would also undo
// the rest of the batch.
func (tx *transaction) transact(w *write) error {
	for _, part := range w.parts {
		if part.cas == store.Any {
			continue
		}
		cas, row, err := tx.find(part.key)
		if err != nil {
			return err
		}
		part.row = row
		if cas != part.cas {
			w.err = store.ErrConflict
			return nil
		}
	}
	for _, part := range w.parts {
		if part.verb == verbCheck {
			continue
		}
		if err := tx.change(part); err != nil {
			return err
		}
	}
	return nil
}
