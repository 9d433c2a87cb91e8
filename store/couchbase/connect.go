package couchbase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/couchbase/gocb/v2"
	"github.com/couchbase/gocbcore/v10"
	"github.com/couchbase/gocbcore/v10/connstr"

	"klatch/store/couchbase/internal/direct"
)

const (
	// reconnectPause is the delay between connection attempts. gocb defaults to 5 s.
	reconnectPause = 250 * time.Millisecond
	// mapInterval is how often gocb asks one of the servers, in turn, whether the cluster map has changed.
	mapInterval = 500 * time.Millisecond
	// closeTimeout limits the wait for gocb to close its connections.
	closeTimeout = 5 * time.Second
	// connections is the number of connections to each server.
	connections = 4
	// queueLength bounds the operations waiting for a connection. Excess operations fail with gocb.ErrOverload.
	queueLength = 4096
	// bufferBytes is the size of each connection's read buffer. gocb defaults to 20 MiB.
	bufferBytes = 64 << 10
)

// client is gocb's connection to the cluster. It reconnects by itself, unless a connection is silent.
type client struct {
	cluster  *gocb.Cluster
	agent    *gocbcore.Agent
	servers  *watcher // nil until the bucket has been verified
	suspects suspects
	denied   atomic.Bool // see authenticator
}

// close disconnects. gocb waits for a write to a silent connection until TCP gives up, so after closeTimeout it is left
// to finish in the background.
func (c *client) close() error {
	closed := make(chan error, 1)
	go func() { closed <- c.cluster.Close(nil) }()
	select {
	case err := <-closed:
		return err
	case <-time.After(closeTimeout):
		return nil
	}
}

// connect makes one attempt to connect to the cluster and to verify the bucket. It starts gocb only after a direct
// connection has succeeded, since gocb would not report why it failed.
func (s *Store) connect(ctx context.Context) (*client, error) {
	// An unanswered SRV lookup can outlast the timeout, so it comes first.
	seeds, fromSRV, err := s.resolveSeeds()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMisconfigured, err)
	}
	ctx, cancel := context.WithTimeout(ctx, s.opts.ConnectTimeout)
	defer cancel()
	from, err := s.findSeed(ctx, seeds)
	if err != nil {
		return nil, err
	}
	if fromSRV {
		seeds = s.opts.Hosts // gocb then follows changes of the record; with ports, it looks up none
	}
	lacking := s.opts.withoutAlternate(from.config)
	c, err := s.newClient(ctx, seeds, func(c *client, m clusterMap) error {
		if m.lacksServers {
			return noAlternate(lacking...)
		}
		found, err := s.verifyServers(ctx, c.agent, m, from)
		if err != nil {
			return err
		}
		records := collection{c.agent, found.collection, s.opts.KVTimeout, s.opts.DurableTimeout}
		if err := s.verifySettings(records, m, found.server); err != nil {
			return err
		}
		c.servers = newWatcher(records, s.dialer, &s.lineage, s.opts)
		return nil
	})
	if errors.Is(err, errNoMap) && len(lacking) > 0 && len(from.config.alternateHosts()) > 0 {
		err = fmt.Errorf("%w, perhaps because of this: %v", err, noAlternate(lacking...)) // or it is merely slow
	}
	return c, err
}

// newClient starts gocb, opens the bucket, and calls prepare with its map.
func (s *Store) newClient(
	ctx context.Context, seeds []string, prepare func(*client, clusterMap) error,
) (_ *client, err error) {
	c := &client{suspects: suspects{since: map[string]time.Time{}}}
	if c.cluster, err = gocb.Connect(s.connectionString(seeds), s.clusterOptions(c)); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = c.close() // it was never used
		}
	}()
	if c.agent, err = c.cluster.Bucket(s.opts.Bucket).Internal().IORouter(); err != nil {
		return nil, err
	}
	m, err := awaitClusterMap(ctx, c.agent)
	if err != nil {
		return nil, err
	}
	if err := prepare(c, m); err != nil {
		return nil, err
	}
	return c, nil
}

// resolveSeeds returns the hosts of the URL as host:port. A single host may name a DNS SRV record.
func (s *Store) resolveSeeds() (seeds []string, fromSRV bool, err error) {
	spec, err := connstr.Parse(s.opts.seeds())
	if err != nil {
		return nil, false, err
	}
	resolved, err := connstr.Resolve(spec)
	for _, seed := range resolved.MemdHosts {
		seeds = append(seeds, seed.Host+":"+strconv.Itoa(seed.Port)) // an IPv6 host has its brackets
	}
	return seeds, resolved.SrvRecord != nil, err
}

// verified is a server that has passed [Store.verify].
type verified struct {
	server     int
	collection uint32 // the ID of the collection
}

