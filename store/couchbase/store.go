// Package couchbase is the store driver for couchbase: and couchbases: URLs. It keeps the records in a bucket of a Couchbase
// cluster.
//
// Records are raw binary documents. Their CAS is the CAS of Couchbase. Every write sends the time to live, because a write
// without it would remove the expiry of the document.
//
// The cluster may be down when a Store is opened, or later. Operations then fail at once, and the Store tries to reconnect. A
// failed write returns store.ErrAmbiguous, unless it is certain that Couchbase has not applied it. See errors.go for all errors.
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
	breaker *breaker
	link    link
	lineage lineage

	// collection is set by the first successful probe, before the breaker lets an operation pass. Later probes set it again.
	collection atomic.Pointer[gocb.Collection]

	first     chan error // passes the first clear result of a probe to Open: success or a permanent error
	settled   bool       // true after first has had a result; only the breaker's goroutine uses settled and lastState
	lastState string     // the last error in the log, so that observe logs it only once

	gate     sync.RWMutex // guards closed; also held during running.Add, so that no operation begins after Close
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
	logTo(opts.Logger)
	s.breaker = newBreaker(opts.BreakerThreshold, opts.ProbeInterval, s.probe, s.observe)
	s.shutDown = sync.OnceValue(s.end)
	probing, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.prober.Go(func() { s.breaker.run(probing) })

	wait := time.NewTimer(opts.StartWait)
	defer wait.Stop()
	select {
	case err = <-s.first:
	case <-wait.C:
		select {
		case s.first <- nil: // Open returns without a result; from now on observe logs all errors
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

// Ready returns nil if the store answers, and otherwise the reason why it does not.
func (s *Store) Ready() error {
	s.gate.RLock()
	defer s.gate.RUnlock()
	if s.closed {
		return errClosed
	}
	if cause := s.breaker.cause(); cause != nil {
		return fmt.Errorf("%w: %s: %w", store.ErrUnavailable, s.opts, cause)
	}
	return nil
}

// Close waits until the running operations have ended or timed out, and disconnects. Later operations fail with
// store.ErrUnavailable.
func (s *Store) Close() error { return s.shutDown() }

func (s *Store) end() error {
	s.Store.Close()
	s.gate.Lock()
	s.closed = true
	s.gate.Unlock()
	s.stop()
	s.prober.Wait()
	s.running.Wait()
	if err := s.link.close(); err != nil {
		return fmt.Errorf("close store %s: %w", s.opts, err)
	}
	return nil
}

// observe receives the result of each probe. It passes the first clear result to Open: success, or a permanent error. It logs the
// other results.
func (s *Store) observe(err error) {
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
	if err == nil {
		s.logger.Info("the store answers", zap.Stringer("store", s.opts))
		s.lastState = ""
		return
	}
	state := err.Error()
	switch {
	case state == s.lastState:
	case permanent(err):
		s.logger.Error("the store cannot be used", zap.Stringer("store", s.opts), zap.Error(err))
	default:
		s.logger.Warn("the store does not answer; trying again until it does", zap.Stringer("store", s.opts), zap.Error(err))
	}
	s.lastState = state
}
