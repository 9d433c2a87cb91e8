package tenant

import (
	"hash/maphash"
	"iter"
	"maps"
)

// index is a copy-on-write map split into 256 parts. Copies share their parts, and a write clones only the part it
// touches, so it stays cheap with many thousands of entries and is invisible to readers of other copies.
type index[V any] struct {
	seed  maphash.Seed
	parts [256]map[string]V
}

func newIndex[V any]() index[V] { return index[V]{seed: maphash.MakeSeed()} }

func (x *index[V]) get(key string) V { return x.parts[x.part(key)][key] }

func (x *index[V]) set(key string, value V) {
	i := x.part(key)
	part := maps.Clone(x.parts[i])
	if part == nil {
		part = map[string]V{}
	}
	part[key] = value
	x.parts[i] = part
}

func (x *index[V]) remove(key string) {
	i := x.part(key)
	part := maps.Clone(x.parts[i])
	delete(part, key)
	x.parts[i] = part
}

func (x *index[V]) part(key string) uint8 { return uint8(maphash.String(x.seed, key)) }

func (x *index[V]) len() (n int) {
	for _, part := range x.parts {
		n += len(part)
	}
	return n
}

// all iterates over the entries in unspecified order.
func (x *index[V]) all() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, part := range x.parts {
			for key, value := range part {
				if !yield(key, value) {
					return
				}
			}
		}
	}
}
