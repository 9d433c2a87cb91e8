package liveness

import (
	"cmp"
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

// Registered reports whether an incarnation has registered in a store. It also finds one that has recently left. Either
// its record or the index proves that, so one of the two may be on a failed shard.
func Registered(ctx context.Context, records store.Store, incarnation proto.Sender) (bool, error) {
	own, recordErr := readValue(ctx, records, nodeKey(incarnation.Node))
	if record, invalid := proto.DecodeNodeRecord(own); invalid == nil && record.Incarnation == incarnation.Incarnation {
		return true, nil
	}
	listed, indexErr := readValue(ctx, records, indexKey)
	if index, invalid := proto.DecodeNodeIndex(listed); invalid == nil && slices.Contains(index.Recent, incarnation) {
		return true, nil
	}
	return false, cmp.Or(recordErr, indexErr)
}

// readValue returns the value of a record, or nil if it is missing or corrupt.
func readValue(ctx context.Context, records store.Store, key proto.Key) ([]byte, error) {
	record, err := records.Get(ctx, key)
	if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrCorrupt) {
		return nil, nil
	}
	return record.Value, err
}
