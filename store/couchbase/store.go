// Package couchbase is the store driver for couchbase: and couchbases: URLs. It stores records in a Couchbase bucket.
//
// Records are raw binary documents and use Couchbase's native CAS. Every write includes the TTL, because omitting it
// would clear the document's expiry.
//
// Each document belongs to one vBucket, and vBuckets fail independently. The Store follows the cluster map and probes
// each server, so operations on an unavailable vBucket fail at once, with the cause, while the others proceed; see
// topology.go. A failed write returns store.ErrAmbiguous unless it is known not to have been applied; see errors.go.
// All operations need a majority of the servers; see quorum.go.
package couchbase

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/concurrency/task"
	"klatch/proto"
	"klatch/store"
	"klatch/store/couchbase/internal/direct"
	"klatch/store/couchbase/internal/rangescan"
	"klatch/store/intent"
	"klatch/store/internal/driver"
)

// Store is the connection to a cluster. It is safe for concurrent use.
type Store struct {
	records *intent.Store // on top of documents
	opts    Options
	logger  *zap.Logger // names the store in each message
	dialer  direct.Dialer
	scanner *rangescan.Scanner
	lineage lineage

	unsafe   unsafeSettings
	ttlProbe string // begins the IDs that checkMaxTTL writes; random, so that no other node deletes them

	client     atomic.Pointer[client] // nil until an attempt to connect has succeeded
	connectErr atomic.Pointer[error]  // why the last attempt failed; nil during the first

	running  task.Group         // the attempts to connect, and the operations in flight
	open     context.Context    // canceled by Close
	stop     context.CancelFunc // cancels open
	shutDown func() error
}

var _ store.Sharded = (*Store)(nil)

// Open connects to a cluster and verifies the bucket and the user's roles, waiting up to Options.StartWait. It fails
// with [ErrMisconfigured] if they are not as required. If the cluster is merely unreachable or starting, Open succeeds:
// the Store keeps connecting in the background, and operations return store.ErrUnavailable in the meantime. The caller
// must Close the store.
func Open(ctx context.Context, opts Options) (*Store, error) {
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	s := &Store{opts: opts, logger: opts.Logger.Named("couchbase").With(zap.Stringer("store", opts))}
	s.ttlProbe = probeKey + "ttl-" + rand.Text()
	if _, err := opts.readTLSConfig(); err != nil {
		return nil, fmt.Errorf("open store %s: %w", opts, err)
	}
	s.dialer = direct.Dialer{User: opts.User, Password: opts.Password, Bucket: opts.Bucket}
	if opts.TLS {
		s.dialer.TLS = opts.readTLSConfig
	}
	s.scanner = rangescan.New(rangescan.Options{
		Dialer: s.dialer, Collection: opts.Scope + "." + opts.Collection, Owners: s.owners,
	})
	s.records = intent.New(documents{s}, s.opts.Clocks)
	s.shutDown = sync.OnceValue(s.end)
	s.open, s.stop = context.WithCancel(context.Background())
	verdict := make(chan error, 1)
	s.running.Go(func() {
		s.keepConnecting(verdict)
		s.running.Go(s.watchSettings)
		s.replaceBrokenClients()
	})

	select {
	case err = <-verdict:
	case <-time.After(opts.StartWait):
		s.logger.Warn("store unreachable; retrying", zap.Error(s.whyUnconnected()))
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", store.ErrUnavailable, ctx.Err())
	}
	if err != nil {
		_ = s.Close() // the store was never used
		return nil, fmt.Errorf("open store %s: %w", opts, err)
	}
	return s, nil
}

// keepConnecting tries to connect until it succeeds or the store is closed. It offers each conclusive result to Open.
func (s *Store) keepConnecting(verdict chan<- error) {
	began := time.Now()
	for {
		c, err := s.connect(s.open)
		if err == nil {
			s.client.Store(c)
		} else if s.connectErr.Swap(&err) == nil && time.Since(began) > s.opts.StartWait && s.open.Err() == nil {
			s.logger.Warn("store unreachable; retrying", zap.Error(err)) // Open has returned without knowing why
		}
		if err == nil || errors.Is(err, ErrMisconfigured) {
			select {
			case verdict <- err:
			default:
			}
		}
		if err == nil || clock.Sleep(s.open, reconnectPause) != nil {
			return
		}
	}
}

// connected returns the client, or store.ErrUnavailable with the reason why there is none.
func (s *Store) connected() (*client, error) {
	if s.open.Err() != nil {
		return nil, driver.ErrClosed
	}
	if c := s.client.Load(); c != nil {
		return c, nil
	}
	return nil, fmt.Errorf("%w: %w", store.ErrUnavailable, s.whyUnconnected())
}

func (s *Store) whyUnconnected() error {
	if err := s.connectErr.Load(); err != nil {
		return *err
	}
	return fmt.Errorf("still connecting to Couchbase: if that lasts, %s", s.opts.seedAdvice(errSilent))
}

// Writable implements store.Sharded.
func (s *Store) Writable(key proto.Key) error {
	c, err := s.connected()
	if err != nil {
		return err
	}
	return c.servers.topology().check(key.Wire(), true)
}

// Diagnose implements store.Sharded.
func (s *Store) Diagnose() store.Diagnosis {
	c, err := s.connected()
	if err != nil {
		return store.Diagnosis{}
	}
	diagnosis := c.servers.topology().diagnose()
	diagnosis.Unsafe = cmp.Or(s.unsafe.describe(), diagnosis.Unsafe)
	return diagnosis
}

// Close waits for in-flight operations to complete or time out, then disconnects. Subsequent operations fail with
// store.ErrUnavailable.
func (s *Store) Close() error { return s.shutDown() }

func (s *Store) end() error {
	s.scanner.Close()
	s.records.Close()
	s.stop()
	s.running.Close()
	c := s.client.Load()
	if c == nil {
		return nil
	}
	c.servers.close()
	if err := c.close(); err != nil {
		return fmt.Errorf("close store %s: %w", s.opts, err)
	}
	return nil
}
