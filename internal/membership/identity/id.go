package identity

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// NoticeTime is how long a node may serve from its cache without checking the store's ID. A restore takes at least
// this long, so that no node serves replaced data afterwards.
const NoticeTime = 4 * time.Second

// Key returns the key of the record that holds a store's ID.
func Key() proto.Key { return proto.StoreIDKey(proto.DefaultTenant) }

// ID identifies the contents of a store. It is empty if the store has none. Nodes pin their writes to it, so a new ID
// fences them immediately.
type ID string

// Mark says what has assigned an [ID].
type Mark string

// The marks of the commands that change a store's ID. Each is a prefix of the ID.
const (
	Frozen   Mark = "restoring-frozen-" // a restore has begun, and the original records are intact
	Partial  Mark = "restoring-"        // a restore is replacing the records
	Restored Mark = "restored-"         // a restore has finished, or an operator has accepted the store
)

// NewID returns a random ID with the given mark.
func NewID(mark Mark) ID { return ID(string(mark) + rand.Text()) }

// Mark returns the ID's mark, or "" if it has none.
func (id ID) Mark() Mark {
	for _, mark := range []Mark{Frozen, Partial, Restored} {
		if strings.HasPrefix(string(id), string(mark)) {
			return mark
		}
	}
	return ""
}

// Restoring reports whether a restore has begun and not finished. Nodes must not use such a store.
func (id ID) Restoring() bool { return id.Mark() == Frozen || id.Mark() == Partial }

func (id ID) pin() store.Pin { return store.Pin{Tenant: proto.DefaultTenant, ID: string(id)} }

// Pinned returns a context whose writes succeed only while the store has this ID. The empty ID sets no condition.
func (id ID) Pinned(ctx context.Context) context.Context {
	if id == "" {
		return ctx
	}
	return store.WithPin(ctx, id.pin())
}

// Read returns the ID of s, which is empty if no node has used the store yet.
func Read(ctx context.Context, s store.Store) (ID, error) {
	stored, err := s.Get(ctx, Key())
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return "", fmt.Errorf("read the store ID: %w", err)
	}
	return ID(stored.Value), nil
}

// Ensure returns the ID of s. If the store has none, Ensure writes first, or returns store.ErrNotFound if first is
// empty. It replaces a corrupt ID.
func Ensure(ctx context.Context, s store.Store, first ID) (ID, error) {
	next := first
	ids := record.Uncached[ID]{
		Store: s, Decode: func(b []byte) (ID, error) { return ID(b), nil },
		Corrupt: func() ID {
			next = NewID(Restored) // the store was not emptied, so nodes adopt this ID
			return ""
		},
	}
	id, err := record.Update(ctx, ids, Key(), func(known ID) (*record.Write[ID], error) {
		if known != "" {
			return nil, nil
		}
		if next == "" {
			return nil, store.ErrNotFound
		}
		return &record.Write[ID]{Value: next, Encoded: []byte(next), TTL: store.Forever}, nil
	})
	if err != nil {
		return "", fmt.Errorf("read the store ID: %w", err)
	}
	return id, nil
}

// creation records when and where a node initialized an empty store.
type creation struct {
	at    int64  // Unix milliseconds
	place uint32 // a hash of the file's path and identity; 0 without a file
}

const creationFormat = "auto-%d-%08x-"

func (c creation) id(random string) ID {
	return ID(fmt.Sprintf(creationFormat, c.at, c.place) + random)
}

// creation returns false for an ID that an operator's command has assigned.
func (id ID) creation() (c creation, automatic bool) {
	_, err := fmt.Sscanf(string(id), creationFormat, &c.at, &c.place)
	return c, err == nil
}

// instance tells a store from its copies, which have the same ID. Nodes share a store only if their instances are
// equal.
type instance struct {
	id    ID
	local bool   // only one host can use the store
	file  string // the identity of a local store's file; empty if it is in memory
}

// expectation is the store that a cluster has used.
type expectation struct {
	id    ID
	since int64 // when a node first used it, in Unix milliseconds
}

func (e expectation) encode() string { return fmt.Sprintf("%s %d", e.id, e.since) }

// decodeExpectation returns the zero value for malformed input.
func decodeExpectation(text string) (e expectation) {
	if _, err := fmt.Sscanf(text, "%s %d", &e.id, &e.since); err != nil {
		return expectation{}
	}
	return e
}

// announcement is what a node gossips as [proto.NodeMeta.StoreID]. At most one field is set.
type announcement struct {
	uses instance
	lost expectation
}

func (a announcement) encode() string {
	switch {
	case a.lost.id != "":
		return "lost " + a.lost.encode()
	case a.uses.local:
		return string(a.uses.id) + "@" + a.uses.file
	}
	return string(a.uses.id)
}

func announcementOf(meta proto.NodeMeta) announcement {
	if text, ok := strings.CutPrefix(meta.StoreID, "lost "); ok {
		return announcement{lost: decodeExpectation(text)}
	}
	id, file, local := strings.Cut(meta.StoreID, "@")
	return announcement{uses: instance{ID(id), local, file}}
}
