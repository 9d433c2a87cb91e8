package sqlite

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"klatch/store"
)

const (
	// sweepWindow is how many rows the sweeper reads at a time. This takes a few milliseconds.
	sweepWindow = 4096

	// sweepRows limits the deletions in one transaction, because other writes have to wait for the transaction.
	sweepRows = 128

	// maxSkipped is how many windows a sweep skips because the file is damaged there.
	maxSkipped = 1000
)

// sweep deletes expired records once per SweepInterval, until ctx ends.
func (s *Store) sweep(ctx context.Context) {
	ticker := time.NewTicker(s.opts.SweepInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if err := s.sweepOnce(ctx); err != nil && ctx.Err() == nil {
			s.opts.Logger.Warn("expired records were not deleted; the next sweep tries again",
				zap.String("path", s.path), zap.Error(err))
		}
	}
}

// sweepOnce scans the whole table in small steps, so that no reader or writer waits long. It skips damaged parts of the table.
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
