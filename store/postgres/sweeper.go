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
	for deleted := int64(sweepRows); deleted == sweepRows; {
		limited, cancel := context.WithTimeout(ctx, sweepTimeout)
		tag, err := s.reads.Exec(limited, sweepExpired, sweepRows)
		cancel()
		if err != nil {
			return err
		}
		deleted = tag.RowsAffected()
	}
	return nil
}
