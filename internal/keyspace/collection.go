package keyspace

import (
	"bytes"
	"crypto/sha256"
	"iter"
	"slices"
	"sort"

	"klatch/proto"
)

// Item is an element of a [Collection]. The slices of an item that was read are shared and must not be modified.
type Item struct{ Key, Data []byte }

// Collection is a sequence of items addressed by rank. It is not safe for concurrent use.
type Collection struct {
	valueType proto.ValueType
	members   [][]byte
}

// NewCollection returns the items of v, which may be nil.
func NewCollection(t proto.ValueType, v *Value) *Collection {
	c := &Collection{valueType: t}
	if v != nil {
		c.members = v.Members
	}
	return c
}

// Value returns the collection as a value, or nil if it is empty.
func (c *Collection) Value() *Value {
	if len(c.members) == 0 {
		return nil
	}
	return &Value{Type: c.valueType, Members: c.members}
}

// Len returns the number of items.
func (c *Collection) Len() int { return len(c.members) / 2 }

func (c *Collection) at(rank int) Item { return Item{c.members[2*rank], c.members[2*rank+1]} }

// Search returns the rank of the first item whose key is not less than key, and the item if its key is equal. The
// collection must be sorted by key.
func (c *Collection) Search(key []byte) (rank int, item Item, found bool) {
	rank, found = sort.Find(c.Len(), func(i int) int { return bytes.Compare(key, c.members[2*i]) })
	if found {
		item = c.at(rank)
	}
	return rank, item, found
}

// Range iterates over the ranks [from, to), clamped to the collection. The loop must not call Splice.
func (c *Collection) Range(from, to int, reverse bool) iter.Seq[Item] {
	return func(yield func(Item) bool) {
		from, to := max(from, 0), min(to, c.Len())
		for i := from; i < to; i++ {
			rank := i
			if reverse {
				rank = from + to - 1 - i
			}
			if !yield(c.at(rank)) {
				return
			}
		}
	}
}

// Splice replaces the ranks [from, to) with copies of items.
func (c *Collection) Splice(from, to int, items ...Item) {
	added := make([][]byte, 0, 2*len(items))
	for _, item := range items {
		added = append(added, append([]byte{}, item.Key...), append([]byte{}, item.Data...))
	}
	c.members = slices.Concat(c.members[:2*from], added, c.members[2*to:])
}

// positionBytes is the length of the hash in a member key. Positions stay below 2^53, so that clients can hold a cursor
// in a floating-point number.
const positionBytes = 6

// MemberKey appends to dst the key of a member: a hash of its name, followed by the name. Items sorted by such keys can
// be scanned with a numeric cursor; see [Collection.Scan].
func MemberKey(dst, name []byte) []byte {
	sum := sha256.Sum256(name)
	return append(append(slices.Grow(dst, positionBytes+len(name)), sum[:positionBytes]...), name...)
}

// MemberName is the inverse of [MemberKey].
func MemberName(key []byte) []byte { return key[min(positionBytes, len(key)):] }

// wholeScan is the number of members up to which Scan returns them all at once, like Redis.
const wholeScan = 128

// Scan returns about count items from a cursor on, and the next cursor. Zero is the first cursor, and the one after the
// last. It visits the items whose key is prefix followed by a [MemberKey], and returns them with the member's name as
// the key. A full scan returns every member that exists throughout exactly once.
func (c *Collection) Scan(prefix []byte, cursor uint64, count int) (items []Item, next uint64) {
	if cursor>>(8*positionBytes) != 0 {
		return nil, 0
	}
	start := slices.Clone(prefix)
	for i := positionBytes - 1; i >= 0; i-- {
		start = append(start, byte(cursor>>(8*i)))
	}
	if c.Len() <= wholeScan*(1+len(prefix)) {
		count = c.Len()
	}
	from, _, _ := c.Search(start)
	for item := range c.Range(from, c.Len(), false) {
		key, ok := bytes.CutPrefix(item.Key, prefix)
		if !ok {
			break
		}
		var position uint64
		for _, b := range key[:min(positionBytes, len(key))] {
			position = position<<8 | uint64(b)
		}
		if len(items) >= count && position != cursor {
			return items, position
		}
		items, cursor = append(items, Item{MemberName(key), item.Data}), position
	}
	return items, 0
}
