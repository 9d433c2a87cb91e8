package sqlite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ncruces/go-sqlite3"

	"klatch/store"
)

// transaction is the writer's connection and the state of its open transaction.
type transaction struct {
	conn *sqlite3.Conn
	log  *logFile

	begin, commit, rollback *sqlite3.Stmt
	readLast, writeLast     *sqlite3.Stmt
	readCookie              *sqlite3.Stmt
	replace, upsert, insert *sqlite3.Stmt // puts with an exact CAS, Any and Absent
	replaceRow              *sqlite3.Stmt // a put whose precondition has been checked
	remove, sweep           *sqlite3.Stmt
	current, matches        *sqlite3.Stmt

	now      time.Time
	last     int64 // the CAS of the last write
	mark     mark  // mark of the last commit
	logPages int   // the length of the log after the last commit
	changed  bool
	pin      store.Pin // pin verified by the previous write in this transaction
}

// Parameters: ?1 key, ?2 now, ?3 required CAS, ?4 new CAS, ?5 expires, ?6 value, ?7 sum. SQLite allows binding a
// parameter that a statement does not use, if the statement uses a higher one.
const (
	live = `(expires IS NULL OR expires > ?2)`

	sqlReplace = `UPDATE records SET cas = ?4, expires = ?5, sum = ?7, value = ?6 ` +
		`WHERE key = ?1 AND cas = ?3 AND ` + live
	// ?3 is the row ID here.
	sqlReplaceRow = `UPDATE records SET cas = ?4, expires = ?5, sum = ?7, value = ?6 WHERE rowid = ?3`

	sqlInsert = `INSERT INTO records (key, cas, expires, sum, value) VALUES (?1, ?4, ?5, ?7, ?6)
		ON CONFLICT (key) DO UPDATE
		SET cas = excluded.cas, expires = excluded.expires, sum = excluded.sum, value = excluded.value`
	sqlInsertAbsent = sqlInsert + ` WHERE records.expires <= ?2`
	sqlRemove       = `DELETE FROM records WHERE key = ?1 AND (cas = ?3 OR ?3 = 0) AND ` + live // 0 is store.Any
	sqlCurrent      = `SELECT cas, rowid FROM records WHERE key = ?1 AND ` + live
	sqlMatches      = `SELECT 1 FROM records WHERE key = ?1 AND value = ?2`
	sqlSweep        = `DELETE FROM records WHERE rowid = ?1 AND expires <= ?2`
	sqlReadLast     = `SELECT last, mark FROM sequence`
	sqlWriteLast    = `UPDATE sequence SET last = ?1, mark = ?2`
)

// newTransaction opens the writer's connection. ctx applies only to opening it, not to later transactions.
func newTransaction(ctx context.Context, d *dialer) (*transaction, error) {
	conn, err := d.dialWriter()
	if err != nil {
		return nil, err
	}
	conn.SetInterrupt(ctx)
	defer conn.SetInterrupt(context.Background())
	if err := prepareFile(conn, d.firstCAS); err != nil {
		return nil, errors.Join(err, closeConn(conn))
	}
	tx := &transaction{conn: conn}
	conn.WALHook(func(_ *sqlite3.Conn, _ string, pages int) error { // replaces the automatic checkpoints
		tx.logPages = pages
		return nil
	})
	err = statements(conn, map[**sqlite3.Stmt]string{
		&tx.begin: `BEGIN IMMEDIATE`, &tx.commit: `COMMIT`, &tx.rollback: `ROLLBACK`,
		&tx.readLast: sqlReadLast, &tx.writeLast: sqlWriteLast, &tx.readCookie: `PRAGMA schema_version`,
		&tx.replace: sqlReplace, &tx.upsert: sqlInsert, &tx.insert: sqlInsertAbsent,
		&tx.replaceRow: sqlReplaceRow, &tx.remove: sqlRemove, &tx.sweep: sqlSweep,
		&tx.current: sqlCurrent, &tx.matches: sqlMatches,
	})
	if err == nil {
		tx.log, err = logOf(conn)
	}
	if err != nil {
		return nil, errors.Join(err, closeConn(conn))
	}
	return tx, nil
}

// start begins a transaction, waiting for any writer in another process.
func (tx *transaction) start() error {
	if err := tx.begin.Exec(); err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	tx.changed = false
	tx.pin = store.Pin{}
	if tx.readLast.Step() {
		tx.last = tx.readLast.ColumnInt64(0)
		tx.mark = decodeMark(tx.readLast.ColumnRawBlob(1))
	}
	if err := tx.readLast.Reset(); err != nil {
		return fmt.Errorf("read the sequence: %w", err)
	}
	return nil
}

// finish ends the transaction, committing it if it changed anything. committing reports whether COMMIT was executed, in
// which case an error may be ambiguous; see commitFailed. The commit belongs to epoch, or to the current one if epoch
// is 0.
func (tx *transaction) finish(epoch uint64) (committing bool, err error) {
	if !tx.changed {
		return false, tx.rollback.Exec()
	}
	m := &tx.mark
	m.Previous = m.Current
	m.Current = commit{Epoch: cmp.Or(epoch, m.Current.Epoch), Count: m.Current.Count + 1}
	if tx.readCookie.Step() {
		m.Cookie = uint32(tx.readCookie.ColumnInt64(0))
	}
	err = errors.Join(tx.readCookie.Reset(), tx.writeLast.BindInt64(1, tx.last), tx.writeLast.BindBlob(2, m.encode()))
	if err == nil {
		err = tx.writeLast.Exec()
	}
	if err != nil {
		return false, fmt.Errorf("write the sequence: %w", err)
	}
	return true, tx.log.commit(tx.commit.Exec)
}

