package keyspace

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"strconv"
	"strings"
)

const (
	// maxPrefix limits how much of a name is exposed outside its record.
	maxPrefix = 32
	// hashBytes is the length of the truncated SHA-256 hash in a record key. 128 bits make collisions negligible.
	hashBytes = 16
	// maxIDBytes is an upper bound on the length of a record ID.
	maxIDBytes = 64
)

// recordID appends the record ID for a key to dst: the database number, the name's prefix and a hash of the full name.
// The prefix ends at the first colon, as in "sess:" or "laravel_cache:".
func recordID(dst []byte, database int, name []byte) []byte {
	dst = strconv.AppendInt(dst, int64(database), 10)
	dst = append(dst, '/')
	dst = append(dst, Prefix(name)...)
	sum := sha256.Sum256(name)
	return base64.RawURLEncoding.AppendEncode(dst, sum[:hashBytes])
}

// databasePrefix returns what the record IDs of a database start with.
func databasePrefix(database int) string { return strconv.Itoa(database) + "/" }

// databaseOf returns the database of a valid record ID.
func databaseOf(id string) int {
	number, _, _ := strings.Cut(id, "/")
	database, _ := strconv.Atoi(number)
	return database
}

// Prefix returns the part of a name that its record ID holds: everything through the first colon that
// follows another character. It is empty if there is no such colon, or the prefix is too long or unprintable.
func Prefix(name []byte) []byte {
	for i, c := range name[:min(len(name), maxPrefix)] {
		switch {
		case c == ':' && len(bytes.Trim(name[:i], ":")) > 0:
			return name[:i+1]
		case c <= ' ' || c > '~':
			return nil
		}
	}
	return nil
}
