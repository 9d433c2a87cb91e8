package redis

import (
	"iter"
	"time"

	"klatch/internal/keyspace"
	"klatch/proto"
)

// collection is a [keyspace.Collection] with the sticky errors of a call: once the call has failed, it is empty and
// ignores writes. A missing key is an empty collection, and an empty collection deletes its key.
//
// It is valid until the command ends, or writes its key in another way. To replace a key of any type, call
// c.set(key, nil) first. Sets, and the member index of sorted sets, use [keyspace.MemberKey] so that they can be
// scanned.
type collection struct {
	call    *call
	key     []byte
	items   *keyspace.Collection
	expires time.Time
}

// collection returns the collection at a key. It fails the call if the key holds another type.
func (c *call) collection(key []byte, t proto.ValueType) *collection {
	v := c.typed(key, t)
	s := &collection{call: c, key: key, items: keyspace.NewCollection(t, v)}
	if v != nil {
		s.expires = v.Expires
	}
	return s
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
	if s.call.stopped() {
		return 0, keyspace.Item{}, false
	}
	return s.items.Search(key)
}

// Range is [keyspace.Collection.Range]. It ends early if the call fails.
func (s *collection) Range(from, to int, reverse bool) iter.Seq[keyspace.Item] {
	return func(yield func(keyspace.Item) bool) {
		for item := range s.items.Range(from, to, reverse) {
			if s.call.stopped() || !yield(item) {
				return
			}
		}
	}
}

// Scan is [keyspace.Collection.Scan].
func (s *collection) Scan(prefix []byte, cursor uint64, count int) (items []keyspace.Item, next uint64) {
	if s.call.stopped() {
		return nil, 0
	}
	return s.items.Scan(prefix, cursor, count)
}

// Splice is [keyspace.Collection.Splice]. It keeps the key's deadline, even if the collection is empty in between.
func (s *collection) Splice(from, to int, items ...keyspace.Item) {
	if s.call.stopped() || from == to && len(items) == 0 {
		return
	}
	s.items.Splice(from, to, items...)
	v := s.items.Value()
	if v != nil {
		v.Expires = s.expires
	}
	s.call.set(s.key, v)
}
