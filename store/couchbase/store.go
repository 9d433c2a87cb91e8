// Package couchbase is the store driver for couchbase: and couchbases: URLs. It stores records in a Couchbase bucket.
//
// Records are raw binary documents and use Couchbase's native CAS. Every write includes the TTL, because omitting it
// would clear the document's expiry.
//
// While the cluster is down, whether at Open or later, operations fail and the Store reconnects in the background. A
// failed write returns store.ErrAmbiguous unless it is known not to have been applied. See errors.go for the error
// mapping.
package couchbase

import (
	"context"
	"crypto/tls"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/couchbase/gocb/v2"
	"go.uber.org/zap"

	"klatch/internal/sys/task"
	"klatch/store"
	"klatch/store/couchbase/internal/direct"
	"klatch/store/couchbase/internal/rangescan"
	"klatch/store/intent"
	"klatch/store/internal/driver"
)

// Store is the connection to a cluster. It is safe for concurrent use.
type Store struct {
	*intent.Store // provides Get, GetMany, Put, Delete and Transact

	opts    Options
	logger  *zap.Logger // names the store in each message
	link    link
	dialer  direct.Dialer
	scanner *rangescan.Scanner
	lineage lineage

	// collection is nil until the first successful probe. Until then, operations fail fast.
	collection atomic.Pointer[gocb.Collection]
	status     atomic.Pointer[error] // result of the last probe
	suspect    chan struct{}         // see recheck

	first   chan error // delivers the first conclusive probe result to Open: success or a permanent error
	settled bool       // whether first has been signaled; owned by the maintain goroutine

	running  task.Group         // in-flight gocb operations
	open     context.Context    // canceled by Close
	stop     context.CancelFunc // cancels open
	prober   sync.WaitGroup
	shutDown func() error
}

// Open connects to a cluster, waiting up to Options.StartWait for a response. It fails with ErrAuthentication,
// ErrBucket or ErrCollection on misconfiguration. If the cluster is merely unreachable, Open succeeds: the Store keeps
// connecting in the background, and operations return store.ErrUnavailable in the meantime. The caller must Close the
// store.
func Open(ctx context.Context, opts Options) (*Store, error) {
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	s := &Store{opts: opts, first: make(chan error, 1), suspect: make(chan struct{}, 1)}
	s.logger = opts.Logger.Named("couchbase").With(zap.Stringer("store", opts))
	if s.link, err = newLink(opts); err != nil {
		return nil, fmt.Errorf("open store %s: %w", opts, err)
	}
	s.dialer = direct.Dialer{User: opts.User, Password: opts.Password, Bucket: opts.Bucket}
	if opts.TLS {
		s.dialer.TLS = &tls.Config{RootCAs: s.link.options.SecurityConfig.TLSRootCAs}
	}
	s.scanner = rangescan.New(rangescan.Options{
		Dialer: s.dialer, Collection: opts.Scope + "." + opts.Collection, Owners: s.owners,
	})
	s.Store = intent.New(documents{s})
	s.status.Store(&errConnecting)
	s.shutDown = sync.OnceValue(s.end)
	s.open, s.stop = context.WithCancel(context.Background())
	s.prober.Go(func() { s.maintain(s.open) })

	select {
	case err = <-s.first:
	case <-time.After(opts.StartWait):
		select {
		case s.first <- nil: // stop waiting; setStatus logs all errors from now on
		case err = <-s.first:
		}
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", store.ErrUnavailable, ctx.Err())
	}
	if err != nil {
		_ = s.Close() // the store was never used
		return nil, fmt.Errorf("open store %s: %w", opts, err)
	}
	return s, nil
}

// Ready returns the error of the last probe, or nil if it succeeded.
func (s *Store) Ready() error {
	if s.open.Err() != nil {
		return driver.ErrClosed
	}
	if cause := *s.status.Load(); cause != nil {
		return fmt.Errorf("%w: %s: %w", store.ErrUnavailable, s.opts, cause)
	}
	return nil
}

// Close waits for in-flight operations to complete or time out, then disconnects. Subsequent operations fail with
// store.ErrUnavailable.
func (s *Store) Close() error { return s.shutDown() }

func (s *Store) end() error {
	s.scanner.Close()
	s.Store.Close()
	s.stop()
	s.running.Close()
	s.prober.Wait()
	if s.link.cluster == nil {
		return nil
	}
	if err := s.link.cluster.Close(nil); err != nil {
		return fmt.Errorf("close store %s: %w", s.opts, err)
	}
	return nil
}

// setStatus records the result of a probe. It passes the first success or permanent error to Open, and logs other
// changes.
func (s *Store) setStatus(err error) {
	previous := *s.status.Swap(&err)
	if !s.settled && (err == nil || permanent(err)) {
		s.settled = true
		select {
		case s.first <- err:
			if err != nil {
				return
			}
		default: // Open has returned
		}
	}
	switch {
	case fmt.Sprint(err) == fmt.Sprint(previous):
	case err == nil:
		s.logger.Info("store reachable")
	case permanent(err):
		s.logger.Error("the store cannot be used", zap.Error(err))
	default:
		s.logger.Warn("store unreachable; retrying", zap.Error(err))
	}
}
