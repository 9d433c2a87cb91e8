package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"klatch/internal/clock"
	"klatch/internal/concurrency/batch"
	"klatch/store"
	"klatch/store/internal/driver"
)

const (
	// maxWrites and maxBytes cap the batch size, which bounds the latency that other callers' writes add.
	maxWrites = 256
	maxBytes  = 8 << 20
)

// commitFunc commits a batch and finishes its writes.
type commitFunc func(ctx context.Context, conn *pgxpool.Conn, writes []*write)

// runWriter commits the writes of a queue until the store is closed.
func (s *Store) runWriter(queue *batch.Queue[*write], commit commitFunc) {
	defer queue.Close(driver.ErrClosed)
	for {
		select {
		case <-queue.Ready():
			s.writeBatch(queue, commit)
		case <-s.open.Done():
			return
		}
	}
}

// writeBatch commits the next batch of a queue.
func (s *Store) writeBatch(queue *batch.Queue[*write], commit commitFunc) {
	queue.Gather(maxWrites)
	connecting, cancel := context.WithTimeout(context.Background(), s.timeout)
	defer cancel()
	conn, err := s.pool.acquire(connecting)
	// Claim the writes only now, so that callers can withdraw them while the server is unreachable.
	count, size := 0, 0
	writes := queue.Take(nil, func(w *write) bool {
		if count >= maxWrites || size >= maxBytes {
			return false
		}
		count += max(1, len(w.steps))
		size += w.size
		return true
	})
	if err != nil {
		batch.Finish(writes, err)
		return
	}
	defer s.pool.release(conn)
	ctx, cancel := context.WithTimeout(context.Background(), s.timeoutFor(size))
	defer cancel()
	commit(ctx, conn, writes)
}

// commitWrites is the commitFunc for single writes and barriers.
func (s *Store) commitWrites(ctx context.Context, conn *pgxpool.Conn, writes []*write) {
	for len(writes) > 0 {
		changed, err := s.commit(ctx, conn, writes)
		if err == nil {
			s.finishEach(writes, changed)
			return
		}
		var found bool
		if writes, found = refuseCulprits(ctx, conn, writes, err); !found {
			batch.Finish(writes, err)
			return
		}
	}
}

// refuseCulprits fails the writes that have rolled a batch back with err, and returns the rest. found is false if err
// concerns the whole batch.
func refuseCulprits(ctx context.Context, conn *pgxpool.Conn, pending []*write, err error) (rest []*write, found bool) {
	if conflict, ok := errors.AsType[conflictError](err); ok {
		return refuse(pending, err, func(tx *write) bool { return slices.Contains(tx.steps, conflict.step) }), true
	}
	if refused, ok := errors.AsType[pinError](err); ok {
		return refuse(pending, store.ErrReplaced, func(w *write) bool { return w.pin == refused.pin }), true
	}
	if locked, ok := errors.AsType[lockedError](err); ok {
		return refuseLocked(ctx, conn, pending, locked), true
	}
	if code(err) == codeLockTimeout { // on the table or the store ID, which all of them need
		batch.Finish(pending, err)
		return nil, true
	}
	return pending, false
}

// commit applies the writes in one transaction and reports which of them changed a record.
func (s *Store) commit(ctx context.Context, conn *pgxpool.Conn, writes []*write) (changed []bool, err error) {
	if len(writes) == 0 {
		return nil, nil
	}
	// Lock rows in key order to avoid deadlocks.
	slices.SortStableFunc(writes, func(a, b *write) int { return bytes.Compare(a.key, b.key) })
	durable := slices.ContainsFunc(writes, func(w *write) bool { return w.durable })
	if err := s.checkStandby(ctx, conn, durable); err != nil {
		return nil, err
	}
	for again := true; again; again = repeatable(err) && ctx.Err() == nil {
		changed, err = s.send(ctx, conn, writes, durable)
	}
	if err == nil {
		return changed, nil
	}
	if code(err) == codeReadOnly || errors.Is(err, errLate) || errors.Is(err, context.DeadlineExceeded) {
		// Reconnect to find the new primary after a failover and to reread the server's clock.
		s.pool.conns.Reset()
	}
	if err = writeFailed(err); errors.Is(err, store.ErrAmbiguous) {
		s.maybeStalled.Store(true)
	}
	return nil, err
}

