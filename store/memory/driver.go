package memory

import (
	"context"
	"fmt"

	"klatch/store"
)

func init() { store.Register("memory", parse) }

func parse(url string) (store.Connector, error) {
	if url != "memory:" {
		return nil, fmt.Errorf("%w: memory: takes no name and no parameters", store.ErrInvalid)
	}
	return connector{}, nil
}

// connector creates a new, empty store on every Open.
type connector struct{}

var _ store.LocalConnector = connector{}

// Open implements store.Connector.
func (connector) Open(_ context.Context, opts store.OpenOptions) (store.Conn, error) {
	return New(Options{Now: opts.Now}), nil
}

// String implements store.Connector.
func (connector) String() string { return "memory:" }

// Dir implements store.LocalConnector.
func (connector) Dir() string { return "" }
