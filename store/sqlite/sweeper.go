package sqlite

import (
	"context"
	"errors"
	"math"

	"github.com/ncruces/go-sqlite3"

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
	for after, skipped := int64(0), 0; after < math.MaxInt64; {
		rows, next, err := s.expiredRows(ctx, after)
		if errors.Is(err, store.ErrCorrupt) && skipped < maxSkipped {
			skipped++
			after += sweepWindow
			continue
		}
		if err != nil {
			return err
		}
		after = next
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

// expiredRows scans up to sweepWindow rows following the row ID after, and returns the IDs of at most sweepRows expired
// ones. next is the row ID after which the scan continues, or math.MaxInt64 at the end of the table.
func (s *Store) expiredRows(ctx context.Context, after int64) (rows []int64, next int64, err error) {
	next = math.MaxInt64
	err = s.query(ctx, `SELECT rowid FROM records WHERE rowid > ?1 ORDER BY rowid LIMIT 1 OFFSET ?2`,
		func(row *sqlite3.Stmt) { next = row.ColumnInt64(0) }, after, int64(sweepWindow-1))
	if err != nil {
		return nil, 0, err
	}
	err = s.query(ctx, `SELECT rowid FROM records WHERE rowid > ?1 AND rowid <= ?2 AND expires <= ?3 LIMIT ?4`,
		func(row *sqlite3.Stmt) { rows = append(rows, row.ColumnInt64(0)) },
		after, next, s.opts.Now().UnixMilli(), int64(sweepRows))
	if len(rows) == sweepRows {
		next = rows[sweepRows-1]
	}
	return rows, next, err
}
