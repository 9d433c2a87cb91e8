package liveness

import (
	"context"
	"errors"

	"klatch/proto"
	"klatch/store"
)

// Ended reports whether a boot of a node has certainly ended. Ended returns true if the store has no record of the node, or
// if the record is from another boot. If the store does not answer, Ended returns false.
func Ended(records store.Store, tenant string, boot proto.Origin) bool {
	ctx, cancel := context.WithTimeout(context.Background(), storeTimeout)
	defer cancel()
	record, err := records.Get(ctx, proto.NodeKey(tenant, boot.Node))
	if err != nil {
		return errors.Is(err, store.ErrNotFound)
	}
	known, err := proto.DecodeNodeRecord(record.Value)
	return err == nil && known.Boot != boot.Boot
}
