package keyspace

import (
	"bytes"
	"crypto/sha256"
	"iter"
	"slices"
	"sort"
	"time"
)

// Item is an element of a [Collection]. The slices of an item that was read are shared and must not be modified.
type Item struct{ Key, Data []byte }

// Collection is a sequence of items addressed by rank. A small one is a single record, and a large one a tree of pages.
// A missing key is an empty collection, and an empty collection deletes its key.
//
// Errors are sticky: after one, the collection finds nothing and ignores writes, and its transaction must fail with
// [Collection.Err]. A collection is valid until its key is written in another way, and is not safe for concurrent use.
type Collection struct {
	txn       *Txn
	database  int
	name      []byte
	valueType ValueType
	expires   time.Time
	members   [][]byte // if tree is nil
	tree      *tree
	err       error
}

// Open returns the collection of type t at a key, whose current value is v. v must be nil or of that type. u may be nil
// if v is not paged and the collection is only read.
func Open(u *Txn, database int, name []byte, t ValueType, v *Value) Collection {
	c := Collection{txn: u, database: database, name: name, valueType: t}
	if v == nil {
		return c
	}
	c.expires = v.Expires
	if v.Paged {
		c.tree, c.err = u.openTree(v)
	} else {
		c.members = v.Members
	}
	return c
}

// Err returns the first error.
func (c *Collection) Err() error { return c.err }

// Len returns the number of items.
func (c *Collection) Len() int {
	if c.tree != nil {
		return c.tree.top.count
	}
	return len(c.members) / 2
}

// Search returns the rank of the first item whose key is not less than key, and the item if its key is equal. The
// collection must be sorted by key, without duplicates.
func (c *Collection) Search(key []byte) (rank int, item Item, found bool) {
	members := c.members
	if c.tree != nil {
		members, rank = c.findLeaf(key)
	}
	i, found := sort.Find(len(members)/2, func(i int) int { return bytes.Compare(key, members[2*i]) })
	if found {
		item = Item{members[2*i], members[2*i+1]}
	}
	return rank + i, item, found
}

// Range iterates over the ranks [from, to), clamped to the collection. The loop must not call Splice.
func (c *Collection) Range(from, to int, reverse bool) iter.Seq[Item] {
	return func(yield func(Item) bool) {
		w := walk{Collection: c, reverse: reverse, yield: yield}
		if c.tree == nil {
			w.leaf(c.members, from, to)
		} else {
			w.inner(c.tree.top.node, from, to)
		}
	}
}

// Splice replaces the ranks [from, to) with copies of items. It keeps the key's deadline, even if the collection is
// empty in between.
func (c *Collection) Splice(from, to int, items ...Item) {
	if c.err != nil || from == to && len(items) == 0 {
		return
	}
	added := make([][]byte, 0, 2*len(items))
	for _, item := range items {
		added = append(added, append([]byte{}, item.Key...), append([]byte{}, item.Data...))
	}
	switch {
	case from == 0 && to == c.Len() && len(added) == 0:
		c.members, c.tree = nil, nil
	case c.tree != nil:
		c.spliceTree(from, to, added)
	default:
		c.members = slices.Concat(c.members[:2*from], added, c.members[2*to:])
		if n := c.Len(); n > maxLeafItems || n > 1 && totalBytes(c.members) > maxInlineBytes {
			c.plantTree()
		}
	}
	if c.err == nil {
		c.err = c.txn.set(c.database, c.name, c.value())
	}
}

// value returns the collection as a value, or nil if it is empty.
func (c *Collection) value() *Value {
	if c.Len() == 0 {
		return nil
	}
	v := &Value{Type: c.valueType, Expires: c.expires, Members: c.members}
	if c.tree != nil {
		v.Paged = true
		v.Members = [][]byte{c.tree.header().encode()}
	}
	return v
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
// the key. A full scan returns every member that exists throughout exactly once. Scan calls proceed for each item,
// and ends the scan if that returns false.
func (c *Collection) Scan(prefix []byte, cursor uint64, count int, proceed func() bool) (items []Item, next uint64) {
	if cursor>>(8*positionBytes) != 0 {
		return nil, 0
	}
	if c.unsorted() {
		return slices.Collect(c.Fields(0, c.Len())), 0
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
		if !ok || !proceed() {
			break
		}
		var position uint64
		for _, b := range key[:min(positionBytes, len(key))] {
			position = position<<8 | uint64(b)
		}
		if len(items) >= count && position != cursor {
			return items, position
		}
		items = append(items, Item{MemberName(key), item.Data})
		cursor = position
	}
	return items, 0
}
