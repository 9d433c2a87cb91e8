package cache

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"klatch/internal/membership/inspect"
	"klatch/internal/sys/redact"
)

// Summaries describes this node's caches, in the order of their creation.
func (h *Hub) Summaries() (all []inspect.GoCache) {
	h.mu.RLock()
	names := h.names
	h.mu.RUnlock()
	for _, name := range names {
		c, _ := h.find(name) // caches are never removed
		s := c.measure()
		all = append(all, inspect.GoCache{
			Name: name, Entries: s.Entries, Bytes: s.Bytes, Hits: s.Hits, Misses: s.Misses,
		})
	}
	return all
}

// Entries lists the entries that this node may still serve from the cache named q.Space. An unknown cache has none. It
// neither counts as a use nor blocks readers; see [inspect.FirstEntries] for its cost.
func (h *Hub) Entries(ctx context.Context, q inspect.EntryQuery) (inspect.Entries, error) {
	c, unknown := h.find(q.Space)
	if unknown != nil {
		return inspect.Entries{}, nil
	}
	return c.entries(ctx, q)
}

// PurgeScope returns the space and the scope whose purge invalidates the entry with the given [inspect.Entry] ID, or
// all entries of the cache if id is empty.
func PurgeScope(name, id string) (space, scope string) {
	if id != "" {
		sum, _ := hex.DecodeString(id) // a malformed ID matches no entry
		scope = "k" + string(sum)
	}
	return spacePrefix + name, scope
}

func (c *Cache[K, V]) entries(ctx context.Context, q inspect.EntryQuery) (inspect.Entries, error) {
	if _, err := c.purges.View(ctx, c.space); err != nil {
		return inspect.Entries{}, err
	}
	type item struct {
		key K
		*entry[V]
	}
	all := func(yield func(string, item) bool) {
		for key, e := range c.values.All() {
			if !yield(hex.EncodeToString([]byte(e.scopes[1][1:])), item{key, e}) { // the hash in keyScope
				return
			}
		}
	}
	return inspect.FirstEntries(ctx, q, all, func(e item) (inspect.Entry, bool) {
		// Unlike the key, its identity has no methods of the application, and no pointers to mutable data.
		name := fmt.Sprint(identity(reflect.ValueOf(e.key)))
		if !redact.Matches(name, q.Prefix, redact.Name) {
			return inspect.Entry{}, false
		}
		age := e.age()
		if age >= e.expires || !c.alive(e.entry) {
			return inspect.Entry{}, false
		}
		loaded := time.Now().Add(-age)
		found := inspect.Entry{
			Name: redact.Name(name), State: "fresh", Bytes: e.size, Loaded: loaded, Expires: loaded.Add(e.ttl),
		}
		switch {
		case e.failed():
			found.State = "error"
		case e.err != nil:
			found.State = "not found"
		case age >= e.ttl:
			found.State = "stale"
		}
		if q.Exact && q.Reveal && e.err == nil {
			found.Values = []inspect.Value{{Data: c.show(e.entry)}}
		}
		return found, true
	}), nil
}

// maxEncoded is the size of the largest entry that show encodes.
const maxEncoded = 4 << 20

// show returns a value as JSON, or says why it cannot. It discloses only values that peers could load anyway.
func (c *Cache[K, V]) show(e *entry[V]) (text []byte) {
	if !c.shares || e.size > maxEncoded {
		return []byte("(this value is too large, or never leaves its node)")
	}
	if guard(func() (err error) { text, err = json.Marshal(e.value); return err }) != nil {
		return []byte("(this value has no JSON encoding)")
	}
	return text[:min(len(text), inspect.MaxRevealed)]
}
