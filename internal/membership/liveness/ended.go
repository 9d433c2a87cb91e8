package liveness

import (
	"context"
	"errors"
	"slices"

	"klatch/proto"
	"klatch/store"
)

// Ended reports whether an incarnation has definitely exited, meaning that its node's liveness record is missing or
// belongs to another incarnation. It returns false if the store is unavailable.
func Ended(records store.Store, incarnation proto.Sender) bool {
	record, err := Find(context.Background(), records, nil, incarnation.Node)
	return errors.Is(err, store.ErrNotFound) || err == nil && record.Incarnation != incarnation.Incarnation
}

// Registered reports whether an incarnation has registered in a store. It also finds one that has recently left.
func Registered(ctx context.Context, records store.Store, incarnation proto.Sender) (bool, error) {
	found, err := records.GetMany(ctx, []proto.Key{nodeKey(incarnation.Node), indexKey})
	if err != nil {
		return false, err
	}
	record, invalid := proto.DecodeNodeRecord(found[0].Value)
	if invalid == nil && record.Incarnation == incarnation.Incarnation {
		return true, nil
	}
	index, invalid := proto.DecodeNodeIndex(found[1].Value)
	return invalid == nil && slices.Contains(index.Recent, incarnation), nil
}
