package sqlite

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/ncruces/go-sqlite3"

	"klatch/internal/concurrency/batch"
	"klatch/internal/platform/disk"
	"klatch/store"
	"klatch/store/internal/driver"
)

const (
	// maxWrites and maxBytes cap the transaction size, which bounds write latency and keeps the log short.
	maxWrites = 1000
	maxBytes  = 8 << 20

	// checkInterval is how often an idle Store checks its files.
	checkInterval = time.Second
	// resetTimeout limits how long resetLog waits for other connections.
	resetTimeout = 50 * time.Millisecond
)

// writer performs all writes of the process by group commit: writes queue up during one fsync and share the next.
type writer struct {
	dialer   *dialer
	file     *files
	now      func() time.Time
	queue    *batch.Queue[*write]
	closing  <-chan struct{}
	counters *counters

	tx    *transaction // nil after a failure; the next transaction opens a new connection
	batch []*write
	last  mark // the newest commit that the writer has seen
	wrote bool // the writer has committed at least once, which starts its epoch
}

// run processes writes until the store is closed, then fails those still queued.
func (w *writer) run() {
	defer w.queue.Close(driver.ErrClosed)
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			_ = w.file.check() // the next write returns the error
		case <-w.queue.Ready():
			w.transact()
		case <-w.closing:
			return
		}
	}
}

func (w *writer) transact() {
	w.queue.Gather(maxWrites)
	err := w.begin()
	w.claim() // only now, so that callers can withdraw writes while begin waits for the lock
	if err == nil {
		err = w.apply()
	}
	for _, write := range w.batch {
		if err != nil {
			write.err = err
		} else {
			w.counters.swept.Add(uint64(write.deleted))
		}
		write.Finish(write.err)
	}
	clear(w.batch)
	w.batch = w.batch[:0]
}

// claim fills the batch from the queue.
func (w *writer) claim() {
	writes, bytes := 0, 0
	w.batch = w.queue.Take(w.batch, func(next *write) bool {
		if writes >= maxWrites || bytes >= maxBytes {
			return false
		}
		writes = writes + 1 + len(next.parts)
		bytes = bytes + len(next.value)
		for _, part := range next.parts {
			bytes += len(part.value)
		}
		return true
	})
}

// begin starts a transaction.
func (w *writer) begin() error {
	err := w.file.check()
	if err == nil && w.tx == nil {
		w.tx, err = newTransaction(context.Background(), w.dialer)
	}
	if err != nil {
		return notWritten(err)
	}
	err = w.tx.start()
	if err == nil {
		err = w.file.checkMark(w.last, w.tx.mark)
	}
	if err != nil {
		w.fail(err)
		return notWritten(err)
	}
	w.last = w.tx.mark
	return nil
}

// apply executes and commits the batch. A returned error applies to every write in it.
func (w *writer) apply() error {
	// Read the clock after the writes were submitted, or records would expire before their TTL.
	w.tx.now = w.now()
	// The counter tracks the clock, so that no CAS repeats if the file is rolled back while nodes cache newer records.
	w.tx.last = max(w.tx.last, firstCAS(w.tx.now))
	for i, write := range w.batch {
		if err := w.tx.apply(write); err != nil {
			w.fail(err)
			if errors.Is(err, sqlite3.CORRUPT) && len(w.batch) > 1 {
				return w.applyWithout(i, err)
			}
			return notWritten(err)
		}
	}
	var epoch uint64
	if !w.wrote {
		epoch = rand.Uint64()
	}
	committing, err := w.tx.finish(epoch)
	if err != nil {
		w.fail(err)
		if committing {
			return commitFailed(err)
		}
		return notWritten(err)
	}
	if !committing {
		return nil
	}
	w.counters.transactions.Add(1)
	return w.committed()
}

// committed verifies that a commit went to the store's current files, and runs a checkpoint if one is due.
func (w *writer) committed() error {
	first := !w.wrote
	w.last = w.tx.mark
	w.wrote = true
	if err := w.file.check(); err != nil {
		return fmt.Errorf("%w: %v", store.ErrAmbiguous, err) // not %w: the cause would mean "not applied"
	}
	switch {
	case first:
		// Checkpoint now, so that a copy made while the store was closed predates the log. If an operator restores that
		// copy to go back in time, the log will not match it.
		w.resetLog()
	case w.checkpointDue():
		_, _, _ = w.tx.conn.WALCheckpoint("main", sqlite3.CHECKPOINT_PASSIVE) // retried after the next commit
	default:
		return nil
	}
	_ = w.file.check() // records the new state of the database file
	return nil
}

func (w *writer) checkpointDue() bool {
	if pages := w.tx.logPages; pages < tightCheckpointPages || pages >= checkpointPages {
		return pages >= checkpointPages
	}
	space, err := disk.SpaceAt(w.dialer.path)
	return err != nil || space.Free < tightDiskBytes
}

// resetLog checkpoints and truncates the log, as far as other connections allow.
func (w *writer) resetLog() {
	brief := w.dialer.busyWait
	brief.bound = min(brief.bound, resetTimeout)
	_ = w.tx.conn.BusyHandler(brief.handler())
	_, _, _ = w.tx.conn.WALCheckpoint("main", sqlite3.CHECKPOINT_TRUNCATE) // the log stays valid if this fails
	_ = w.tx.conn.BusyHandler(w.dialer.busyWait.handler())
}

// applyWithout fails write i with err and retries the rest of the batch in a new transaction, so that one record on a
// corrupt page does not fail unrelated writes.
func (w *writer) applyWithout(i int, err error) error {
	w.batch[i].Finish(unavailable(err))
	w.batch = slices.Delete(w.batch, i, i+1)
	for _, write := range w.batch {
		write.reset()
	}
	if err := w.begin(); err != nil {
		return err
	}
	return w.apply()
}

// fail rolls the transaction back. Unless the file was merely locked, it also closes the connection, whose state is
// then unknown.
func (w *writer) fail(cause error) {
	rolledBack := w.tx.conn.GetAutocommit() || w.tx.rollback.Exec() == nil // SQLite may have done it already
	if rolledBack && errors.Is(cause, sqlite3.BUSY) {
		return
	}
	_ = closeConn(w.tx.conn) // callers get the original error
	w.tx = nil
}

// close closes the connection. Call it after run has returned.
func (w *writer) close() error {
	if w.tx == nil {
		return nil
	}
	return closeConn(w.tx.conn)
}
