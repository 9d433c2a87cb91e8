package sqlite

import (
	"hash/crc32"

	"github.com/ncruces/go-sqlite3"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli) // processors have an instruction for it

// checksum returns the content of the column sum for a record. SQLite itself does not notice when a disk changes the bytes of a
// record.
func checksum(key, value []byte) int64 {
	return int64(crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value))
}

// addSum adds the column sum to the file of a release without checksums.
//
// Processes of that release may go on writing to the file. They do not know the column, so the trigger removes the old checksum when
// they write a new value. This release turns triggers off for its own connections.
const addSum = `
ALTER TABLE records ADD COLUMN sum INTEGER;
` + sumTrigger

const sumTrigger = `
CREATE TRIGGER forget_sum AFTER UPDATE OF value ON records WHEN new.sum IS old.sum
BEGIN UPDATE records SET sum = NULL WHERE rowid = new.rowid; END;
`

// upgrade brings the file of an older release up to date. It does nothing if another process has done it already.
func upgrade(c *sqlite3.Conn) (err error) {
	if has, err := hasColumn(c, "records", "sum"); has || err != nil {
		return err
	}
	tx, err := c.BeginImmediate()
	if err != nil {
		return err
	}
	defer tx.End(&err)
	if has, err := hasColumn(c, "records", "sum"); has || err != nil {
		return err
	}
	return c.Exec(addSum)
}
