package intent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"klatch/proto"
	"klatch/store"
)

// optimisticReads is the number of lock-free passes that GetMany makes before it locks the records.
const optimisticReads = 4

// GetMany implements store.Store. If two successive reads of all records find the same revisions, these were current
// between the two (a double collect: Afek et al., "Atomic Snapshots of Shared Memory", 1993). Busy writers can starve
// that, so GetMany then locks the records with a transaction that changes nothing.
func (s *Store) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	if err := store.CheckKeys(keys); err != nil {
		return nil, err
	}
	checks := make([]store.Change, len(keys))
	for i, key := range keys {
		checks[i] = store.Change{Verb: store.Check, Key: key}
	}
	t := s.newTransaction(checks)
	var previous []store.Record
	for range optimisticReads {
		records := make([]store.Record, len(keys))
		err := t.each(true, func(i int) error {
			v, err := s.inspect(ctx, keys[i])
			if records[i] = v.Record; errors.Is(err, store.ErrCorrupt) {
				records[i].Value, err = nil, nil
			}
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("get %d records: %w", len(keys), err)
		}
		if slices.EqualFunc(records, previous, func(a, b store.Record) bool { return a.CAS == b.CAS }) {
			return records, nil
		}
		previous = records
	}
	records, err := t.readLocked(ctx)
	if err != nil { // not %w: a read is never ambiguous
		return nil, fmt.Errorf("get %d records: %w: they keep changing: %v", len(keys), store.ErrUnavailable, err)
	}
	return records, nil
}

// readLocked runs a transaction of unconditional checks and returns the records as read while all were locked.
func (t *transaction) readLocked(ctx context.Context) ([]store.Record, error) {
	if len(t.changes) > maxChanges {
		return nil, fmt.Errorf("at most %d can be locked", maxChanges)
	}
	t.blocking = true
	if _, err := t.run(ctx); err != nil {
		return nil, err
	}
	records := make([]store.Record, len(t.views))
	for i, v := range t.views {
		records[i] = v.Record
	}
	return records, nil
}
