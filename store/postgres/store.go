// Package postgres is the store driver for postgres: URLs. It requires PostgreSQL 14 or later and stores records in the
// table klatch.records, which it creates if permitted.
//
// Writes use group commit. A single goroutine sends them on a dedicated connection; those that arrive during a commit
// are queued and form the next batch.
//
// While the server is down, whether at Open or later, operations fail, and each one tries to reconnect. A failed write
// returns store.ErrAmbiguous unless it is known not to have been applied. See errors.go for the error mapping.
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

	"klatch/internal/batch"
	"klatch/internal/storage/driver"
	"klatch/store"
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
	reads   *pgxpool.Pool // for everything except the writer
	writes  *pgxpool.Pool // one connection, so that the writer never waits for reads

	maybeStalled atomic.Bool // a write was ambiguous, so its commit may still be waiting for a standby

	queue      *batch.Queue[*write]
	open       context.Context    // canceled when Close begins
	stop       context.CancelFunc // cancels open
	background sync.WaitGroup
}

var _ store.Describer = (*Store)(nil)

// open opens a store. It fails on misconfiguration, but succeeds if the server is merely unreachable.
func open(ctx context.Context, config *pgxpool.Config, timeout time.Duration, logger *zap.Logger) (*Store, error) {
	s := &Store{
		timeout: timeout,
		logger:  cmp.Or(logger, zap.NewNop()).Named("postgres"),
		dialer:  &dialer{config: config.ConnConfig},
		queue:   driver.NewQueue[*write](),
	}
	s.dialer.configure(config)
	writes := config.Copy()
	writes.MaxConns = 1
	writes.MinConns = 0
	writes.MinIdleConns = 0
	var err error
	if s.reads, err = pgxpool.NewWithConfig(ctx, config); err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrInvalid, err)
	}
	if s.writes, err = pgxpool.NewWithConfig(ctx, writes); err != nil {
		s.reads.Close()
		return nil, fmt.Errorf("%w: %w", store.ErrInvalid, err)
	}
	s.open, s.stop = context.WithCancel(context.Background())
	s.background.Go(s.write)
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
	conn, err := s.dialer.acquire(limited, s.reads)
	if err == nil {
		conn.Release()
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

// Close waits for in-flight calls and closes the connections. Queued writes and subsequent operations fail with
// store.ErrUnavailable.
func (s *Store) Close() error {
	s.stop()
	s.background.Wait()
	s.writes.Close()
	s.reads.Close()
	return nil
}

// limit derives a context with the timeout for an operation that transfers the given number of bytes.
func (s *Store) limit(ctx context.Context, bytes int) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, s.timeout+time.Duration(bytes)*time.Second/bytesPerSecond)
}
