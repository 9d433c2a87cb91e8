package couchbase

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/couchbase/gocb/v2"

	"klatch/internal/sys/clock"
)

const (
	// probeTimeout limits how long one probe waits for a connection.
	probeTimeout = time.Second
	// manageTimeout limits the creation of a scope or a collection, which is rare and slow.
	manageTimeout = 10 * time.Second
	// reconnectPause is the delay between gocb's connection attempts. gocb defaults to 5 s.
	reconnectPause = 250 * time.Millisecond
	// queueLength bounds the operations waiting for a connection. Excess operations fail with gocb.ErrOverload.
	queueLength = 4096
)

// link is the connection to the cluster. It is owned by the maintain goroutine, and by Close once that has exited.
type link struct {
	connStr string
	options gocb.ClusterOptions
	cluster *gocb.Cluster // nil until gocb.Connect succeeds; gocb then reconnects automatically
	bucket  *gocb.Bucket
}

func newLink(opts Options) (link, error) {
	l := link{options: gocb.ClusterOptions{
		Authenticator: gocb.PasswordAuthenticator{Username: opts.User, Password: opts.Password},
		TimeoutsConfig: gocb.TimeoutsConfig{
			ConnectTimeout:    opts.ConnectTimeout,
			KVTimeout:         opts.KVTimeout,
			KVDurableTimeout:  opts.DurableTimeout,
			ManagementTimeout: manageTimeout,
		},
		Transcoder:           gocb.NewRawBinaryTranscoder(),
		RetryStrategy:        retries{},
		Tracer:               &gocb.NoopTracer{},
		Meter:                &gocb.NoopMeter{},
		OrphanReporterConfig: gocb.OrphanReporterConfig{Disabled: true},
		AppTelemetryConfig:   gocb.AppTelemetryConfig{Disabled: true},
		// Values are already compact, and some are encrypted.
		CompressionConfig:    gocb.CompressionConfig{Disabled: true},
		CircuitBreakerConfig: gocb.CircuitBreakerConfig{Disabled: true},
	}}
	if opts.CAFile != "" {
		pem, err := os.ReadFile(opts.CAFile)
		if err != nil {
			return link{}, fmt.Errorf("ca-file: %w", err)
		}
		l.options.SecurityConfig.TLSRootCAs = x509.NewCertPool()
		if !l.options.SecurityConfig.TLSRootCAs.AppendCertsFromPEM(pem) {
			return link{}, fmt.Errorf("ca-file: %s holds no PEM certificate", opts.CAFile)
		}
	}
	query := url.Values{
		"kv_pool_size":        {strconv.Itoa(opts.Connections)},
		"server_wait_backoff": {strconv.FormatInt(reconnectPause.Milliseconds(), 10)},
		"max_queue_size":      {strconv.Itoa(queueLength)},
	}
	if opts.Network != "" {
		query.Set("network", opts.Network)
	}
	l.connStr = opts.seeds() + "?" + query.Encode()
	return l, nil
}

// maintain probes the cluster until a probe succeeds: at the start, and after each timeout or broken connection. gocb
// reconnects by itself, but only a probe finds the cause for the log, and creates a missing collection. maintain
// returns when ctx ends.
func (s *Store) maintain(ctx context.Context) {
	for {
		began := time.Now()
		err := s.probe(ctx)
		if ctx.Err() != nil {
			return
		}
		s.setStatus(err)
		if clock.Sleep(ctx, s.opts.ProbeInterval-time.Since(began)) != nil {
			return
		}
		if err == nil {
			select {
			case <-s.suspect:
			case <-ctx.Done():
				return
			}
		}
	}
}

// recheck makes maintain probe the cluster.
func (s *Store) recheck() {
	select {
	case s.suspect <- struct{}{}:
	default:
	}
}

// probe returns nil if the cluster responds.
func (s *Store) probe(ctx context.Context) error {
	if s.link.cluster == nil {
		cluster, err := gocb.Connect(s.link.connStr, s.link.options) // connects in the background
		if err != nil {
			return s.explained(err)
		}
		s.link.cluster, s.link.bucket = cluster, cluster.Bucket(s.opts.Bucket)
	}
	err := s.link.bucket.WaitUntilReady(probeTimeout, &gocb.WaitUntilReadyOptions{
		DesiredState:  gocb.ClusterStateDegraded, // one responsive node is enough
		ServiceTypes:  []gocb.ServiceType{gocb.ServiceTypeKeyValue},
		RetryStrategy: failFast{},
		Context:       ctx,
	})
	if errors.Is(err, gocb.ErrTimeout) {
		return fmt.Errorf("%w to %s within %s (the log at level debug has gocb's own reasons): %w",
			errNoConnection, strings.Join(s.opts.Hosts, ","), probeTimeout, described(err))
	}
	if err != nil {
		return s.explained(err)
	}
	collection := s.link.bucket.Scope(s.opts.Scope).Collection(s.opts.Collection)
	err = s.probeRead(ctx, collection)
	if collectionMissing(err) {
		if err = s.createCollection(ctx); err == nil {
			err = s.probeRead(ctx, collection)
		}
	}
	if err != nil {
		return s.explained(err)
	}
	s.collection.Store(collection)
	return nil
}

// probeRead reads a random, nonexistent key. Keys are sharded across the servers, so successive probes hit different
// servers and a single failed server cannot fail them all.
func (s *Store) probeRead(ctx context.Context, collection *gocb.Collection) error {
	key := "klatch-probe/" + strconv.FormatUint(rand.Uint64(), 36)
	_, err := collection.Get(key, &gocb.GetOptions{Timeout: s.opts.KVTimeout, Context: ctx})
	if errors.Is(err, gocb.ErrDocumentNotFound) {
		return nil
	}
	return err
}

// explained adds operator advice to a probe error.
func (s *Store) explained(err error) error {
	switch {
	case permanent(err):
		return err
	case errors.Is(err, gocb.ErrBucketNotFound), accessDenied(err):
		return fmt.Errorf("%w: bucket %q, user %q: create it with: couchbase-cli bucket-create -c %s -u ADMIN "+
			"--bucket %s --bucket-type couchbase --bucket-ramsize 256 --bucket-replica 1; "+
			"or give the user the roles data_reader[%s],data_writer[%s]: %w",
			ErrBucket, s.opts.Bucket, s.opts.User, s.opts.Hosts[0], s.opts.Bucket, s.opts.Bucket, s.opts.Bucket,
			described(err))
	case errors.Is(err, gocb.ErrAuthenticationFailure):
		return fmt.Errorf("%w: user %q at %s: wrong user or password: "+whereCredentials+": %w",
			ErrAuthentication, s.opts.User, strings.Join(s.opts.Hosts, ","), described(err))
	}
	return described(err)
}

// accessDenied reports whether the server accepted the credentials but denied access to the bucket, either because the
// bucket does not exist or because the user has no role on it.
func accessDenied(err error) bool {
	const statusAccess = 0x24
	var kv *gocb.KeyValueError
	return errors.As(err, &kv) && kv.StatusCode == statusAccess
}
