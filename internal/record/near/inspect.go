package near

import (
	"math/rand/v2"

	"klatch/proto"
)

// Sample returns the keys of up to n random copies. It goes through all keys, but it does not block readers and does not change
// which copies are evicted.
func (c *Cache[V]) Sample(n int) []proto.Key {
	_, copies := c.copies.size()
	sample := make([]proto.Key, 0, min(n, copies))
	seen := 0
	for part := range c.copies.parts() {
		for key := range part.Keys() {
			seen++
			if len(sample) < n {
				sample = append(sample, key)
			} else if i := rand.IntN(seen); i < n {
				sample[i] = key
			}
		}
	}
	return sample
}

// Served returns the version that a reader at level Local would get from memory now. It returns false if such a reader would have
// to read the store. Stats does not count this call as a read.
func (c *Cache[V]) Served(key proto.Key) (changed proto.Version, ok bool) {
	entry, ok := c.copies.of(key.Tenant).GetEntryQuietly(key)
	if !ok || !c.usable(entry.Value, Want{Level: Local}, c.opts.Now()) {
		return 0, false
	}
	_, changed = entry.Value.Value.Stamps()
	return changed, true
}
