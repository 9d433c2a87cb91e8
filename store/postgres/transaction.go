package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"klatch/internal/concurrency/batch"
	"klatch/store"
	"klatch/store/internal/driver"
)

// Transact implements store.Store. Concurrent transactions share a commit.
func (s *Store) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	if err := store.CheckTransaction(changes); err != nil || len(changes) == 0 {
		return nil, err
	}
	tokens := make([]store.CAS, len(changes))
	tx := &write{}
	for i, c := range changes {
		steps := newSteps(c)
		if c.Verb == store.Put {
			tokens[i] = steps[0].token
		}
		steps[0].pin = store.PinOf(ctx)
		steps[0].condition = c.CAS
		for _, step := range steps {
			step.checks = c.Verb == store.Check
		}
		tx.size += len(c.Value)
		tx.steps = append(tx.steps, steps...)
	}
	if err := s.submit(ctx, tx); err != nil {
		return nil, fmt.Errorf("transaction of %d records: %w", len(changes), err)
	}
	return tokens, nil
}

// conflictError identifies the step whose precondition has rolled a batch back.
type conflictError struct{ step *write }

func (conflictError) Error() string { return store.ErrConflict.Error() }
func (conflictError) Unwrap() error { return store.ErrConflict }

// commitTransactions is the commitFunc for transactions. A failed precondition triggers a division by zero, which rolls
// back all of them, so the others are sent again. Every round finishes at least one.
//
// While conflicts are frequent, as under overload, it reads the revisions first. That takes a round trip, but each
// conflict would take one too, with all the values.
func (s *Store) commitTransactions(ctx context.Context, conn *pgxpool.Conn, pending []*write) {
	for len(pending) > 0 {
		before := len(pending)
		if before > 1 && s.conflicts.frequent() {
			pending = refuseOutdated(ctx, conn, pending)
		}
		group, rest := splitIndependent(pending)
		_, err := s.commit(ctx, conn, stepsOf(group))
		s.conflicts.add(len(pending) < before || len(rest) > 0 || errors.Is(err, store.ErrConflict))
		if err == nil {
			batch.Finish(group, nil)
			pending = rest
			continue
		}
		var found bool
		if pending, found = refuseCulprits(ctx, conn, pending, err); !found {
			batch.Finish(group, err)
			batch.Finish(rest, fmt.Errorf("%w: an earlier commit has failed: %v", store.ErrUnavailable, err))
			return
		}
	}
}

// conflictHistory has a bit for each of the last rounds of transactions, which is set if the round had a conflict.
type conflictHistory uint8

func (h *conflictHistory) add(conflict bool) {
	*h <<= 1
	if conflict {
		*h |= 1
	}
}

func (h *conflictHistory) frequent() bool { return bits.OnesCount8(uint8(*h)) >= 2 }

// splitIndependent returns transactions that can share a commit, and the rest. No precondition in the group depends on
// a change in it, which may yet be rolled back. No shared lock is upgraded, which could deadlock with another node.
func splitIndependent(pending []*write) (group, rest []*write) {
	last := map[string]*write{} // the group's last step on each key
	depends := func(step *write) bool {
		switch before := last[string(step.key)]; {
		case before == nil:
			return false
		case before.checks:
			return !step.checks
		default:
			return step.condition != store.Any
		}
	}
	for _, tx := range pending {
		if slices.ContainsFunc(tx.steps, depends) {
			rest = append(rest, tx)
			continue
		}
		group = append(group, tx)
		for _, step := range tx.steps {
			last[string(step.key)] = step
		}
	}
	return group, rest
}

// refuseOutdated fails the transactions whose preconditions do not hold now, and returns the rest.
func refuseOutdated(ctx context.Context, conn *pgxpool.Conn, pending []*write) []*write {
	current := revisions{}
	rows, err := conn.Query(ctx, selectRevisions, keysOf(stepsOf(pending)))
	if err != nil {
		batch.Finish(pending, queryFailed(err))
		return nil
	}
	defer rows.Close()
	for err == nil && rows.Next() {
		err = current.add(rows)
	}
	if err := cmp.Or(err, rows.Err()); err != nil {
		batch.Finish(pending, queryFailed(err))
		return nil
	}
	outdated := func(step *write) bool { return driver.Check(step.condition, current.of(step)) != nil }
	return refuse(pending, store.ErrConflict, func(tx *write) bool { return slices.ContainsFunc(tx.steps, outdated) })
}

func stepsOf(transactions []*write) (steps []*write) {
	for _, tx := range transactions {
		steps = append(steps, tx.steps...)
	}
	return steps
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
