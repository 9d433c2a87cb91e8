package remote

import (
	"context"
	"fmt"
	"strings"

	"klatch/store"
)

func init() { store.Register("cluster", parse) }

// Opener opens the store for the node or CLI command that uses dir.
type Opener func(ctx context.Context, dir string, opts store.OpenOptions) (store.Conn, error)

// open is the Opener of cluster:DIR in this program. It changes only during package initialization.
var open Opener = OpenClient

// RegisterOpener replaces the client-only Opener with one that may hold data. Only package embedded calls it, from
// init.
func RegisterOpener(opener Opener) { open = opener }

func parse(url string) (store.Connector, error) {
	dir := strings.TrimPrefix(url, "cluster:")
	if dir == "" {
		return nil, fmt.Errorf("%w: cluster: needs a directory, such as cluster:/var/lib/klatch", store.ErrInvalid)
	}
	return connector{dir}, nil
}

type connector struct{ dir string }

var _ store.LocalConnector = connector{}

// Dir implements store.LocalConnector.
func (c connector) Dir() string { return c.dir }

// String implements store.Connector.
func (c connector) String() string { return "cluster:" + c.dir }

// Open implements store.Connector.
func (c connector) Open(ctx context.Context, opts store.OpenOptions) (store.Conn, error) {
	return open(ctx, c.dir, opts)
}
