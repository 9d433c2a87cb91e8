package store

import (
	"errors"

	"klatch/proto"
)

// ErrPartial accompanies ErrUnavailable or ErrAmbiguous if the failure is confined to some shards of the store, so that
// the same operation works on other keys.
var ErrPartial = errors.New("part of the store is unavailable")

// Sharded is a Conn whose keys are spread over servers that fail independently. Its methods do no I/O.
type Sharded interface {
	// Writable returns an error if the shard of key is known to refuse durable writes. Call it through [Writable].
	Writable(key proto.Key) error
	// Spread returns one key on each server, even if that is down, by extending the ID of key. The keys stay the same
	// until shards move. There are none while the servers are unknown.
	Spread(key proto.Key) []proto.Key
	// Diagnose describes the current state of the shards.
	Diagnose() Diagnosis
}

// Diagnosis tells an operator what is wrong with a sharded store, and what to do. Empty fields mean that all is well.
type Diagnosis struct {
	// Partial says why some operations fail. It is empty in a total outage, whose cause every error names.
	Partial string
	// Unsafe says how the store's setup puts data at risk, or would stop writes after a failover.
	Unsafe string
}

// Writable returns an error if s is [Sharded] and the shard of key is known to refuse durable writes.
func Writable(s Store, key proto.Key) error {
	if sharded, ok := s.(Sharded); ok {
		return sharded.Writable(key)
	}
	return nil
}

// IsReadOnly reports whether the error of a write means that the store serves reads, but refuses writes on all shards.
func IsReadOnly(err error) bool {
	_, refused := errors.AsType[*RefusedError](err)
	return refused && !errors.Is(err, ErrPartial)
}
