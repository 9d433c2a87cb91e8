// Package identity answers a node's question "is this still my store?".
package identity

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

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

// Pin returns the precondition that the store has this ID.
func (id ID) Pin() store.Pin { return store.Pin{Tenant: proto.DefaultTenant, ID: string(id)} }

// Read returns the ID of s, which is empty if no node has used the store yet.
func Read(ctx context.Context, s store.Store) (ID, error) {
	record, err := s.Get(ctx, Key())
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return "", fmt.Errorf("read the store ID: %w", err)
	}
	return ID(record.Value), nil
}
