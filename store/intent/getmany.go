package intent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"klatch/proto"
	"klatch/store"
)

const (
	// hotRevisions is the number of revisions of a record that GetMany must see before it treats the record as hot.
	hotRevisions = 3
	// optimisticPasses is the number of passes after which GetMany locks all records, if there are few enough.
	optimisticPasses = 6
	// maxPasses is the number of passes after which GetMany gives up.
	maxPasses = 16
)

// GetMany implements store.Store. It reads the records repeatedly. If two successive passes find the same revision of
// a record, that revision was current at every instant between the two reads (a double collect: Afek et al., "Atomic
// Snapshots of Shared Memory", 1993).
//
// A hot record, one that keeps changing, would starve that. Each pass therefore first reads the hot records atomically,
// and then the others. If the others are unchanged, all records were current at the instant of the atomic read.
func (s *Store) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	if err := store.CheckKeys(keys); err != nil {
		return nil, err
	}
	records, revisions := make([]store.Record, len(keys)), make([]int, len(keys))
	for pass := range maxPasses {
		var hot []int // indexes into keys
		for i, seen := range revisions {
			if seen >= hotRevisions || pass >= optimisticPasses && len(keys) <= maxChanges {
				hot = append(hot, i)
			}
		}
		if len(hot) > maxChanges {
			hot = nil // too many to lock, but the writes may stop
		}
		if err := s.readAtomically(ctx, keys, hot, records); err != nil {
			return nil, fmt.Errorf("get %d records: %w", len(keys), err)
		}
		before := slices.Clone(revisions)
		err := concurrently(len(keys), func(i int) error {
			if _, isHot := slices.BinarySearch(hot, i); isHot {
				return nil
			}
			record, err := s.read(ctx, keys[i])
			if record.CAS != records[i].CAS {
				records[i] = record
				revisions[i]++
			}
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("get %d records: %w", len(keys), err)
		}
		if slices.Equal(revisions, before) || !store.NeedsSnapshot(ctx) {
			return records, nil
		}
	}
	return nil, fmt.Errorf("get %d records: %w: they keep changing, and at most %d can be locked",
		len(keys), store.ErrUnavailable, maxChanges)
}

// read returns a record in the form that GetMany reports it.
func (s *Store) read(ctx context.Context, key proto.Key) (store.Record, error) {
	v, err := s.inspect(ctx, key)
	if errors.Is(err, store.ErrCorrupt) {
		return store.Record{CAS: v.CAS}, nil
	}
	return v.Record, err
}

// readAtomically reads the keys at the given indexes into records, all at one instant. If there are several, it locks
// them with a transaction that changes nothing.
func (s *Store) readAtomically(ctx context.Context, keys []proto.Key, indexes []int, records []store.Record) error {
	if len(indexes) <= 1 {
		var err error
		for _, i := range indexes {
			records[i], err = s.read(ctx, keys[i])
		}
		return err
	}
	var checks []store.Change
	for _, i := range indexes {
		checks = append(checks, store.Change{Verb: store.Check, Key: keys[i]})
	}
	t := s.newTransaction(checks)
	t.ordered = len(checks)
	if _, err := t.run(ctx); err != nil { // not %w: a read is never ambiguous
		return fmt.Errorf("%w: they keep changing: %v", store.ErrUnavailable, err)
	}
	for n, i := range indexes {
		records[i] = t.views[n].Record
		records[i].Value = slices.Clone(records[i].Value) // the transaction has yet to write it back
	}
	return nil
}
