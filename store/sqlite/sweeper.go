package sqlite

import (
	"context"
	"errors"

	"klatch/store"
)

const (
	// sweepWindow is the number of rows scanned per step, which takes a few milliseconds.
	sweepWindow = 4096

	// sweepRows limits the deletions per transaction, because other writes wait behind it.
	sweepRows = 128

	// maxSkipped limits the number of corrupt windows that one sweep skips.
	maxSkipped = 1000
)

// sweepOnce scans the whole table in small steps, so that it never blocks readers or writers for long. It skips corrupt
// regions.
func (s *Store) sweepOnce(ctx context.Context) error {
	for after, done, skipped := int64(0), false, 0; !done; {
		var rows []int64
		err := s.read(ctx, func(r *reader) (err error) {
			rows, after, done, err = r.expiredRows(after, sweepWindow, s.opts.Now().UnixMilli(), sweepRows)
			return err
		})
		if errors.Is(err, store.ErrCorrupt) && skipped < maxSkipped {
			skipped++
			after += sweepWindow
			continue
		}
		if err != nil {
			return err
		}
		if len(rows) == 0 {
			continue
		}
		w := newWrite()
		w.prepare(verbSweep, 0)
		w.rows = rows
		if _, err := s.submit(ctx, w); err != nil && !errors.Is(err, store.ErrCorrupt) {
			return err
		}
	}
	s.counters.sweeps.Add(1)
	return nil
}
