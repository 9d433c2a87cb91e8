package couchbase

import (
	"context"
	"net"
	"strings"
	"time"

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
	if err := options.complete().checkURL(); err != nil {
		return nil, err
	}
	return connector{options}, nil
}

// connector opens a store with the options parsed from a URL.
type connector struct{ Options }

var _ interface {
	store.OfflineChecker
	store.NoSnapshots
} = connector{}

// with returns the options of the URL and those of the node.
func (c connector) with(opts store.OpenOptions) Options {
	options := c.Options
	options.User = opts.User
	options.Password = opts.Password
	options.Logger = opts.Logger
	options.Clocks = opts.Clocks
	return options
}

// CheckOffline implements store.OfflineChecker.
func (c connector) CheckOffline(opts store.OpenOptions) error {
	options, err := c.with(opts).withDefaults()
	if err == nil {
		_, err = options.readTLSConfig()
	}
	return err
}

// HasNoSnapshots implements store.NoSnapshots.
func (connector) HasNoSnapshots() {}

// Open implements store.Connector.
func (c connector) Open(ctx context.Context, opts store.OpenOptions) (store.Conn, error) {
	opened, err := Open(ctx, c.with(opts))
	if err != nil {
		return nil, err // avoid returning a typed nil *Store as a non-nil Conn
	}
	return opened, nil
}

// Servers implements store.NetworkConnector.
func (c connector) Servers() []string { return c.Hosts }

// ResolveServers implements store.ServerResolver.
func (c connector) ResolveServers() (servers []string) {
	if len(c.Hosts) != 1 || strings.Contains(c.Hosts[0], ":") || net.ParseIP(c.Hosts[0]) != nil {
		return c.Hosts
	}
	// The lookup in resolveSeeds has no timeout, and some name servers ignore SRV queries.
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	_, records, err := net.DefaultResolver.LookupSRV(ctx, c.scheme(), "tcp", c.Hosts[0])
	if err != nil || len(records) == 0 { // an ordinary host name
		return c.Hosts
	}
	for _, record := range records {
		servers = append(servers, strings.TrimSuffix(record.Target, "."))
	}
	return servers
}
