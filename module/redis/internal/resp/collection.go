package resp

import (
	"errors"
	"iter"

	"klatch/module/redis/internal/keyspace"
)

// collection is a [keyspace.Collection] with the sticky errors of a call: once the call has failed, it is empty and
// ignores writes. It reserves the memory for the pages that it uses.
//
// It is valid until the command ends, or writes its key in another way. To replace a key of any type, call
// c.set(key, nil) first. Sets, and the member index of sorted sets, use [keyspace.MemberKey] so that they can be
// scanned.
type collection struct {
	call  *call
	items keyspace.Collection
}

// errNeedsUnit makes the connection repeat a read in a unit of work, which alone can read several pages consistently.
var errNeedsUnit = errors.New("a large collection cannot be read here")

// collection returns the collection at a key. It fails the call if the key holds another type.
func (c *call) collection(key []byte, t keyspace.ValueType) *collection {
	v := c.typed(key, t)
	if v != nil && v.Paged && c.unit == nil {
		c.fail(errNeedsUnit)
		v = nil
	}
	s := &collection{c, keyspace.Open(c.unit, c.database, key, t, v)}
	c.fail(s.items.Err())
	return s
}

// settle follows each operation on s.items. It reports whether the call may continue.
func (s *collection) settle() bool {
	c := s.call
	c.fail(s.items.Err())
	if c.err == nil && c.unit != nil {
		c.err = c.holdUnit()
	}
	return !c.stopped()
}

// Len returns the number of items.
func (s *collection) Len() int {
	if s.call.err != nil {
		return 0
	}
	return s.items.Len()
}

// Search is [keyspace.Collection.Search].
func (s *collection) Search(key []byte) (rank int, item keyspace.Item, found bool) {
	if s.call.err == nil {
		rank, item, found = s.items.Search(key)
		if s.settle() {
			return rank, item, found
		}
	}
	return 0, keyspace.Item{}, false
}

// Range is [keyspace.Collection.Range]. It ends early if the call fails.
func (s *collection) Range(from, to int, reverse bool) iter.Seq[keyspace.Item] {
	return s.settled(s.items.Range(from, to, reverse))
}

// Fields is [keyspace.Collection.Fields]. It ends early if the call fails.
func (s *collection) Fields(from, to int) iter.Seq[keyspace.Item] {
	return s.settled(s.items.Fields(from, to))
}

func (s *collection) settled(items iter.Seq[keyspace.Item]) iter.Seq[keyspace.Item] {
	return func(yield func(keyspace.Item) bool) {
		if s.call.err == nil {
			items(func(item keyspace.Item) bool { return s.settle() && yield(item) })
			s.settle()
		}
	}
}

// Scan is [keyspace.Collection.Scan].
func (s *collection) Scan(prefix []byte, cursor uint64, count int) (items []keyspace.Item, next uint64) {
	if s.call.err == nil {
		items, next = s.items.Scan(prefix, cursor, count, s.settle)
		if s.settle() {
			return items, next
		}
	}
	return nil, 0
}

// Splice is [keyspace.Collection.Splice].
func (s *collection) Splice(from, to int, items ...keyspace.Item) {
	if s.call.err == nil {
		s.items.Splice(from, to, items...)
		s.settle()
	}
}

// Field is [keyspace.Collection.Field].
func (s *collection) Field(name []byte) (text []byte) {
	if s.call.err == nil {
		text = s.items.Field(name)
		s.settle()
	}
	return text
}

// SetField is [keyspace.Collection.SetField].
func (s *collection) SetField(name, text []byte) (added bool) {
	if s.call.err == nil {
		added = s.items.SetField(name, text)
		s.settle()
	}
	return added
}

// DeleteField is [keyspace.Collection.DeleteField].
func (s *collection) DeleteField(name []byte) (deleted bool) {
	if s.call.err == nil {
		deleted = s.items.DeleteField(name)
		s.settle()
	}
	return deleted
}
