package liveness

import (
	"context"
	"errors"

	"klatch/proto"
	"klatch/store"
)

// Ended reports whether an incarnation has definitely exited, meaning that its node's liveness record is missing or
// belongs to another incarnation. It returns false if the store is unavailable.
func Ended(records store.Store, incarnation proto.Sender) bool {
	record, err := Find(context.Background(), records, nil, incarnation.Node)
	return errors.Is(err, store.ErrNotFound) || err == nil && record.Incarnation != incarnation.Incarnation
}
