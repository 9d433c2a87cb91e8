package keyspace

import (
	"context"
	"encoding/base64"
	"fmt"
	"hash/crc32"
	"strconv"
	"time"

	"klatch/internal/record"
)

// A scan walks a database in the order of its record IDs, which are "DB/" + prefix + hash. It pauses at a position: a
// prefix and the first four characters of a hash. Positions keep their order whatever is written or deleted, so a scan
// neither misses nor repeats a key.
//
// A cursor encodes a position in 53 bits, because JavaScript and Lua clients keep it in a float64. The four characters
// take 24 bits. A prefix of up to 32 bytes does not fit into the other 29, and cannot be recovered from the keys, which
// may be gone by the next page. So these bits are the number of a bookmark: a small record that holds the prefix. All
// scans of a tenant share the bookmarks, and each is written about once per cursorLife. No record is needed if the
// prefix is empty, or is that of the pattern, which the client sends with every page.
const (
	cursorBits = 53
	cellChars  = 4 // of the hash in a position
	cellBits   = 6 * cellChars

	// The first numbers stand for the prefixes that need no record. Zero is unused, since cursor zero ends a scan.
	noPrefix      = 1
	patternPrefix = 2
	firstBookmark = 3
	bookmarks     = 1<<(cursorBits-cellBits) - firstBookmark

	// bookmarkDatabase is an internal database that maps the numbers of bookmarks to their prefixes.
	bookmarkDatabase = -3
	// cursorLife is how long a cursor is valid at least.
	cursorLife = time.Hour
)

// hashChars is the length of the hash in a record ID.
var hashChars = base64.RawURLEncoding.EncodedLen(hashBytes)

// position returns the last position that is not after id. id excludes the database.
func position(id string) string { return id[:max(len(id)-hashChars+cellChars, 0)] }

// cursorAt returns the cursor for a position. implied is the prefix of the scan's pattern, if it has one.
func (m *Manager) cursorAt(ctx context.Context, position, implied string) (uint64, error) {
	split := max(len(position)-cellChars, 0)
	cell, err := base64.RawURLEncoding.DecodeString(position[split:])
	if err != nil || len(cell) != cellBits/8 {
		return 0, fmt.Errorf("the store has a value with the malformed ID %q", position)
	}
	number, err := m.bookmark(ctx, position[:split], implied)
	return number<<cellBits | uint64(cell[0])<<16 | uint64(cell[1])<<8 | uint64(cell[2]), err
}

// positionOf returns the position of a cursor. An unknown or expired cursor stands for the beginning: Redis accepts any
// cursor, and allows a scan to repeat keys but not to miss any.
func (m *Manager) positionOf(ctx context.Context, cursor uint64, implied string) (string, error) {
	number := cursor >> cellBits
	cell := base64.RawURLEncoding.EncodeToString([]byte{byte(cursor >> 16), byte(cursor >> 8), byte(cursor)})
	switch {
	case number == noPrefix:
		return cell, nil
	case number == patternPrefix && implied != "":
		return implied + cell, nil
	case number < firstBookmark || cursor>>cursorBits != 0:
		return "", nil
	}
	name := strconv.AppendUint(nil, number, 10)
	v, err := m.Get(ctx, bookmarkDatabase, name)
	if v == nil && err == nil { // the invalidation may not have arrived
		var latest *cacheEntry
		latest, err = m.read(ctx, m.keyOf(bookmarkDatabase, name).ID, record.Want{Level: record.Latest})
		v = valueOf(latest, m.records.Now(), 0)
	}
	if v == nil {
		return "", err
	}
	return string(v.Members[0]) + cell, nil
}

// bookmark returns the number of a bookmark that holds prefix for at least cursorLife. The bookmarks are a hash table
// with linear probing. A prefix may come to have several, so an expired one needs no marker.
func (m *Manager) bookmark(ctx context.Context, prefix, implied string) (uint64, error) {
	switch prefix {
	case "":
		return noPrefix, nil
	case implied:
		return patternPrefix, nil
	}
	for slot := uint64(crc32.ChecksumIEEE([]byte(prefix))); ctx.Err() == nil; slot++ {
		number := firstBookmark + slot%bookmarks
		if claimed, err := m.claim(ctx, number, prefix); claimed || err != nil {
			return number, err
		}
	}
	return 0, errListing(ctx)
}

// claim creates or renews a bookmark. It reports false if the bookmark holds another prefix.
func (m *Manager) claim(ctx context.Context, number uint64, prefix string) (claimed bool, err error) {
	name := strconv.AppendUint(nil, number, 10)
	err = m.Do(ctx, func(u *Txn) error {
		old, err := u.Get(bookmarkDatabase, name)
		claimed = old == nil || string(old.Members[0]) == prefix
		if err != nil || !claimed || old != nil && old.Expires.Sub(u.Now) >= cursorLife {
			return err
		}
		expires := m.Skew().Latest(u.Now).Add(2 * cursorLife).Truncate(time.Millisecond)
		return u.Set(bookmarkDatabase, name,
			&Value{Type: StringValue, Members: [][]byte{[]byte(prefix)}, Expires: expires})
	})
	return claimed, err
}
