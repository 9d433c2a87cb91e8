package store

import (
	"context"
	"fmt"
)

// Confirmer is implemented by stores in which a write can be visible before it is durable, and by all store wrappers.
// Use it through [NewBarrier].
type Confirmer interface {
	// Barrier returns a barrier for the reads that begin after the call. It does no I/O.
	Barrier() Barrier
}

// Barrier confirms that the data read between its creation and Wait is durable. It is required whenever a write is
// acknowledged on the strength of a read: after reading back an ambiguous write, finding an idempotency record, or
// finding nothing to change. The results of Put, Delete and Transact need no barrier.
//
// It is nil for a store whose reads return only durable writes.
type Barrier func(ctx context.Context) error

// NewBarrier returns the barrier of s. Create it before the reads, so that it fails if the store fails over after them.
func NewBarrier(s Store) Barrier {
	if confirmer, ok := s.(Confirmer); ok {
		return confirmer.Barrier()
	}
	return nil
}

// Wait returns nil if the data read is durable. Otherwise it returns ErrAmbiguous, never ErrUnavailable: a failover may
// still roll back the writes that the reads observed.
func (b Barrier) Wait(ctx context.Context) error {
	if b == nil {
		return nil
	}
	if err := b(ctx); err != nil {
		return fmt.Errorf("%w: durability was not confirmed: %v", ErrAmbiguous, err)
	}
	return nil
}
