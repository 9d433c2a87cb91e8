package sqlite

import "hash/crc32"

var castagnoli = crc32.MakeTable(crc32.Castagnoli) // hardware-accelerated

// checksum returns the value of a record's sum column. SQLite does not detect bit rot itself.
func checksum(key, value []byte) int64 {
	return int64(crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value))
}

// addSum adds the sum column to a file created by a release without checksums.
//
// Processes running that release may keep writing to the file. They are unaware of the column, so the trigger clears
// the stale checksum when they update a value. This release disables triggers on its own connections.
const addSum = `
ALTER TABLE records ADD COLUMN sum INTEGER;
` + sumTrigger

const sumTrigger = `
CREATE TRIGGER forget_sum AFTER UPDATE OF value ON records WHEN new.sum IS old.sum
BEGIN UPDATE records SET sum = NULL WHERE rowid = new.rowid; END;
`
