package record

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/proto"
	"klatch/store"
)

const (
	// operationTTL is how long the store keeps the idempotency record of an operation.
	operationTTL = 24 * time.Hour
	// maxOperationKey is the maximum length of a client's idempotency key.
	maxOperationKey = 1024
)

// ErrApplied is returned if another attempt has already applied the operation. Nothing was written.
var ErrApplied = errors.New("the operation was applied before")

// Operation makes a request idempotent across nodes. Its idempotency record is committed atomically with its changes,
// on the condition that the record does not exist, so only one of several attempts can succeed. The code that performs
// the write takes the operation from its context: see [WithOperation].
//
// An Operation is not safe for concurrent use. Prepare and Applied accept a nil receiver.
type Operation struct {
	engine    *Engine
	key       proto.Key
	respond   func(result any) *proto.Operation
	attempted bool
	applied   bool
}

// NewOperation returns the operation with this key. respond builds the idempotency record from the result of the write,
// before the commit. If it is nil, the record only says that the operation was applied.
func NewOperation(e *Engine, key proto.Key, respond func(result any) *proto.Operation) *Operation {
	return &Operation{engine: e, key: key, respond: respond}
}

// Key returns the key of the idempotency record.
func (o *Operation) Key() proto.Key { return o.key }

// CheckOperationKey validates a client's idempotency key.
func CheckOperationKey(key string) error {
	if key == "" || len(key) > maxOperationKey {
		return fmt.Errorf("the idempotency key has %d bytes: use 1 to %d", len(key), maxOperationKey)
	}
	return nil
}

// Find returns the operation's idempotency record, or nil if it has not been applied. It returns store.ErrAmbiguous if
// the record is visible but not confirmed durable.
func (o *Operation) Find(ctx context.Context) (*proto.Operation, error) {
	barrier := store.NewBarrier(o.engine.Store)
	stored, err := o.engine.Store.Get(ctx, o.key)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err == nil {
		err = barrier.Wait(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("looking up the operation: %w", err)
	}
	return proto.DecodeOperation(stored.Value)
}

// FindAfter is like Find, after the caller's own attempt has ended with err, possibly because a concurrent attempt has
// applied the operation. If err is store.ErrOverloaded, FindAfter returns nil, because a read would add to the
// overload. The client's retry then finds the record.
func (o *Operation) FindAfter(ctx context.Context, err error) (*proto.Operation, error) {
	if errors.Is(err, store.ErrOverloaded) {
		return nil, nil
	}
	return o.Find(ctx)
}

// Prepare returns the change that writes the idempotency record, which the caller must commit atomically with its own.
// After a conflict, call it again: it returns ErrApplied if another attempt has won.
func (o *Operation) Prepare(ctx context.Context, result any) ([]store.Change, error) {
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
	record := &proto.Operation{}
	if o.respond != nil {
		record = o.respond(result)
	}
	return []store.Change{{Verb: store.Put, Key: o.key, Value: record.Encode(), PutOptions: conditions}}, nil
}

var conditions = store.PutOptions{CAS: store.Absent, TTL: operationTTL}

// Applied records that the changes and the idempotency record were committed.
func (o *Operation) Applied() {
	if o != nil {
		o.applied = true
	}
}

// Keep writes the idempotency record on its own, for an operation that changed nothing or is safe to repeat. It does
// nothing after Applied, and returns ErrApplied if another attempt has won.
func (o *Operation) Keep(ctx context.Context, record *proto.Operation) error {
	if o.applied {
		return nil
	}
	encoded := record.Encode()
	charge := creation(o.key, encoded)
	if err := o.engine.Quotas.Admit(ctx, charge); err != nil {
		return err
	}
	_, err := o.engine.Store.Put(ctx, o.key, encoded, conditions)
	o.engine.Quotas.Settle(err == nil, charge)
	if errors.Is(err, store.ErrConflict) {
		return ErrApplied
	}
	return err
}

type contextKey struct{}

// WithOperation returns a context that carries o to the write that applies it. If o is nil, it returns ctx.
func WithOperation(ctx context.Context, o *Operation) context.Context {
	if o == nil {
		return ctx
	}
	return context.WithValue(ctx, contextKey{}, o)
}

// WithoutOperation removes the operation from ctx. Only one write of a request can commit the idempotency record, so
// use the result for any further writes.
func WithoutOperation(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, nil)
}

// OperationFrom returns the operation carried by ctx, or nil.
func OperationFrom(ctx context.Context) *Operation {
	o, _ := ctx.Value(contextKey{}).(*Operation)
	return o
}
