package couchbase

import (
	"context"

	"klatch/store"
)

func init() {
	store.Register("couchbase", parse)
	store.Register("couchbases", parse)
}

func parse(url string) (store.Connector, error) {
	options, err := ParseURL(url)
	if err != nil {
		return nil, err
	}
	return connector{options}, nil
}

// connector opens a store with the options parsed from a URL.
type connector struct{ Options }

// Open implements store.Connector.
func (c connector) Open(ctx context.Context, opts store.OpenOptions) (store.Conn, error) {
	options := c.Options
	options.User = opts.User
	options.Password = opts.Password
	options.Logger = opts.Logger
	options.Clocks = opts.Clocks
	opened, err := Open(ctx, options)
	if err != nil {
		return nil, err // avoid returning a typed nil *Store as a non-nil Conn
	}
	return opened, nil
}

// Servers implements store.NetworkConnector.
func (c connector) Servers() []string { return c.Hosts }
