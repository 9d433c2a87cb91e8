package growth

import (
	"context"

	"klatch/internal/testkit/fake"
	"klatch/store"
)

// StoreURL opens the store that was passed to the running [Case.Prepare], for cases that start a whole node.
const StoreURL = "measured:"

type driver struct{ store *fake.Store }

func (d *driver) Open(context.Context, store.OpenOptions) (store.Conn, error) { return d.store, nil }
func (*driver) String() string                                                { return StoreURL }
func (*driver) Dir() string                                                   { return "" }

var measured driver

func init() {
	store.Register("measured", func(string) (store.Connector, error) { return &measured, nil })
}
