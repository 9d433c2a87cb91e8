package sqlite

import (
	"cmp"
	"context"
	"errors"

	"github.com/ncruces/go-sqlite3"

	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

// reader is a read-only connection. It is not safe for concurrent use. A read sees every write acknowledged before it
// began, including those of other processes.
type reader struct {
	conn      *sqlite3.Conn
	get, page *sqlite3.Stmt

	key []byte // buffer for the key of the current read
}

const (
	// sqlValue selects a value, or its row ID if it is large. See largeBytes.
	sqlValue = `iif(length(value) > 1048576, rowid, CAST(value AS BLOB))`
	sqlGet   = `SELECT cas, sum, ` + sqlValue + ` FROM records WHERE key = ?1 AND ` + live
	sqlPage  = `SELECT key, cas, sum, ` + sqlValue + ` FROM records ` +
		`WHERE key >= ?1 AND key < ?3 AND ` + live + ` ORDER BY key`
)

func newReader(d *dialer) (*reader, error) {
	conn, err := d.dialReader()
	if err != nil {
		return nil, err
	}
	r := &reader{conn: conn}
	err = statements(conn, map[**sqlite3.Stmt]string{&r.get: sqlGet, &r.page: sqlPage})
	if err != nil {
		return nil, errors.Join(err, closeConn(conn))
	}
	return r, nil
}

// record reads a live record, or returns store.ErrNotFound. It returns a corrupt record together with store.ErrCorrupt.
func (r *reader) record(key proto.Key, now int64) (rec store.Record, err error) {
	r.key = append(key.AppendPrefix(r.key[:0]), key.ID...)
	if err := errors.Join(r.get.BindRawText(1, r.key), r.get.BindInt64(2, now)); err != nil {
		return rec, err
	}
	err = store.ErrNotFound
	if r.get.Step() {
		rec, err = recordAt(r.get, 0, r.key)
	}
	return rec, cmp.Or(errors.Join(r.get.Err(), r.get.Reset()), err)
}

// records reads keys in one transaction, as store.Store.GetMany describes.
func (r *reader) records(keys []proto.Key, now int64) (records []store.Record, err error) {
	defer func() {
		r.conn.SetInterrupt(context.Background()) // an open transaction would pin this reader to an old snapshot
		if !r.conn.GetAutocommit() {
			err = errors.Join(err, r.conn.Exec("ROLLBACK"))
		}
	}()
	if err := r.conn.Exec("BEGIN"); err != nil {
		return nil, err
	}
	records = make([]store.Record, len(keys))
	for i, key := range keys {
		switch record, err := r.record(key, now); {
		case errors.Is(err, sqlite3.CORRUPT):
			records[i].CAS = unreadable
		case errors.Is(err, store.ErrCorrupt):
			records[i].CAS = record.CAS
		case errors.Is(err, store.ErrNotFound):
			records[i].CAS = store.Absent
		case err != nil:
			return nil, err
		default:
			records[i] = record
		}
	}
	return records, nil
}

// recordAt copies a record out of row. column is the index of cas, which must be followed by sum and sqlValue. A
// corrupt record is returned together with store.ErrCorrupt.
func recordAt(row *sqlite3.Stmt, column int, key []byte) (store.Record, error) {
	value, err := valueAt(row, column+2)
	if err != nil {
		return store.Record{}, err
	}
	record := store.Record{Value: value, CAS: store.CAS(row.ColumnInt64(column))}
	if row.ColumnInt64(column+1) != checksum(key, value) {
		return record, errChecksum
	}
	return record, nil
}

// pageSize is the number of value bytes at which a page ends.
const pageSize = 1 << 20

// recordsFrom reads the first page, of at most limit records, of the key range [from, to).
func (r *reader) recordsFrom(from, to string, limit int, now int64) (page driver.Page, err error) {
	err = errors.Join(r.page.BindText(1, from), r.page.BindInt64(2, now), r.page.BindText(3, to))
	if err != nil {
		return page, err
	}
	page.Rows = make([]driver.Row, 0, limit)
	for size := 0; r.page.Step(); {
		r.key = append(r.key[:0], r.page.ColumnRawText(0)...)
		wire := string(r.key)
		record, corruption := recordAt(r.page, 1, r.key)
		if corruption != nil && !errors.Is(corruption, errChecksum) {
			return page, errors.Join(corruption, r.page.Reset())
		}
		size += len(record.Value)
		if corruption != nil {
			record.Value = nil
		}
		page.Rows = append(page.Rows, driver.Row{Key: wire, Record: record})
		if len(page.Rows) >= limit || size >= pageSize {
			page.Last = wire
			break
		}
	}
	return page, errors.Join(r.page.Err(), r.page.Reset())
}
