package store

import (
	"fmt"

	"klatch/proto"
)

// Change is a transaction's operation on one record.
type Change struct {
	Verb  Verb
	Key   proto.Key
	Value []byte // for a Put
	// PutOptions holds the precondition in CAS. Only a Put needs a TTL. If any change is Durable, the whole transaction
	// is. An unconditional Delete succeeds even if there is no record.
	PutOptions
}

// Verb is the kind of a [Change].
type Verb uint8

const (
	// Check only asserts a precondition, which cannot be Any, and fails the transaction if it does not hold.
	Check Verb = iota + 1
	// Put writes the record.
	Put
	// Delete deletes the record.
	Delete
)

// MaxChanges is the maximum number of changes in a transaction. Their values may total MaxValueBytes. A driver with
// lower limits returns ErrTooLarge.
const MaxChanges = 10_000

// PortableChanges is the transaction size that every store accepts. etcd allows 128 operations by default, and its
// driver needs two per change.
const PortableChanges = 61

// CheckTransaction rejects changes that no store accepts. Drivers call it at the start of Transact.
func CheckTransaction(changes []Change) error {
	if len(changes) > MaxChanges {
		return fmt.Errorf("%w: a transaction of %d records, at most %d are allowed",
			ErrTooLarge, len(changes), MaxChanges)
	}
	bytes := 0
	keys := make(map[proto.Key]bool, len(changes))
	for _, c := range changes {
		var err error
		switch c.Verb {
		case Put:
			err = CheckPut(c.Key, c.Value, c.PutOptions)
			bytes += len(c.Value)
		case Delete:
			err = CheckDelete(c.Key, c.CAS)
		case Check:
			if err = CheckKey(c.Key); err == nil && c.CAS == Any {
				err = fmt.Errorf("%w: the check of %s has no condition", ErrInvalid, c.Key)
			}
		default:
			err = fmt.Errorf("%w: unknown verb %d", ErrInvalid, c.Verb)
		}
		if err != nil {
			return err
		}
		if keys[c.Key] {
			return fmt.Errorf("%w: the transaction has %s twice", ErrInvalid, c.Key)
		}
		keys[c.Key] = true
	}
	if bytes > MaxValueBytes {
		return fmt.Errorf("%w: a transaction of %d bytes, at most %d are allowed", ErrTooLarge, bytes, MaxValueBytes)
	}
	return nil
}
