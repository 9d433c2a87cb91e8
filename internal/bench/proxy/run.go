package proxy

import (
	"context"
	"errors"
	"net/http"

	"klatch/internal/bench/peers"
)

const (
	database = "shop"
	user     = "ann" // the documents of this user are named ann:…
	keep     = 64 << 20

	gossipingNodes = 3
)

// bench has the data that all experiments use.
type bench struct {
	opts   Options
	origin string // host:port of the database
	client *http.Client
	result *Result
}

// Run runs the three experiments. If ctx ends early, it returns the results so far.
func Run(ctx context.Context, opts Options) (result Result, err error) {
	if err := opts.setDefaults(); err != nil {
		return result, err
	}
	origin, err := peers.StartDatabase(ctx, opts.Binaries, database)
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, origin.Stop()) }()
	const connections = 5000
	transport := &http.Transport{MaxIdleConns: connections, MaxIdleConnsPerHost: connections, DisableCompression: true}
	defer transport.CloseIdleConnections()
	b := &bench{opts: opts, origin: origin.Addresses[0], client: &http.Client{Transport: transport}, result: &result}

	for _, nodes := range []int{1, gossipingNodes} {
		if err := b.propagation(ctx, nodes); err != nil {
			return result, err
		}
	}
	single, err := b.proxies(ctx, 1)
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, single.Stop()) }()
	gossiping, err := b.proxies(ctx, gossipingNodes)
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, gossiping.Stop()) }()
	if err := b.requests(ctx, single, gossiping); err != nil {
		return result, err
	}
	return result, b.load(ctx, single, gossiping)
}

// proxies starts nodes that follow the change feed of the database. The documents have no lifetime, so the proxies use
// a default lifetime.
func (b *bench) proxies(ctx context.Context, nodes int) (*peers.Cache, error) {
	return peers.StartKlatch(ctx, nodes, b.origin, keep, "--cache.default-ttl", "1h",
		"--changes.feed", "http://"+b.origin+"/"+database, "--changes.match", "([^:]*):.*", "--changes.user", "$1")
}
