package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/storage/driver"
	"klatch/store"
)

// Transact implements store.Store. The changes are sent as one batch. A failed precondition triggers a division by
// zero, which rolls the batch back.
func (s *Store) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	if err := store.CheckTransaction(changes); err != nil {
		return nil, err
	}
	tokens := make([]store.CAS, len(changes))
	size := 0
	var writes []*write
	for i, c := range changes {
		steps := newSteps(c)
		if c.Verb == store.Put {
			tokens[i] = steps[0].token
		}
		steps[0].pin = store.PinOf(ctx)
		size += len(c.Value)
		writes = append(writes, steps...)
	}
	if err := driver.Usable(ctx, s.open); err != nil {
		return nil, err
	}
	ctx, cancel := s.limit(ctx, size)
	defer cancel()
	conn, err := s.dialer.acquire(ctx, s.reads)
	if err != nil {
		return nil, err
	}
	defer conn.Release()
	_, err = s.commit(ctx, conn, writes)
	if code(err) == codeDivisionByZero && !errors.Is(err, errLate) {
		err = store.ErrConflict
	}
	if err != nil {
		return nil, fmt.Errorf("transaction of %d records: %w", len(changes), err)
	}
	return tokens, nil
}

// newSteps returns the statements for one change.
func newSteps(c store.Change) []*write {
	switch {
	case c.Verb == store.Put:
		return []*write{newPut(c.Key, c.Value, c.PutOptions).required(c.CAS)}
	case c.Verb == store.Delete:
		return []*write{newDelete(c.Key, c.CAS).required(c.CAS)}
	case c.CAS == store.Absent:
		// PostgreSQL cannot lock a row that does not exist, so insert it and delete it again.
		put := newPut(c.Key, nil, store.PutOptions{CAS: store.Absent, TTL: time.Minute})
		return []*write{put.required(c.CAS), newDelete(c.Key, put.token)}
	}
	key := []byte(c.Key.Wire())
	return []*write{{key: key, sql: checkExact, args: []any{key, int64(c.CAS)}}}
}

// checkExact locks the record until the transaction ends. FOR KEY SHARE is too weak, because it allows updates.
const checkExact = `WITH r AS (SELECT 1 FROM klatch.records WHERE key = $1 AND cas = $2 AND ` + live + ` FOR SHARE) ` +
	`SELECT 1 / count(*) FROM r`

// required makes the transaction fail if w changes no record. It does nothing if w has no condition.
func (w *write) required(condition store.CAS) *write {
	if condition != store.Any {
		w.sql = `WITH w AS (` + w.sql + ` RETURNING 1) SELECT 1 / count(*) FROM w`
	}
	return w
}
