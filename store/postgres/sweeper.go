package postgres

import (
	"context"
	"time"
)

const (
	sweepEvery = time.Minute
	// sweepRows limits the deletions per transaction, because it blocks writers of those records.
	sweepRows = 1000
	// sweepTimeout limits one transaction.
	sweepTimeout = 30 * time.Second
)

// sweepExpired deletes expired records, unless another node is already sweeping. It finds them through the hour index,
// which is cheap but may be up to an hour late. It skips records that are being renewed.
const sweepExpired = `WITH me AS MATERIALIZED (SELECT pg_try_advisory_xact_lock(` + lockNumber + `) AS ok),
	old AS MATERIALIZED (
	SELECT key FROM klatch.records WHERE (SELECT ok FROM me)
	AND hour <= now() - interval '1 hour' AND expires <= clock_timestamp()
	ORDER BY hour LIMIT $1 FOR UPDATE SKIP LOCKED)
	DELETE FROM klatch.records r USING old WHERE r.key = old.key`

func (s *Store) sweepOnce(ctx context.Context) error {
	for {
		if deleted, err := s.sweepBatch(ctx); err != nil || deleted < sweepRows {
			return err
		}
	}
}

func (s *Store) sweepBatch(ctx context.Context) (deleted int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	conn, release, err := s.pool.acquireForRead(ctx)
	if err != nil {
		return 0, err
	}
	defer release()
	tag, err := conn.Exec(ctx, sweepExpired, sweepRows)
	return tag.RowsAffected(), err
}