// send sends the writes of one transaction.
func (s *Store) send(
	ctx context.Context, conn *pgxpool.Conn, writes []*write, durable bool,
) (changed []bool, err error) {
	server := sessionOf(conn.Conn().PgConn())
	pipeline := &pgx.Batch{}
	begin(ctx, pipeline, server, durable)
	pins := queuePins(pipeline, writes)
	for _, w := range writes {
		if w.sql != "" {
			pipeline.Queue(w.sql, w.args...)
		}
	}
	pipeline.Queue(server.end)
	server.unconfirmed = false
	server.writing.Store(true)
	defer func() { server.writing.Store(conn.Conn().IsClosed()) }()
	results := conn.SendBatch(ctx, pipeline)
	if _, err = results.Exec(); code(err) == codeDivisionByZero {
		err = fmt.Errorf("%w: %w", errLate, err)
	} else if err == nil {
		err = readPins(results, pins)
	}
	wrote := false
	for _, w := range writes {
		var tag pgconn.CommandTag
		if err == nil && w.sql != "" {
			tag, err = results.Exec()
			switch code(err) {
			case codeLockTimeout:
				err = lockedError{err, w}
				pipeline.QueuedQueries = nil // as below
			case codeDivisionByZero:
				err = conflictError{w}
				pipeline.QueuedQueries = nil // or pgx would prepare them again, which takes two round trips
			}
		}
		changed = append(changed, w.sql == "" || tag.RowsAffected() > 0)
		wrote = wrote || tag.RowsAffected() > 0
	}
	var at position
	if err == nil {
		err = at.scan(results.QueryRow(), 1)
	}
	if closed := results.Close(); err == nil { // the commit completes here
		err = closed
	}
	if err == nil && server.unconfirmed {
		err = errUnconfirmed
	}
	if err == nil {
		s.dialer.lineage.observe(at, wrote)
	}
	return changed, err
}

const (
	// checkTime aborts a transaction that arrives after its deadline; otherwise a server resuming from a pause would
	// apply abandoned writes. lock_timeout fails a blocked statement before the client gives up, so that the outcome is
	// unambiguous. A warning is the only sign of a canceled standby wait, so the role's settings must not suppress it.
	checkTime = `SELECT 1 / (clock_timestamp() < $1)::int, set_config('lock_timeout', $2, true),
		set_config('client_min_messages', 'warning', true)`
	checkDurably = checkTime + `, CASE WHEN ` + isRelaxed + ` THEN set_config('synchronous_commit', 'on', true) END`
)

// begin queues the first statement of a transaction.
func begin(ctx context.Context, pipeline *pgx.Batch, server *session, durable bool) {
	sql := checkTime
	if durable {
		sql = checkDurably
	}
	deadline, _ := ctx.Deadline()
	lockTimeout := max(1, time.Until(deadline).Milliseconds()/lockWaitDivisor)
	pipeline.Queue(sql, deadline.Add(server.ahead), strconv.FormatInt(lockTimeout, 10))
}

// finishEach reports each write's outcome to its caller. If a write changed nothing and the reason is unknown, it reads
// the record in the background. The read must follow the commit, because a statement does not see what was committed
// while it waited for a lock.
func (s *Store) finishEach(writes []*write, changed []bool) {
	var losers []*write
	for i, w := range writes {
		switch {
		case changed[i]:
			w.Finish(nil)
		case w.lost != nil:
			w.Finish(w.lost)
		default:
			losers = append(losers, w)
		}
	}
	if len(losers) > 0 {
		s.background.Go(func() { s.explainLosses(losers) })
	}
}

// explainLosses fails each write with ErrNotFound or ErrConflict, depending on whether its record exists.
func (s *Store) explainLosses(losers []*write) {
	current := revisions{}
	err := s.query(context.Background(), 0, current.add, selectRevisions, keysOf(losers))
	for _, w := range losers {
		switch {
		case err != nil:
			w.Finish(err)
		case current.of(w) != store.Absent:
			w.Finish(store.ErrConflict)
		default:
			w.Finish(store.ErrNotFound)
		}
	}
}

// submit queues w and waits for its result. It retries a write that is blocked by a lock until the timeout.
func (s *Store) submit(ctx context.Context, w *write) error {
	if err := driver.Usable(ctx, s.open); err != nil {
		return err
	}
	w.pin = store.PinOf(ctx)
	queue := s.writes
	if w.steps != nil {
		queue = s.transactions
	}
	for began := time.Now(); ; {
		err := queue.Submit(ctx, w)
		if code(err) != codeLockTimeout {
			return err
		}
		pause := time.Since(began) / 2 // each attempt delays a batch
		if time.Since(began)+pause > s.timeout || clock.Sleep(ctx, pause) != nil {
			return fmt.Errorf("another session holds a lock in klatch.records, see pg_stat_activity: %w", err)
		}
	}
}

// refuse fails the writes that match with err, and returns the rest.
func refuse(writes []*write, err error, match func(*write) bool) []*write {
	return slices.DeleteFunc(writes, func(w *write) bool {
		if !match(w) {
			return false
		}
		w.Finish(err)
		return true
	})
}
