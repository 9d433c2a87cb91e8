package store

import (
	"fmt"

	"klatch/proto"
)

// Change is what a transaction does with one record.
type Change struct {
	Verb  Verb
	Key   proto.Key
	Value []byte // of a Put
	// PutOptions has the condition in CAS. Only a Put needs a TTL. If one change is Durable, the whole transaction is. A Delete with
	// the condition Any succeeds if there is no record.
	PutOptions
}

// Verb is the kind of a [Change].
type Verb uint8

const (
	// Check changes nothing. It makes the transaction fail if the record does not meet its condition, which cannot be Any.
	Check Verb = iota + 1
	// Put writes the record.
	Put
	// Delete deletes the record.
	Delete
)

// MaxChanges is the maximum number of changes in a transaction. All values together may have MaxValueBytes. A driver may have a lower limit.
// Then it returns ErrTooLarge.
const MaxChanges = 10_000

// PortableChanges is the number of changes that every store accepts in a transaction. By default etcd allows 128 operations, and its
// driver needs two for a change.
const PortableChanges = 61

// CheckTransaction returns an error for changes that no store accepts. Every driver calls it first in Transact.
func CheckTransaction(changes []Change) error {
	if len(changes) > MaxChanges {
		return fmt.Errorf("%w: a transaction of %d records, at most %d are allowed", ErrTooLarge, len(changes), MaxChanges)
	}
	bytes, keys := 0, make(map[proto.Key]bool, len(changes))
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
			err = fmt.Errorf("%w: the verb %d is not known", ErrInvalid, c.Verb)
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
