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

	// Set only if the query has Exact.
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
	Exact  bool // select only the entry whose ID is From
	Reveal bool // needs Exact
}

// Entries is one node's reply to an [EntryQuery].
type Entries struct {
	List    []Entry
	Partial bool // the node ran out of time before it had examined its whole cache
}

// listTime bounds the scan for a list. An exact query has more time, so that it reaches the entries that a list shows.
const listTime = Timeout / 3

// GoCache describes one node's part of a Go cache.
type GoCache struct {
	Name                         string
	Entries, Bytes, Hits, Misses uint64
}

// FirstEntries returns the first q.Limit entries from q.From on, for a table that has no order. candidates yields IDs
// with their items. describe converts an item or rejects it, and is called only for IDs that may be among the first. Of
// entries with the same ID, one is kept.
//
// It takes time in proportion to the table, and memory in proportion to the limit. Once ctx is done, or after listTime
// unless q is exact, it returns the first of the entries that it has seen, as a partial result.
func FirstEntries[T any](
	ctx context.Context, q EntryQuery, candidates iter.Seq2[string, T], describe func(T) (Entry, bool),
) Entries {
	if !q.Exact {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, listTime)
		defer cancel()
	}
	var first []Entry
	byID := func(e Entry, id string) int { return strings.Compare(e.ID, id) }
	for id, item := range candidates {
		if ctx.Err() != nil {
			return Entries{List: first, Partial: true}
		}
		if id < q.From || q.Exact && id != q.From || q.Limit < 1 || len(first) == q.Limit && id >= first[q.Limit-1].ID {
			continue
		}
		i, known := slices.BinarySearchFunc(first, id, byID)
		if known {
			continue
		}
		if e, ok := describe(item); ok {
			e.ID = id
			if first = slices.Insert(first[:min(len(first), q.Limit-1)], i, e); q.Exact {
				break
			}
		}
	}
	return Entries{List: first}
}
