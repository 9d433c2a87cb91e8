package remote

import (
	"context"
	"fmt"
	"strings"

	"klatch/internal/platform/userfile"
	"klatch/store"
	"klatch/store/embedding"
)

func init() { store.Register("cluster", parse) }

// Opener opens the store for the node or CLI command that uses dir. p is nil for a command.
type Opener func(ctx context.Context, dir string, p *embedding.Peering, opts store.OpenOptions) (store.Conn, error)

// open is the Opener of cluster:DIR in this program. It changes only during package initialization.
var open Opener = OpenClient

// Checker returns the error of its Opener for the state of dir, and changes nothing.
type Checker func(dir string, p *embedding.Peering) error

// check belongs to open. It is nil for OpenClient, which only Go programs use.
var check Checker

// RegisterOpener replaces the client-only Opener with one that may hold data. Only package embedded calls it, from
// init.
func RegisterOpener(checker Checker, opener Opener) {
	check = checker
	open = opener
}

func parse(url string) (store.Connector, error) {
	// sqlite://data/k.db is relative, but the path //data is absolute.
	if rest, ok := strings.CutPrefix(url, "cluster://"); ok && !strings.HasPrefix(rest, "/") {
		return nil, fmt.Errorf("%w: cluster:// could begin an absolute or a relative path: "+
			"write cluster:/DIR or cluster:DIR", store.ErrInvalid)
	}
	dir, err := userfile.Path(strings.TrimPrefix(url, "cluster:"))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrInvalid, err)
	}
	if dir == "" {
		return nil, fmt.Errorf("%w: cluster: needs a directory, such as cluster:/var/lib/klatch", store.ErrInvalid)
	}
	return connector{dir}, nil
}

type connector struct{ dir string }

var (
	_ store.LocalConnector = connector{}
	_ embedding.Connector  = connector{}
)

// Dir implements store.LocalConnector.
func (c connector) Dir() string { return c.dir }

// String implements store.Connector.
func (c connector) String() string { return "cluster:" + c.dir }

// Open implements store.Connector.
func (c connector) Open(ctx context.Context, opts store.OpenOptions) (store.Conn, error) {
	return open(ctx, c.dir, nil, opts)
}

// CheckNode implements embedding.Connector.
func (c connector) CheckNode(p *embedding.Peering) error {
	if check == nil {
		return nil
	}
	return check(c.dir, p)
}

// OpenNode implements embedding.Connector.
func (c connector) OpenNode(ctx context.Context, p *embedding.Peering, opts store.OpenOptions) (store.Conn, error) {
	return open(ctx, c.dir, p, opts)
}
