// Package postgres is the store driver for postgres: URLs. It requires PostgreSQL 15 or later and stores records in the
// table klatch.records, which it creates if permitted.
//
// Writes use group commit: those that arrive during a commit are queued and form the next batch. Transactions have a
// queue of their own, because a conflict makes their batch start over. Concurrent reads share a statement.
//
// While the server is down, whether at Open or later, operations fail, and each one tries to reconnect. Only at a
// connection limit does the driver back off. A failed write returns store.ErrAmbiguous unless it is known not to have
// been applied. See errors.go for the error mapping.
package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"go.uber.org/zap"

	"klatch/internal/concurrency/batch"
	"klatch/store"
	"klatch/store/internal/driver"
)

const (
	// defaultTimeout limits each operation and each connection attempt.
	defaultTimeout = 2 * time.Second
	minTimeout     = 100 * time.Millisecond
	maxTimeout     = time.Minute
	// bytesPerSecond is the minimum network throughput assumed. It extends the timeout for large values.
	bytesPerSecond = 8 << 20
)

// Store is the connection to a database. It is safe for concurrent use.
type Store struct {
	timeout time.Duration
	logger  *zap.Logger
	dialer  *dialer
	pool    *pool

	maybeStalled atomic.Bool // a write was ambiguous, so its commit may still be waiting for a standby

	reader       *driver.Reader
	writes       *batch.Queue[*write]
	transactions *batch.Queue[*write]
	conflicts    conflictHistory // used only by the writer of transactions

	open       context.Context    // canceled when Close begins
	stop       context.CancelFunc // cancels open
	background sync.WaitGroup
}

var _ store.Describer = (*Store)(nil)

// open opens a store. It fails on misconfiguration, but succeeds if the server is merely unreachable.
func open(
	ctx context.Context, config *pgxpool.Config, d *dialer, timeout time.Duration, logger *zap.Logger,
) (*Store, error) {
	s := &Store{
		timeout:      timeout,
		logger:       cmp.Or(logger, zap.NewNop()).Named("postgres"),
		dialer:       d,
		writes:       driver.NewQueue[*write](),
		transactions: driver.NewQueue[*write](),
	}
	var err error
	if s.pool, err = newPool(ctx, config, s.dialer); err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrInvalid, err)
	}
	s.open, s.stop = context.WithCancel(context.Background())
	s.reader = driver.NewReader(s.open, s.fetch)
	s.background.Go(s.reader.Run)
	s.background.Go(func() { s.runWriter(s.writes, s.commitWrites) })
	s.background.Go(func() { s.runWriter(s.transactions, s.commitTransactions) })
	s.background.Go(func() { driver.Sweep(s.open, sweepEvery, s.logger, s.sweepOnce) })
	if err := s.tryConnection(ctx); err != nil {
		_ = s.Close() // never fails
		return nil, err
	}
	return s, nil
}

// tryConnection returns an error only on misconfiguration or if ctx is done.
func (s *Store) tryConnection(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	conn, err := s.pool.acquire(limited)
	if err == nil {
		s.pool.release(conn)
		return nil
	}
	if ctx.Err() != nil {
		return unavailable(ctx.Err())
	}
	if wrong := new(operatorError); errors.As(err, &wrong) {
		return fmt.Errorf("%w: %w", store.ErrInvalid, wrong)
	}
	s.logger.Warn("store unreachable; retrying", zap.Error(err))
	return nil
}

// Close waits for in-flight writes and closes the connections. All other operations fail with
// store.ErrUnavailable.
func (s *Store) Close() error {
	s.stop()
	s.background.Wait()
	s.pool.conns.Close()
	return nil
}

// timeoutFor returns the timeout of an operation that transfers the given number of bytes.
func (s *Store) timeoutFor(bytes int) time.Duration {
	return s.timeout + time.Duration(bytes)*time.Second/bytesPerSecond
}