// verifyServers verifies a majority of the servers of m, and returns one of them.
func (s *Store) verifyServers(ctx context.Context, agent *gocbcore.Agent, m clusterMap, from *seed) (*verified, error) {
	var reached atomic.Bool // any of the addresses in m
	reached.Store(slices.Contains(m.servers, from.address))
	// Addresses that drop packets outlast Options.StartWait, so the first attempt names them before it has failed.
	stalled := time.AfterFunc(2*s.opts.KVTimeout, func() {
		if !reached.Load() {
			s.connectErr.CompareAndSwap(nil, new(s.opts.explainAdvertised(from, m.servers, errSilent)))
		}
	})
	defer stalled.Stop()
	var found atomic.Pointer[verified]
	err := s.onMajority(ctx, m, func(ctx context.Context, conn *direct.Conn, server int) error {
		reached.Store(true)
		if err := from.verifyBucket(ctx, conn, m.servers[server]); err != nil {
			return err
		}
		id, err := s.verify(ctx, conn, agent, m, server)
		if err == nil {
			found.Store(&verified{server, id})
		}
		return err
	})
	if unreachable, ok := errors.AsType[*unreachableError](err); ok && !reached.Load() {
		return nil, s.opts.explainAdvertised(from, m.servers, unreachable.cause)
	}
	return found.Load(), err
}

// A checkFunc checks one server, given the index of its address.
type checkFunc func(ctx context.Context, conn *direct.Conn, server int) error

// onMajority is onServers for a majority of the servers of m. One server is not enough; see quorum.go.
func (s *Store) onMajority(ctx context.Context, m clusterMap, check checkFunc) error {
	quorum := len(m.servers)/2 + 1
	err := s.onServers(ctx, m.servers, quorum, check)
	if err != nil && quorum > 1 && !errors.Is(err, ErrMisconfigured) {
		return noQuorum(len(m.servers), err)
	}
	return err
}

// onServers connects to all addresses at once, and calls check with each connection and the index of its address. It
// returns nil as soon as quorum checks have succeeded. Otherwise it returns one error, preferably [ErrMisconfigured],
// or else that of a server that has responded.
func (s *Store) onServers(ctx context.Context, addresses []string, quorum int, check checkFunc) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, len(addresses))
	var passed atomic.Int64
	var checks sync.WaitGroup
	for i, address := range addresses {
		checks.Go(func() {
			conn, err := s.dialer.Dial(ctx, address)
			if err == nil {
				defer conn.Close()
				err = check(ctx, conn, i)
			}
			if err == nil && int(passed.Add(1)) == quorum {
				cancel()
			}
			errs[i] = s.opts.explain(address, err, neverReachedAdvice)
		})
	}
	checks.Wait()
	if int(passed.Load()) >= quorum {
		return nil
	}
	for _, err := range errs {
		if errors.Is(err, ErrMisconfigured) {
			return err
		}
	}
	for _, err := range errs {
		if _, unreachable := errors.AsType[*unreachableError](err); err != nil && !unreachable {
			return err
		}
	}
	return cmp.Or(errs...)
}

func (s *Store) connectionString(seeds []string) string {
	query := url.Values{
		"bootstrap_on":         {"cccp"}, // the data service, and not the REST API
		"kv_pool_size":         {strconv.Itoa(connections)},
		"kv_buffer_size":       {strconv.Itoa(bufferBytes)},
		"max_queue_size":       {strconv.Itoa(queueLength)},
		"server_wait_backoff":  {strconv.FormatInt(reconnectPause.Milliseconds(), 10)},
		"config_poll_interval": {mapInterval.String()},
		"config_poll_timeout":  {s.opts.KVTimeout.String()}, // gocb may ask a hung server first
	}
	// With notifications gocb stops polling, and so keeps an outdated map for good if it misses one.
	query.Set("enable_cluster_config_notifications", "false")
	if s.opts.Network != "" {
		query.Set("network", s.opts.Network)
	}
	return Options{TLS: s.opts.TLS, Hosts: seeds}.seeds() + "?" + query.Encode()
}

func (s *Store) clusterOptions(c *client) gocb.ClusterOptions {
	return gocb.ClusterOptions{
		Authenticator:        authenticator{opts: s.opts, denied: &c.denied},
		TimeoutsConfig:       gocb.TimeoutsConfig{ConnectTimeout: s.opts.ConnectTimeout},
		RetryStrategy:        retries{s.opts.DurableTimeout},
		Tracer:               &gocb.NoopTracer{},
		Meter:                &gocb.NoopMeter{},
		OrphanReporterConfig: gocb.OrphanReporterConfig{Disabled: true},
		AppTelemetryConfig:   gocb.AppTelemetryConfig{Disabled: true},
		// Values are already compact, and some are encrypted.
		CompressionConfig:    gocb.CompressionConfig{Disabled: true},
		CircuitBreakerConfig: gocb.CircuitBreakerConfig{Disabled: true},
		InternalConfig:       gocb.InternalConfig{TLSRootCAProvider: s.opts.rootsForGocb},
	}
}
