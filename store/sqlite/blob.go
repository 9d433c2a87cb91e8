package sqlite

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/ncruces/go-sqlite3"
)

// largeBytes is the size above which a value passes through SQLite in parts. A statement would make several copies of
// it, and a connection never returns memory to the system. See https://sqlite.org/c3ref/blob_open.html.
const largeBytes = 1 << 20

// bindValue binds a value or, if it is large, a placeholder for fillValue.
func bindValue(stmt *sqlite3.Stmt, parameter int, value []byte) error {
	if len(value) > largeBytes {
		return stmt.BindZeroBlob(parameter, int64(len(value)))
	}
	return stmt.BindBlob(parameter, value)
}

// fillValue overwrites the placeholder that a put has stored, if any.
func (tx *transaction) fillValue(w *write) error {
	if len(w.value) <= largeBytes {
		return nil
	}
	_, row, err := tx.find(w.key)
	if err != nil {
		return err
	}
	blob, err := tx.conn.OpenBlob("main", "records", "value", row, true)
	if err != nil {
		return err
	}
	_, err = blob.ReadFrom(bytes.NewReader(w.value))
	return errors.Join(err, blob.Close())
}

// valueAt returns a copy of the value that sqlValue has selected. It is not nil, even if it is empty.
func valueAt(row *sqlite3.Stmt, column int) ([]byte, error) {
	if row.ColumnType(column) != sqlite3.INTEGER {
		return append([]byte{}, row.ColumnRawBlob(column)...), nil
	}
	blob, err := row.Conn().OpenBlob("main", "records", "value", row.ColumnInt64(column), false)
	if err != nil {
		return nil, err
	}
	value := make([]byte, blob.Size())
	for part := range slices.Chunk(value, largeBytes) {
		if _, err = io.ReadFull(blob, part); err != nil {
			break
		}
	}
	return value, errors.Join(err, blob.Close())
}
