// Package once applies an operation only once, also if the client sends it again to another node.
//
// An [Operation] leaves a record in the store, its memory. The memory is written in the same step as the changes of the operation, on
// the condition that there is none yet. So either both are in the store or neither, and only one of several attempts can succeed:
//
//	operation := once.New(records, key, nil)
//	if done, err := operation.Find(ctx); err != nil || done != nil {
//		return err
//	}
//	memory, err := operation.Remember(ctx, nil)
//	...
//	_, err = records.Transact(ctx, append(changes, memory...))
//
// The code that writes a document or a session gets the operation from its context: see [With] and [From].
package once

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/proto"
	"klatch/store"
)

const (
	// TTL is how long the store keeps the memory of an operation.
	TTL = 24 * time.Hour
	// MaxKeyBytes is the maximum length of the key that a client chooses.
	MaxKeyBytes = 1024
)

// ErrApplied is returned if the operation was applied by another attempt. Nothing was changed.
var ErrApplied = errors.New("the operation was applied before")

// Operation is one attempt to apply an operation. It is used by one goroutine at a time. The methods also work on nil, for a write that
// belongs to no such operation.
type Operation struct {
	store     store.Store
	key       proto.Key
	answer    func(result any) *proto.Operation
	attempted bool
	applied   bool
}

// New returns an operation with this key. answer makes the memory from the result of the write, which is not in the store yet. If
// answer is nil, the memory only says that the operation was applied.
func New(records store.Store, key proto.Key, answer func(result any) *proto.Operation) *Operation {
	return &Operation{store: records, key: key, answer: answer}
}

// Key returns the key of the memory.
func (o *Operation) Key() proto.Key { return o.key }

// CheckKey returns an error if a client may not use this key.
func CheckKey(key string) error {
	if key == "" || len(key) > MaxKeyBytes {
		return fmt.Errorf("the key of the operation has %d bytes: use 1 to %d", len(key), MaxKeyBytes)
	}
	return nil
}

// Find returns the memory of the operation, or nil if it was not applied yet. It returns store.ErrAmbiguous if the record is
// visible, but its durability is not confirmed.
func (o *Operation) Find(ctx context.Context) (*proto.Operation, error) {
	barrier := store.NewBarrier(o.store)
	record, err := o.store.Get(ctx, o.key)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err == nil {
		err = barrier.Wait(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("looking up the operation: %w", err)
	}
	return proto.DecodeOperation(record.Value)
}

// Remember returns the change that writes the memory. The caller must make it in the same step as the changes of the operation. After a
// conflict, call Remember again. It then fails with ErrApplied if another attempt was faster.
func (o *Operation) Remember(ctx context.Context, result any) ([]store.Change, error) {
	if o == nil {
		return nil, nil
	}
	if o.attempted {
		if done, err := o.Find(ctx); err != nil {
			return nil, err
		} else if done != nil {
			return nil, ErrApplied
		}
	}
	o.attempted = true
	memory := &proto.Operation{}
	if o.answer != nil {
		memory = o.answer(result)
	}
	return []store.Change{{Verb: store.Put, Key: o.key, Value: memory.Encode(), PutOptions: conditions}}, nil
}

var conditions = store.PutOptions{CAS: store.Absent, TTL: TTL}

// Applied notes that the store has made the changes and the memory.
func (o *Operation) Applied() {
	if o != nil {
		o.applied = true
	}
}

// Keep writes the memory of an operation that has changed nothing, or that does no harm if it is applied again. It does nothing if the
// store has the memory already. It fails with ErrApplied if another attempt was faster.
func (o *Operation) Keep(ctx context.Context, memory *proto.Operation) error {
	if o.applied {
		return nil
	}
	_, err := o.store.Put(ctx, o.key, memory.Encode(), conditions)
	if errors.Is(err, store.ErrConflict) {
		return ErrApplied
	}
	return err
}

type contextKey struct{}

// With returns a context for the write that applies the operation. If the operation is nil, With returns ctx.
func With(ctx context.Context, o *Operation) context.Context {
	if o == nil {
		return ctx
	}
	return context.WithValue(ctx, contextKey{}, o)
}

// From returns the operation that a write applies, or nil.
func From(ctx context.Context) *Operation {
	o, _ := ctx.Value(contextKey{}).(*Operation)
	return o
}
