package liveness

import (
	"context"
	"errors"

	"klatch/proto"
	"klatch/store"
)

// Ended reports whether a boot of a node has certainly ended. Ended returns true if the store has no record of the node, or
// if the record is from another boot. If the store does not answer, Ended returns false.
func Ended(records store.Store, tenant string, incarnation proto.Sender) bool {
	ctx, cancel := context.WithTimeout(context.Background(), storeTimeout)
	defer cancel()
	record, err := records.Get(ctx, proto.NodeKey(tenant, incarnation.Node))
	if err != nil {
		return errors.Is(err, store.ErrNotFound)
	}
	known, err := proto.DecodeNodeRecord(record.Value)
	return err == nil && known.Incarnation != incarnation.Incarnation
}
