package encryption

import (
	"context"
	"slices"
	"strings"

	"klatch/internal/casput"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
)

// inUse names the record with the ids of all keys that records may have. It shows a wrong key file before a user meets it.
var inUse = proto.Key{Tenant: session.DefaultTenant, Kind: proto.KindNode, ID: "#keys"}

// Register notes in the store that the first key is in use. Call it before you encrypt. It returns [ErrNoKey] if a key is in use that k
// does not have.
func (k Keys) Register(ctx context.Context, s store.Store) error {
	lists := casput.Uncached[string]{
		Store: s, Decode: func(b []byte) (string, error) { return string(b), nil },
		Damaged: func() string { return "" },
	}
	_, err := casput.Update(ctx, lists, inUse, func(list string) (*casput.Write[string], error) {
		ids := strings.Fields(list)
		for _, id := range ids {
			if _, err := k.find(id); err != nil {
				return nil, err
			}
		}
		if slices.Contains(ids, k[0].id) {
			return nil, nil
		}
		list = strings.Join(append(ids, k[0].id), " ")
		return &casput.Write[string]{Value: list, Encoded: []byte(list), TTL: store.Forever, Durable: true}, nil
	})
	return err
}

// RetireOthers notes in the store that all records have the first key.
func (k Keys) RetireOthers(ctx context.Context, s store.Store) error {
	_, err := s.Put(ctx, inUse, []byte(k[0].id), store.PutOptions{TTL: store.Forever, Durable: true})
	return err
}
