package store

import (
	"context"
	"errors"

	"klatch/proto"
)

// ErrReplaced is returned by a pinned write if the store has another ID, or none. Nothing was written. It wraps
// [ErrUnavailable].
var ErrReplaced error = &RefusedError{
	Reason: "the store is being restored or replaced",
	Cause:  errors.New("its ID has changed"),
}

// Pin is a write precondition: Tenant's [proto.StoreIDKey] record must have the value ID and no expiry. The store
// checks it atomically with the write. Once a restore has changed the ID, writes from processes that have not noticed
// are fenced off, however long the process was paused or the write was in flight.
//
// The zero Pin imposes no condition. Every [Snapshotter] must enforce pins; other stores may ignore them.
type Pin struct{ Tenant, ID string }

// Key returns the key of the record that holds the ID.
func (p Pin) Key() proto.Key { return proto.StoreIDKey(p.Tenant) }

type pinKey struct{}

// WithPin returns a context that pins each Put, Delete and Transact that it is passed to.
func WithPin(ctx context.Context, pin Pin) context.Context {
	return context.WithValue(ctx, pinKey{}, pin)
}

// PinOf returns the pin of a context, or the zero Pin.
func PinOf(ctx context.Context) Pin {
	pin, _ := ctx.Value(pinKey{}).(Pin)
	return pin
}
