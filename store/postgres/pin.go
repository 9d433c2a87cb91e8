package postgres

import (
	"slices"

	"github.com/jackc/pgx/v5"

	"klatch/store"
)

// A pinned transaction holds a shared advisory lock from its check until it commits; a Put of the store ID takes the
// lock exclusively. Unlike FOR SHARE, this avoids writing to a row that all transactions use. The check is a separate
// statement, because a statement does not see what was committed while it waited for a lock.
const (
	lockIDShared    = `SELECT pg_advisory_xact_lock_shared(` + lockNumber + `, 1)`
	lockIDExclusive = `SELECT pg_advisory_xact_lock(` + lockNumber + `, 1)`
	checkPin        = `SELECT 1 / count(*) FROM klatch.records WHERE key = $1 AND value = $2`
)

// pinError identifies the pin that caused a transaction to roll back.
type pinError struct{ pin store.Pin }

func (pinError) Error() string { return store.ErrReplaced.Error() }
func (pinError) Unwrap() error { return store.ErrReplaced }

// queuePins queues the statements that enforce the pins of the writes. It returns the pin that each statement checks,
// which is zero for the lock.
func queuePins(batch *pgx.Batch, writes []*write) (checks []store.Pin) {
	switch {
	case slices.ContainsFunc(writes, func(w *write) bool { return w.changesID }):
		batch.Queue(lockIDExclusive)
	case slices.ContainsFunc(writes, func(w *write) bool { return w.pin != store.Pin{} }):
		batch.Queue(lockIDShared)
	default:
		return nil
	}
	checks = []store.Pin{{}}
	for _, w := range writes {
		if !slices.Contains(checks, w.pin) {
			checks = append(checks, w.pin)
			batch.Queue(checkPin, []byte(w.pin.Key().Wire()), []byte(w.pin.ID))
		}
	}
	return checks
}

// readPins reads the results of the statements queued by queuePins.
func readPins(results pgx.BatchResults, checks []store.Pin) error {
	for _, pin := range checks {
		if _, err := results.Exec(); code(err) == codeDivisionByZero {
			return pinError{pin}
		} else if err != nil {
			return err
		}
	}
	return nil
}
