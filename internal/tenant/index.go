package tenant

import (
	"hash/maphash"
	"iter"
)

// index is a copy-on-write map split into 256 parts. Copies share their parts, and a write rebuilds only the part it
// touches, so it stays cheap with many thousands of entries and is invisible to readers of other copies.
//
// Each part is a hash table with linear probing, at most half full. With many tenants, a lookup finds nothing in the
// CPU cache. It then waits for one slot, where a Go map takes five dependent loads to reach it.
type index[V any] struct {
	seed  maphash.Seed
	parts [indexParts][]slot[V]
	count int // of the entries in all parts
}

const indexParts = 256

// slot is an entry of an index, or empty if its hash is 0.
type slot[V any] struct {
	hash  uint64
	key   string
	value V
}

func newIndex[V any]() index[V] { return index[V]{seed: maphash.MakeSeed()} }

// hash returns the hash of key, which is never 0.
func (x *index[V]) hash(key string) uint64 { return maphash.String(x.seed, key) | 1<<63 }

// probe returns the slot of part that holds key, or else the empty slot where it belongs.
func probe[V any](part []slot[V], hash uint64, key string) *slot[V] {
	for i := hash / indexParts; ; i++ {
		if s := &part[i%uint64(len(part))]; s.hash == 0 || s.hash == hash && s.key == key {
			return s
		}
	}
}

// get returns the value of key, or the zero value.
func (x *index[V]) get(key string) (value V) {
	hash := x.hash(key)
	if part := x.parts[hash%indexParts]; part != nil {
		return probe(part, hash, key).value
	}
	return value
}

func (x *index[V]) set(key string, value V) {
	hash := x.hash(key)
	*probe(x.rebuild(hash, key), hash, key) = slot[V]{hash, key, value}
	x.count++
}

func (x *index[V]) remove(key string) { x.rebuild(x.hash(key), key) }

// rebuild replaces the part of key with a copy that lacks key but has room for it, and returns the copy.
func (x *index[V]) rebuild(hash uint64, key string) []slot[V] {
	old := x.parts[hash%indexParts]
	part := make([]slot[V], 2*(used(old)+1))
	for _, s := range old {
		if s.hash != 0 && (s.hash != hash || s.key != key) {
			*probe(part, s.hash, s.key) = s
		}
	}
	x.parts[hash%indexParts] = part
	x.count += used(part) - used(old)
	return part
}

// used returns the number of entries in part.
func used[V any](part []slot[V]) (n int) {
	for _, s := range part {
		if s.hash != 0 {
			n++
		}
	}
	return n
}

func (x *index[V]) len() int { return x.count }

// all iterates over the entries in unspecified order.
func (x *index[V]) all() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, part := range x.parts {
			for _, s := range part {
				if s.hash != 0 && !yield(s.key, s.value) {
					return
				}
			}
		}
	}
}
