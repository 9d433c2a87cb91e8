package postgres

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgxpool"

	"klatch/internal/concurrency/batch"
)

// lockWaitDivisor gives the part of its timeout for which a batch waits for a lock: 50 ms by default, enough for
// another node to commit. Then it goes on without the blocked writes, which their callers submit again.
const lockWaitDivisor = 40

// lockedError identifies the statement that has waited too long for a lock, and so has rolled its batch back.
type lockedError struct {
	error
	step *write
}

func (e lockedError) Unwrap() error { return e.error }

// selectLocked returns those of the keys whose rows are locked. Its own locks need not reach a disk or a standby.
const selectLocked = `SELECT set_config('synchronous_commit', 'off', true), ARRAY(
	SELECT key FROM klatch.records WHERE key = ANY($1) EXCEPT
	SELECT key FROM (SELECT key FROM klatch.records WHERE key = ANY($1) FOR UPDATE SKIP LOCKED) free)`

// refuseLocked fails the writes and transactions that need a locked row, and returns the rest. It finds them all at
// once, because each would otherwise cost the rest another wait.
func refuseLocked(ctx context.Context, conn *pgxpool.Conn, pending []*write, cause lockedError) []*write {
	var keys [][]byte
	row := conn.QueryRow(ctx, selectLocked, keysOf(append(stepsOf(pending), pending...)))
	if err := row.Scan(nil, &keys); err != nil {
		batch.Finish(pending, queryFailed(err))
		return nil
	}
	locked := map[string]bool{string(cause.step.key): true} // the query does not see an uncommitted insert
	for _, key := range keys {
		locked[string(key)] = true
	}
	blocked := func(w *write) bool { return locked[string(w.key)] }
	return refuse(pending, queryFailed(cause), func(w *write) bool {
		return blocked(w) || slices.ContainsFunc(w.steps, blocked)
	})
}
