package liveness

import (
	"context"
	"errors"

	"klatch/proto"
	"klatch/store"
)

// Ended reports whether an incarnation has definitely exited, meaning that its node's liveness record is missing or
// belongs to another incarnation. It returns false if the store is unavailable.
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
