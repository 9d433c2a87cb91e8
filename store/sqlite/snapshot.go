package sqlite

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/ncruces/go-sqlite3"

	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

var _ store.Snapshotter = (*Store)(nil)

const (
	// sqlSnapshot scans the table in storage order.
	sqlSnapshot = `SELECT rowid, key, expires, sum, value FROM records ` +
		`WHERE rowid > ?1 AND (expires IS NULL OR expires > ?2) ORDER BY rowid`

	// skipsPerStep is the number of attempts to skip past a corrupt region before Snapshot doubles its stride.
	skipsPerStep = 256
)

// Snapshot implements store.Snapshotter. It reads in a single transaction on a dedicated connection, so it does not
// block other readers. Newer writes cannot be checkpointed until it returns.
func (s *Store) Snapshot(ctx context.Context, visit func(proto.Key, []byte, time.Time) error) (err error) {
	if err := driver.Usable(ctx, s.open); err != nil {
		return err
	}
	if err := s.writer.file.check(); err != nil { // a new connection opens the files by name
		return snapshotFailed(err)
	}
	conn, err := s.writer.dialer.dialReader()
	if err != nil {
		return snapshotFailed(err)
	}
	conn.SetInterrupt(ctx)
	defer func() { err = errors.Join(err, closeConn(conn)) }()
	if err := conn.Exec("BEGIN"); err != nil {
		return snapshotFailed(err)
	}
	c := snapshot{conn: conn, now: s.opts.Now().UnixMilli(), visit: visit}
	if err := c.readAll(); err != nil {
		return err
	}
	if c.corrupt > 0 {
		return fmt.Errorf("%w: at least %d records cannot be read", store.ErrCorrupt, c.corrupt)
	}
	return nil
}

func snapshotFailed(err error) error { return fmt.Errorf("copy the store: %w", unavailable(err)) }

// snapshot reads the table in one transaction.
type snapshot struct {
	conn    *sqlite3.Conn
	now     int64 // in Unix milliseconds
	visit   func(proto.Key, []byte, time.Time) error
	after   int64 // the last row that was read or skipped
	corrupt int
}

// readAll visits all readable records. A corrupt page hides an unknown number of rows, so readAll skips ahead one row
// at a time at first, then in exponentially growing strides.
func (c *snapshot) readAll() error {
	skips := 0
	unreadable := false
	for {
		before := c.after
		err := c.readOn()
		if !errors.Is(err, sqlite3.CORRUPT) {
			return err
		}
		if c.after > before || !unreadable {
			skips = 0
			unreadable = true
			c.corrupt++
		}
		step := int64(1) << min(skips/skipsPerStep, 62)
		if c.after > math.MaxInt64-step {
			return nil
		}
		c.after += step
		skips++
	}
}

// readOn resumes the scan and continues up to the next corrupt region.
func (c *snapshot) readOn() error {
	rows, _, err := c.conn.Prepare(sqlSnapshot)
	if err != nil {
		return snapshotFailed(err)
	}
	defer rows.Close() // only repeats the last step's error
	if err := errors.Join(rows.BindInt64(1, c.after), rows.BindInt64(2, c.now)); err != nil {
		return snapshotFailed(err)
	}
	for rows.Step() {
		c.after = rows.ColumnInt64(0)
		if err := c.visitRow(rows); err != nil {
			return err
		}
	}
	if err := rows.Err(); err != nil {
		return snapshotFailed(err)
	}
	return nil
}

// visitRow visits one row. Corrupt records are counted and skipped, because a restore would give them a valid checksum.
func (c *snapshot) visitRow(row *sqlite3.Stmt) error {
	wire, value := row.ColumnRawText(1), row.ColumnBlob(4, nil)
	key, err := proto.ParseKey(string(wire))
	if err != nil || row.ColumnInt64(3) != checksum(wire, value) {
		c.corrupt++
		return nil
	}
	var expires time.Time
	if row.ColumnType(2) != sqlite3.NULL {
		expires = time.UnixMilli(row.ColumnInt64(2))
	}
	return c.visit(key, value, expires)
}
