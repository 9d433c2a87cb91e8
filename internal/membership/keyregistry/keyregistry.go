// Package keyregistry keeps lists of encryption key IDs in the store: one of the keys that records may be encrypted
// with, and one per node of the keys in its key file. They allow an out-of-order rotation step to be refused before it
// affects users.
package keyregistry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"klatch/internal/record"
	"klatch/internal/storage/encryption"
	"klatch/proto"
	"klatch/store"
)

// ErrPeerKey is an [encryption.ErrNoKey] for a key that another live node lacks.
var ErrPeerKey = fmt.Errorf("%w", encryption.ErrNoKey)

var inUse = proto.KeysInUseKey(proto.DefaultTenant)

func keysOf(node string) proto.Key { return proto.NodeKey(proto.DefaultTenant, "#keys-"+node) }

// Records returns the keys of the records that [Register] and [Announce] always read.
func Records(node string) []proto.Key { return []proto.Key{inUse, keysOf(node)} }

// Announce records a node's current keys in the store.
func Announce(ctx context.Context, s store.Store, keys encryption.Keys, node string) error {
	return updateList(ctx, s, keysOf(node), func([]string) ([]string, error) { return keys.IDs(), nil })
}

// Withdraw deletes what a node has announced.
func Withdraw(ctx context.Context, s store.Store, node string) error {
	return s.Delete(ctx, keysOf(node), store.Any)
}

// Register records that the primary key is in use. A node must call it before encrypting. It returns
// [encryption.ErrNoKey] if a key in use is missing, and [ErrPeerKey] if another live node lacks the primary key.
func Register(ctx context.Context, s store.Store, keys encryption.Keys, node string) error {
	primary := keys.IDs()[0]
	return updateList(ctx, s, inUse, func(ids []string) ([]string, error) {
		if err := keys.Require(ids); err != nil || slices.Contains(ids, primary) {
			return ids, err
		}
		return append(ids, primary), eachNode(ctx, s, func(other string, has []string) error {
			if other != node && len(has) > 0 && !slices.Contains(has, primary) {
				return fmt.Errorf("%w: %s does not have the first key of this file. Add a new key as the last line on "+
					"all nodes, before you move it up", ErrPeerKey, other)
			}
			return nil
		})
	})
}

// CheckNodes returns an error unless all live nodes encrypt with the primary key.
func CheckNodes(ctx context.Context, s store.Store, keys encryption.Keys) error {
	return checkNodes(ctx, s, keys, true)
}

// CheckAnnounced is like CheckNodes, but ignores nodes that have announced no keys. Nodes announce none in a store that
// they refuse to use.
func CheckAnnounced(ctx context.Context, s store.Store, keys encryption.Keys) error {
	return checkNodes(ctx, s, keys, false)
}

func checkNodes(ctx context.Context, s store.Store, keys encryption.Keys, all bool) error {
	return eachNode(ctx, s, func(node string, has []string) error {
		if len(has) == 0 && all || len(has) > 0 && has[0] != keys.IDs()[0] {
			return fmt.Errorf("%s does not use the first key of this file: give all nodes the same file, "+
				"and try again ten seconds later", node)
		}
		return nil
	})
}

// RetireOthers records that every record is encrypted with the primary key.
func RetireOthers(ctx context.Context, s store.Store, keys encryption.Keys) error {
	return updateList(ctx, s, inUse, func([]string) ([]string, error) { return keys.IDs()[:1], nil })
}

// eachNode calls visit with the keys of each live node. A node that has just started may not have announced any.
func eachNode(ctx context.Context, s store.Store, visit func(node string, ids []string) error) error {
	record, err := s.Get(ctx, proto.NodeIndexKey(proto.DefaultTenant))
	if errors.Is(err, store.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	index, err := proto.DecodeNodeIndex(record.Value)
	if err != nil {
		return err
	}
	for _, node := range index.Names {
		if _, err := s.Get(ctx, proto.NodeKey(proto.DefaultTenant, node)); errors.Is(err, store.ErrNotFound) {
			continue
		}
		ids, err := readList(ctx, s, keysOf(node))
		if err == nil {
			err = visit(node, ids)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func readList(ctx context.Context, s store.Store, key proto.Key) ([]string, error) {
	record, err := s.Get(ctx, key)
	if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrCorrupt) {
		return nil, nil
	}
	return strings.Fields(string(record.Value)), err
}

func updateList(ctx context.Context, s store.Store, key proto.Key, change func(ids []string) ([]string, error)) error {
	lists := record.Uncached[[]string]{
		Store: s, Decode: func(b []byte) ([]string, error) { return strings.Fields(string(b)), nil },
		Corrupt: func() []string { return nil },
	}
	_, err := record.Update(ctx, lists, key, func(old []string) (*record.Write[[]string], error) {
		ids, err := change(old)
		if err != nil || slices.Equal(ids, old) {
			return nil, err
		}
		return &record.Write[[]string]{
			Value: ids, Encoded: []byte(strings.Join(ids, " ")), TTL: store.Forever,
		}, nil
	})
	return err
}
