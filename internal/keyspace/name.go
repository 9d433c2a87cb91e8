package keyspace

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"strconv"
)

const (
	// maxPrefix limits how much of a name is shown outside of its record.
	maxPrefix = 32
	// hashBytes is how much of the SHA-256 of a name its record's key has. 128 bits are enough to tell all names apart.
	hashBytes = 16
)

// recordID appends the id of the record for a name in a database to dst: the number of the database, the prefix of the name and a
// hash of the whole name. The prefix ends at the first colon, as in "sess:" and "laravel_cache:".
func recordID(dst []byte, database int, name []byte) []byte {
	dst = strconv.AppendInt(dst, int64(database), 10)
	dst = append(dst, '/')
	dst = append(dst, Prefix(name)...)
	sum := sha256.Sum256(name)
	return base64.RawURLEncoding.AppendEncode(dst, sum[:hashBytes])
}

// Prefix returns the part of a name that may be shown in logs and lists: up to the first colon that follows another character. It
// is empty if there is none, or if the part is long or not printable.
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

// Hidden returns a form of a name for logs: its prefix and a part of its hash.
func Hidden(name []byte) string {
	return string(recordID(nil, 0, name)[len("0/") : len("0/")+len(Prefix(name))+8])
}
