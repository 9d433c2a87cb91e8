package couchbase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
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
	cluster    *gocb.Cluster
	collection *gocb.Collection
	agent      *gocbcore.Agent
	servers    *watcher // nil until the bucket has been verified
	suspects   suspects
	denied     atomic.Bool // see authenticator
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
	err = s.onServers(ctx, seeds, 1, func(context.Context, *direct.Conn, int) error { return nil })
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return nil, fmt.Errorf("%w. It also hangs up if only one side uses TLS: %s", err, portAdvice)
	}
	if s.opts.TLS && errors.Is(err, syscall.ECONNREFUSED) {
		return nil, fmt.Errorf("no server accepts TLS at %s (%w): start Couchbase, or use couchbase:// for the "+
			"Community Edition, which has no TLS", strings.Join(seeds, ", "), syscall.ECONNREFUSED)
	}
	if err != nil {
		return nil, err
	}
	if fromSRV {
		seeds = s.opts.Hosts // gocb then follows changes of the record; with ports, it looks up none
	}
	c, err := s.newClient(ctx, seeds, s.verify)
	if err != nil {
		return nil, err
	}
	m, err := readClusterMap(c.agent)
	if err == nil {
		err = s.verifySettings(ctx, c.agent, m)
	}
	if err != nil {
		_ = c.close() // it was never used
		return nil, err
	}
	c.servers = newWatcher(c.agent, s.dialer, &s.lineage, s.opts)
	return c, nil
}

// A verifyFunc checks one server of m.
type verifyFunc func(ctx context.Context, conn *direct.Conn, agent *gocbcore.Agent, m clusterMap, server int) error

// newClient starts gocb, and opens the bucket.
func (s *Store) newClient(ctx context.Context, seeds []string, verify verifyFunc) (*client, error) {
	c := &client{suspects: suspects{since: map[string]time.Time{}}}
	cluster, err := gocb.Connect(s.connectionString(seeds), s.clusterOptions(c))
	if err != nil {
		return nil, err
	}
	c.cluster = cluster
	if err := s.openBucket(ctx, c, verify); err != nil {
		_ = c.close() // it was never used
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

// openBucket waits for the cluster map, and verifies a majority of its servers.
func (s *Store) openBucket(ctx context.Context, c *client, verify verifyFunc) error {
	bucket := c.cluster.Bucket(s.opts.Bucket)
	c.collection = bucket.Scope(s.opts.Scope).Collection(s.opts.Collection)
	var err error
	if c.agent, err = bucket.Internal().IORouter(); err != nil {
		return err
	}
	m, err := awaitClusterMap(ctx, c.agent)
	if err != nil {
		return err
	}
	// One server is not enough; see quorum.go.
	quorum := len(m.servers)/2 + 1
	err = s.onServers(ctx, m.servers, quorum, func(ctx context.Context, conn *direct.Conn, server int) error {
		return verify(ctx, conn, c.agent, m, server)
	})
	if err != nil && quorum > 1 && !errors.Is(err, ErrMisconfigured) {
		return noQuorum(len(m.servers), err)
	}
	if err != nil {
		return err
	}
	if err := s.cacheCollectionID(c.agent); err != nil {
		return fmt.Errorf("server %s, on which the client library looks up the collection, does not respond: %s",
			m.servers[0], serverAdvice)
	}
	return nil
}

// cacheCollectionID makes gocb look up the collection now. It asks only the first server, without which every operation
// would otherwise time out.
func (s *Store) cacheCollectionID(agent *gocbcore.Agent) error {
	if s.opts.Scope == DefaultName && s.opts.Collection == DefaultName {
		return nil
	}
	result := make(chan error, 1)
	opts := gocbcore.GetCollectionIDOptions{Deadline: time.Now().Add(2 * s.opts.KVTimeout)}
	done := func(_ *gocbcore.GetCollectionIDResult, err error) { result <- err }
	if _, err := agent.GetCollectionID(s.opts.Scope, s.opts.Collection, opts, done); err != nil {
		return err
	}
	return <-result
}

// onServers connects to all addresses at once, and calls check with each connection and the index of its address. It
// returns nil as soon as quorum checks have succeeded. Otherwise it returns one error, preferably [ErrMisconfigured].
func (s *Store) onServers(
	ctx context.Context, addresses []string, quorum int, check func(context.Context, *direct.Conn, int) error,
) error {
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
			errs[i] = s.opts.explain(address, err)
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
	options := gocb.ClusterOptions{
		Authenticator: authenticator{opts: s.opts, denied: &c.denied},
		TimeoutsConfig: gocb.TimeoutsConfig{
			ConnectTimeout:   s.opts.ConnectTimeout,
			KVTimeout:        s.opts.KVTimeout,
			KVDurableTimeout: s.opts.DurableTimeout,
		},
		Transcoder:           gocb.NewRawBinaryTranscoder(),
		RetryStrategy:        retries{s.opts.DurableTimeout},
		Tracer:               &gocb.NoopTracer{},
		Meter:                &gocb.NoopMeter{},
		OrphanReporterConfig: gocb.OrphanReporterConfig{Disabled: true},
		AppTelemetryConfig:   gocb.AppTelemetryConfig{Disabled: true},
		// Values are already compact, and some are encrypted.
		CompressionConfig:    gocb.CompressionConfig{Disabled: true},
		CircuitBreakerConfig: gocb.CircuitBreakerConfig{Disabled: true},
	}
	if s.opts.CAFile != "" {
		options.InternalConfig.TLSRootCAProvider = s.opts.rootsForGocb
	}
	return options
}
