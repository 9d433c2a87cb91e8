// Package couchbase is the store driver for couchbase: and couchbases: URLs. It keeps the records in a bucket of a Couchbase
// cluster.
//
// Records are raw binary documents. Their CAS is the CAS of Couchbase. Every write sends the time to live, because a write
// without it would remove the expiry of the document.
//
// The cluster may be down when a Store is opened, or later. Operations then fail, and the Store reconnects.
// A failed write returns store.ErrAmbiguous, unless it is certain that Couchbase has not applied it. See errors.go for all errors.
package couchbase

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/couchbase/gocb/v2"
	"go.uber.org/zap"

	"klatch/store"
	"klatch/store/intent"
)

var _ store.Store = (*Store)(nil)

// Store is the connection to a cluster. It is safe for concurrent use.
type Store struct {
	*intent.Store // has Get, GetMany, Put, Delete and Transact

	opts    Options
	logger  *zap.Logger
	link    link
	lineage lineage

	// collection is nil until a probe has succeeded. Operations fail at once until then.
	collection atomic.Pointer[gocb.Collection]
	status     atomic.Pointer[error] // result of the last probe
	suspect    chan struct{}         // see recheck

	first   chan error // passes the first clear result of a probe to Open: success or a permanent error
	settled bool       // first has had a result; only the goroutine of maintain uses it

	mu       sync.RWMutex // guards closed; also held during running.Add, so that no operation begins after Close
	closed   bool
	running  sync.WaitGroup // operations inside gocb
	stop     context.CancelFunc
	prober   sync.WaitGroup
	shutDown func() error
}

// Open connects to a cluster. It waits up to Options.StartWait for an answer. If an operator has to correct something, Open fails
// with ErrAuthentication, ErrBucket or ErrCollection. If the cluster cannot be reached, Open succeeds. The Store then tries to
// connect in the background, and operations return store.ErrUnavailable until it has succeeded. The caller must Close the store.
func Open(ctx context.Context, opts Options) (*Store, error) {
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	s := &Store{opts: opts, logger: opts.Logger.Named("couchbase"), first: make(chan error, 1)}
	if s.link, err = newLink(opts); err != nil {
		return nil, fmt.Errorf("open store %s: %w", opts, err)
	}
	s.Store = intent.New(documents{s})
	s.suspect = make(chan struct{}, 1)
	s.status.Store(&errConnecting)
	s.shutDown = sync.OnceValue(s.end)
	probing, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.prober.Go(func() { s.maintain(probing) })

	wait := time.NewTimer(opts.StartWait)
	defer wait.Stop()
	select {
	case err = <-s.first:
	case <-wait.C:
		select {
		case s.first <- nil: // Open returns without a result; from now on setStatus logs all errors
		case err = <-s.first:
		}
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", store.ErrUnavailable, ctx.Err())
	}
	if err != nil {
		_ = s.Close() // no operation has used the store
		return nil, fmt.Errorf("open store %s: %w", opts, err)
	}
	return s, nil
}

// Ready returns nil if the last probe of the cluster has succeeded, and otherwise its error.
func (s *Store) Ready() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return errClosed
	}
	if cause := *s.status.Load(); cause != nil {
		return fmt.Errorf("%w: %s: %w", store.ErrUnavailable, s.opts, cause)
	}
	return nil
}

// Close waits until the running operations have ended or timed out, and disconnects. Later operations fail with
// store.ErrUnavailable.
func (s *Store) Close() error { return s.shutDown() }

func (s *Store) end() error {
	s.Store.Close()
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.stop()
	s.prober.Wait()
	s.running.Wait()
	if err := s.link.close(); err != nil {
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
		s.logger.Info("the store answers", zap.Stringer("store", s.opts))
	case permanent(err):
		s.logger.Error("the store cannot be used", zap.Stringer("store", s.opts), zap.Error(err))
	default:
		s.logger.Warn("the store does not answer; trying again until it does", zap.Stringer("store", s.opts), zap.Error(err))
	}
}
