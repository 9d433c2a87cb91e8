// Package sqlite is the store driver for sqlite: URLs. It stores records in a local file, which several processes can
// share. It does not require cgo.
//
// Writes use group commit. A single goroutine applies them; those that arrive during an fsync are queued and form the
// next transaction. Reads use separate connections and never wait for writes.
//
// The database uses a write-ahead log, so it must be on a local disk. Do not copy the file while it is open, because
// the latest writes are in the log. Use SQLite's backup API instead.
//
// Other programs may move, replace or overwrite the files at any time. Open never applies a log to a database that it
// was not written for: it renames the log, and applies it when its database is back. An open Store checks its files
// before and after each commit and before each checkpoint, and rejects writes if they have changed.
package sqlite

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/ncruces/go-sqlite3"
	"go.uber.org/zap"

	"klatch/internal/concurrency/batch"
	"klatch/internal/platform"
	"klatch/store"
	"klatch/store/internal/driver"
)

var (
	_ store.Store    = (*Store)(nil)
	_ store.Lister   = (*Store)(nil)
	_ store.FileConn = (*Store)(nil)
)

// Store is an open database. It is safe for concurrent use.
type Store struct {
	opts     Options
	path     string // with symbolic links resolved
	fileID   string // identity of the database file at Open
	counters counters
	writes   sync.Pool // reusable *write values

	queue   *batch.Queue[*write]
	readers chan *reader       // the idle readers
	open    context.Context    // canceled when Close begins
	stop    context.CancelFunc // cancels open

	writer     *writer
	background sync.WaitGroup // the writer and the sweeper
	close      func() error
}

// counters let tests observe the background work. See Stats in export_test.go.
type counters struct {
	transactions, swept, sweeps, busyWaits atomic.Uint64
}

// Open opens the database, creating it if necessary. The caller must Close the store.
func Open(ctx context.Context, opts Options) (*Store, error) {
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	s := &Store{
		opts:    opts,
		queue:   driver.NewQueue[*write](),
		readers: make(chan *reader, max(2, runtime.GOMAXPROCS(0))),
	}
	s.open, s.stop = context.WithCancel(context.Background())
	s.writes.New = func() any { return newWrite() }
	s.close = sync.OnceValue(s.shutDown)
	if err := s.connect(ctx); err != nil {
		return nil, fmt.Errorf("open store %s: %w", opts.Path, err)
	}
	logger := opts.Logger.With(zap.String("path", s.path))
	s.background.Go(s.writer.run)
	s.background.Go(func() { driver.Sweep(s.open, opts.SweepInterval, logger, s.sweepOnce) })
	return s, nil
}

// connect prepares the file and opens all connections. On error, it closes those already opened.
func (s *Store) connect(ctx context.Context) (err error) {
	if s.path, err = realPath(s.opts.Path, !s.opts.MustExist); err != nil {
		return err
	}
	d := &dialer{
		path:     s.path,
		firstCAS: firstCAS(s.opts.Now()),
		busyWait: busyWait{bound: s.opts.BusyTimeout, closing: s.open.Done(), waits: &s.counters.busyWaits},
	}
	s.writer = &writer{dialer: d, now: s.opts.Now, queue: s.queue, closing: s.open.Done(), counters: &s.counters}
	defer func() {
		if err != nil {
			err = openFailed(ctx, errors.Join(err, s.closeConns(len(s.readers))))
		}
	}()
	unlock, err := lockDir(ctx, filepath.Dir(s.path), d.busyWait)
	if err != nil {
		return err
	}
	defer unlock()
	err = d.busyWait.retry(ctx, func() error { return claimFiles(s.path, !s.opts.MustExist, s.opts.Logger) })
	if err != nil {
		return err
	}
	err = d.busyWait.retry(ctx, func() error {
		s.writer.tx, err = newTransaction(ctx, d)
		return err
	})
	if err != nil {
		return err
	}
	for range cap(s.readers) {
		r, err := newReader(d)
		if err != nil {
			return err
		}
		s.readers <- r
	}
	if s.writer.file, err = holdFiles(s.path, s.opts.Logger); err != nil {
		return err
	}
	if s.writer.file.seen.Load().mark == (mark{}) {
		s.writer.resetLog() // checkpoints the first mark into the database file
	}
	if s.fileID, err = platform.FileID(s.path); err != nil {
		return noAccess(err)
	}
	return protect(s.path)
}

// Close waits for in-flight operations and closes the file. Queued writes and subsequent operations fail with
// store.ErrUnavailable. SQLite removes the log when the last process closes the file.
func (s *Store) Close() error { return s.close() }

func (s *Store) shutDown() error {
	s.stop()
	s.background.Wait()
	if err := s.closeConns(cap(s.readers)); err != nil {
		return fmt.Errorf("close store %s: %w", s.opts.Path, err)
	}
	return nil
}

// closeConns closes the given number of readers, waiting for those in use, and then the writer. The writer goes last
// because the final connection checkpoints the log, which a read-only one cannot do.
func (s *Store) closeConns(readers int) error {
	var errs []error
	for range readers {
		errs = append(errs, closeConn((<-s.readers).conn))
	}
	if files := s.writer.file; files != nil {
		if files.check() == nil && s.writer.tx != nil { // only then may SQLite checkpoint and delete the log
			_, err := s.writer.tx.conn.Config(sqlite3.DBCONFIG_NO_CKPT_ON_CLOSE, false)
			errs = append(errs, err)
		}
		files.close()
	}
	return errors.Join(append(errs, s.writer.close())...)
}
