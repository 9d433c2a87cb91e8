package store

import "time"

// Durability says whether a crash or a failover may undo an acknowledged write.
//
// A sharded store does not lose writes in the order in which they were made: each shard loses its own most recent ones.
// Hence the rule: a write may be less than Durable only if nothing else breaks when the revision that it replaces comes
// back, alone and at any later time. That holds for bookkeeping that repairs itself, and for plain updates of a
// client's record. It does not hold for a write that creates such a record, ends it or shortens its life, that grants
// or revokes something, or that another record relies on.
type Durability uint8

const (
	// Durable writes survive every failure that the store is set up to survive. Deletes are always durable.
	Durable Durability = iota
	// Relaxed writes may be lost if the operator has chosen speed over durability, and are otherwise Durable.
	Relaxed
)

// UpdateDurability returns the durability of a write that changes only the application's data in a live record, and
// moves its deadline from before to after. The zero time means never.
//
// Shortening a life must be durable: a delete that finds the record expired writes nothing, and relies on that write.
func UpdateDurability(before, after time.Time) Durability {
	if after.IsZero() || !before.IsZero() && !after.Before(before) {
		return Relaxed
	}
	return Durable
}
