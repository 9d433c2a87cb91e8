package appcache

import (
	"container/list"
	"iter"
)

// lru is a map with a budget of bytes, which evicts the least recently used entries. It admits every new entry: a cache
// that admits by frequency would drop a fresh one-time code or lock. It is not safe for concurrent use.
type lru[V any] struct {
	maxBytes, bytes int
	evicted         func(entryKey, V) // called after an entry has been evicted; it may put another
	elements        map[entryKey]*list.Element
	order           list.List // of *lruEntry[V], the most recently used first
}

type lruEntry[V any] struct {
	key   entryKey
	value V
	size  int
}

func newLRU[V any](maxBytes int, evicted func(entryKey, V)) *lru[V] {
	return &lru[V]{maxBytes: maxBytes, evicted: evicted, elements: map[entryKey]*list.Element{}}
}

// get returns the value of a key, or the zero value. It does not count as a use.
func (c *lru[V]) get(key entryKey) (value V) {
	if element := c.elements[key]; element != nil {
		value = element.Value.(*lruEntry[V]).value
	}
	return value
}

// put adds or replaces an entry, and makes it the most recently used.
func (c *lru[V]) put(key entryKey, value V, size int) {
	element := c.elements[key]
	if element == nil {
		element = c.order.PushFront(&lruEntry[V]{key: key})
		c.elements[key] = element
	}
	c.order.MoveToFront(element)
	element.Value.(*lruEntry[V]).value = value
	c.resize(key, size)
	for c.bytes > c.maxBytes {
		oldest := c.order.Back().Value.(*lruEntry[V])
		c.remove(oldest.key)
		c.evicted(oldest.key, oldest.value)
	}
}

// resize records the size of an entry, if it exists. It neither counts as a use, nor evicts.
func (c *lru[V]) resize(key entryKey, size int) {
	if element := c.elements[key]; element != nil {
		entry := element.Value.(*lruEntry[V])
		c.bytes += size - entry.size
		entry.size = size
	}
}

func (c *lru[V]) remove(key entryKey) {
	if element := c.elements[key]; element != nil {
		c.bytes -= c.order.Remove(element).(*lruEntry[V]).size
		delete(c.elements, key)
	}
}

// all yields the entries in no particular order. As with a map, the caller may change c between two of them.
func (c *lru[V]) all() iter.Seq2[entryKey, V] {
	return func(yield func(entryKey, V) bool) {
		for key, element := range c.elements {
			if !yield(key, element.Value.(*lruEntry[V]).value) {
				return
			}
		}
	}
}
