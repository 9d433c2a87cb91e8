package sqlite

import "hash/crc32"

var castagnoli = crc32.MakeTable(crc32.Castagnoli) // hardware-accelerated

// checksum returns the value of a record's sum column. SQLite does not detect bit rot itself.
func checksum(key, value []byte) int64 {
	return int64(crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value))
}
