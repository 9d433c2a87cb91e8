package cache

// Summary describes one node's part of a Go cache.
type Summary struct {
	Name                         string
	Entries, Bytes, Hits, Misses uint64
}

// Summaries describes this node's caches, in the order of their creation.
func (h *Hub) Summaries() (all []Summary) {
	h.mu.RLock()
	names := h.names
	h.mu.RUnlock()
	for _, name := range names {
		c, _ := h.find(name) // caches are never removed
		s := c.measure()
		all = append(all, Summary{
			Name: name, Entries: s.Entries, Bytes: s.Bytes, Hits: s.Hits, Misses: s.Misses,
		})
	}
	return all
}

// PurgeSpace returns the space whose purges invalidate the entries of the named cache.
func PurgeSpace(name string) string { return spacePrefix + name }
