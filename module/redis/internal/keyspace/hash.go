package keyspace

import (
	"bytes"
	"iter"
	"slices"
)

// A hash is a collection whose items are its fields. While it is a single record, they have the fields' names as keys
// and are in insertion order, as in Redis. In a tree they are sorted by [MemberKey].

// unsorted reports whether c is a hash in insertion order.
func (c *Collection) unsorted() bool { return c.valueType == HashValue && c.tree == nil }

// Field returns the value of a hash's field, or nil if there is none.
func (c *Collection) Field(name []byte) []byte {
	_, item, _ := c.findField(name)
	return item.Data
}

// SetField sets a hash's field, and reports whether it is new.
func (c *Collection) SetField(name, text []byte) (added bool) {
	rank, item, found := c.findField(name)
	if found {
		c.Splice(rank, rank+1, Item{item.Key, text})
	} else {
		c.Splice(rank, rank, Item{item.Key, text})
	}
	return !found
}

// DeleteField deletes a hash's field, and reports whether it existed.
func (c *Collection) DeleteField(name []byte) (deleted bool) {
	rank, _, found := c.findField(name)
	if found {
		c.Splice(rank, rank+1)
	}
	return found
}

// Fields is like [Collection.Range] for a hash. The keys of the items are the fields' names.
func (c *Collection) Fields(from, to int) iter.Seq[Item] {
	return func(yield func(Item) bool) {
		for item := range c.Range(from, to, false) {
			if !c.unsorted() {
				item.Key = MemberName(item.Key)
			}
			if !yield(item) {
				return
			}
		}
	}
}

// findField is like Search. For a missing field it returns where it belongs, and the key that it would have.
func (c *Collection) findField(name []byte) (rank int, item Item, found bool) {
	key := name
	if !c.unsorted() {
		key = MemberKey(nil, name)
		rank, item, found = c.Search(key)
	} else if rank, found = findUnsorted(c.members, name); found {
		item.Data = c.members[2*rank+1]
	}
	item.Key = key
	if found && item.Data == nil {
		item.Data = []byte{}
	}
	return rank, item, found
}

// findUnsorted returns the rank of a field in an unsorted hash, or the number of fields, which is at most maxLeafItems.
func findUnsorted(members [][]byte, name []byte) (rank int, found bool) {
	n := len(members) / 2
	for rank < n && !bytes.Equal(members[2*rank], name) {
		rank++
	}
	return rank, rank < n
}

// sortFields converts the members of an unsorted hash to those of a tree.
func sortFields(members [][]byte) [][]byte {
	pairs := make([][2][]byte, 0, len(members)/2)
	for pair := range slices.Chunk(members, 2) {
		pairs = append(pairs, [2][]byte{MemberKey(nil, pair[0]), pair[1]})
	}
	slices.SortFunc(pairs, func(a, b [2][]byte) int { return bytes.Compare(a[0], b[0]) })
	sorted := make([][]byte, 0, len(members))
	for _, pair := range pairs {
		sorted = append(sorted, pair[:]...)
	}
	return sorted
}