// apply executes one write. A failed precondition is recorded in w.err and does not affect the transaction. A returned
// error fails the whole transaction.
func (tx *transaction) apply(w *write) error {
	if err := tx.checkPin(w); err != nil || w.err != nil {
		return err
	}
	return tx.change(w)
}

// checkPin sets w.err if the pin of w does not match. Consecutive writes with the same pin share one read.
func (tx *transaction) checkPin(w *write) error {
	known := tx.pin
	tx.pin = store.Pin{}
	if w.pin == (store.Pin{}) {
		return nil
	}
	key := w.pin.Key().Wire()
	if w.pin != known {
		if err := errors.Join(tx.matches.BindText(1, key), tx.matches.BindBlob(2, []byte(w.pin.ID))); err != nil {
			return err
		}
		found := tx.matches.Step()
		if err := tx.matches.Reset(); err != nil {
			return err
		}
		if !found {
			w.err = store.ErrReplaced
			return nil
		}
	}
	if w.verb != verbTransact && string(w.key) != key { // otherwise w may change the ID
		tx.pin = w.pin
	}
	return nil
}

func (tx *transaction) change(w *write) error {
	switch w.verb {
	case verbPut:
		return tx.put(w)
	case verbDelete:
		return tx.delete(w)
	case verbTransact:
		return tx.transact(w)
	default:
		return tx.sweepRows(w)
	}
}

func (tx *transaction) put(w *write) error {
	stmt := tx.replace
	match := int64(w.cas)
	switch {
	case w.cas == store.Any:
		stmt = tx.upsert
	case w.cas == store.Absent:
		stmt = tx.insert
	case w.row != 0:
		stmt = tx.replaceRow
		match = w.row
	}
	err := errors.Join(
		stmt.BindRawText(1, w.key),
		stmt.BindInt64(2, tx.now.UnixMilli()),
		stmt.BindInt64(3, match),
		stmt.BindInt64(4, tx.last+1),
		bindValue(stmt, 6, w.value),
		stmt.BindInt64(7, w.sum))
	if w.ttl == store.Forever {
		err = errors.Join(err, stmt.BindNull(5))
	} else {
		err = errors.Join(err, stmt.BindInt64(5, expiry(tx.now, w.ttl)))
	}
	changed, err := tx.run(stmt, err)
	if len(w.value) > keptBytes {
		err = errors.Join(err, stmt.ClearBindings()) // otherwise SQLite keeps the large value in memory
	}
	switch {
	case err != nil:
		return err
	case changed:
		tx.last++
		w.newCAS = store.CAS(tx.last)
		return tx.fillValue(w)
	case w.cas == store.Absent:
		w.err = store.ErrConflict
		return nil
	}
	return tx.explain(w)
}

func (tx *transaction) delete(w *write) error {
	changed, err := tx.run(tx.remove, errors.Join(
		tx.remove.BindRawText(1, w.key),
		tx.remove.BindInt64(2, tx.now.UnixMilli()),
		tx.remove.BindInt64(3, int64(w.cas))))
	if err != nil || changed {
		return err
	}
	return tx.explain(w)
}

func (tx *transaction) sweepRows(w *write) error {
	for _, row := range w.rows {
		bound := errors.Join(tx.sweep.BindInt64(1, row), tx.sweep.BindInt64(2, tx.now.UnixMilli()))
		changed, err := tx.run(tx.sweep, bound)
		if err != nil {
			return err
		}
		if changed {
			w.deleted++
		}
	}
	return nil
}

// explain sets w.err for a write that changed no row: ErrNotFound if the record is missing, otherwise ErrConflict.
func (tx *transaction) explain(w *write) error {
	cas, _, err := tx.find(w.key)
	w.err = store.ErrConflict
	if cas == store.Absent {
		w.err = store.ErrNotFound
	}
	return err
}

// find returns the CAS and the row ID of the live record with this key, or store.Absent and 0.
func (tx *transaction) find(key []byte) (cas store.CAS, row int64, err error) {
	if err := errors.Join(tx.current.BindRawText(1, key), tx.current.BindInt64(2, tx.now.UnixMilli())); err != nil {
		return 0, 0, err
	}
	cas = store.Absent
	if tx.current.Step() {
		cas = store.CAS(tx.current.ColumnInt64(0))
		row = tx.current.ColumnInt64(1)
	}
	return cas, row, tx.current.Reset()
}

// run executes a bound statement and reports whether it changed a row.
func (tx *transaction) run(stmt *sqlite3.Stmt, bound error) (bool, error) {
	if bound != nil {
		return false, bound
	}
	if err := stmt.Exec(); err != nil {
		return false, err
	}
	changed := tx.conn.Changes() > 0
	tx.changed = tx.changed || changed
	return changed, nil
}

// expiry returns a record's expiry time in Unix milliseconds, rounded up.
func expiry(now time.Time, ttl time.Duration) int64 {
	return now.Add(ttl + time.Millisecond - 1).UnixMilli()
}
