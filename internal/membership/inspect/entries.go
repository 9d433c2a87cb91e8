package inspect

import (
	"context"
	"iter"
	"slices"
	"strings"
	"time"
)

// Entry is a cached page or an entry of a Go cache, in the memory of one node.
type Entry struct {
	ID      string // a hash of the URL or the key
	Name    string // the URL or the key, masked by package redact
	State   string // "fresh", "stale", "not found" or "error"
	Bytes   int
	Loaded  time.Time
	Expires time.Time // when it becomes stale

	// Set only for the entry whose ID is the query's From.
	URL    string  // not masked
	Values []Value // if the query has Reveal
}

// Value is a revealed part of an [Entry].
type Value struct {
	Name string
	Data []byte
}

// MaxRevealed limits the size of a [Value] in bytes. A longer one is truncated.
const MaxRevealed = 64 << 10

// EntryQuery selects entries in the order of their IDs.
type EntryQuery struct {
	Space  string // of the tenant, or the name of the Go cache
	Prefix string // of the masked name
	From   string // the lowest ID
	Limit  int
	Reveal bool
}

// GoCache describes one node's part of a Go cache.
type GoCache struct {
	Name                         string
	Entries, Bytes, Hits, Misses uint64
}

// FirstEntries returns the first q.Limit entries from q.From on, for a table that has no order. candidates yields IDs
// with their items. describe converts an item or rejects it, and is called only for IDs that may be among the first. Of
// entries with the same ID, one is kept.
//
// It takes time in proportion to the table, and memory in proportion to the limit. It fails only if ctx is done.
func FirstEntries[T any](
	ctx context.Context, q EntryQuery, candidates iter.Seq2[string, T],
	describe func(item T, isFrom bool) (Entry, bool),
) ([]Entry, error) {
	var first []Entry
	byID := func(e Entry, id string) int { return strings.Compare(e.ID, id) }
	for id, item := range candidates {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if id < q.From || q.Limit < 1 || len(first) == q.Limit && id >= first[q.Limit-1].ID {
			continue
		}
		i, known := slices.BinarySearchFunc(first, id, byID)
		if known {
			continue
		}
		if e, ok := describe(item, id == q.From); ok {
			e.ID = id
			first = slices.Insert(first[:min(len(first), q.Limit-1)], i, e)
		}
	}
	return first, nil
}
