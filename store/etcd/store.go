package etcd

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/concurrency/batch"
	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/outlier"
	"klatch/store"
	"klatch/store/internal/driver"
)

const (
	// operationTimeout limits an operation, including retries. A leader election takes up to 1.5 s.
	operationTimeout = 4 * time.Second
	// attemptTimeout is the time after which a request is resent. etcd never responds to requests that were in flight
	// to a failed leader.
	attemptTimeout = time.Second
	// attemptPause is the delay before retrying after an error.
	attemptPause = 20 * time.Millisecond
)

// Options configure a [Store]. All are optional.
type Options struct {
	// Prefix is prepended to all keys.
	Prefix string
	// Now is this node's clock, which the sweeper compares with those of the other writers. The default is time.Now.
	Now func() time.Time
	// Clocks decides which records have expired for reads and writes. By default, Now does.
	Clocks store.Clocks
	// Logger receives background errors.
	Logger *zap.Logger
	// SweepInterval is how often expired records are deleted. The default is one minute.
	SweepInterval time.Duration
	// Compact makes the sweeper compact etcd's entire keyspace. If false, compaction must be arranged elsewhere.
	Compact bool
	// Problems receives health.CompactionDenied.
	Problems *health.Problems
	// Fullness returns the share of the capacity that is in use. By default, the capacity is etcd's quota.
	Fullness func(context.Context) (float64, error)
	// Meter measures all requests to etcd, including their retries.
	Meter *outlier.Meter
}

// Store keeps records in etcd. Its methods are safe for concurrent use.
type Store struct {
	opts  Options
	link  atomic.Pointer[link]   // nil until Use is called
	last  atomic.Pointer[link]   // the most recent non-nil link
	cause atomic.Pointer[string] // see SetCause

	deadlines deadlines
	unpruned  chan replacement // the pruner's queue

	reader     *driver.Reader
	queue      *batch.Queue[*write]
	closing    context.Context // canceled when Close is called
	close      context.CancelFunc
	background sync.WaitGroup
}

// link is a connection to etcd.
type link struct {
	client *clientv3.Client
	// leaderChanged returns a channel that is closed on a leader change. If it is nil, changes show only as client
	// timeouts.
	leaderChanged func() <-chan struct{}
	// replaced is canceled when the store switches clients. Attempts on the old link may never return, so they are
	// retried.
	replaced context.Context
	replace  context.CancelFunc
}

var (
	_ store.Conn        = (*Store)(nil)
	_ store.Counter     = (*Store)(nil)
	_ store.Lister      = (*Store)(nil)
	_ store.Snapshotter = (*Store)(nil)
)

// New returns a store. Its operations fail with store.ErrUnavailable until [Store.Use] gives it a client.
func New(opts Options) *Store {
	if opts.Now == nil {
		opts.Now = time.Now
	}
	opts.Clocks = opts.Clocks.Or(opts.Now)
	opts.SweepInterval = cmp.Or(opts.SweepInterval, time.Minute)
	opts.Logger = cmp.Or(opts.Logger, zap.NewNop())
	opts.Meter = cmp.Or(opts.Meter, &outlier.Meter{})
	s := &Store{opts: opts, queue: driver.NewQueue[*write](), unpruned: make(chan replacement, maxUnpruned)}
	if opts.Fullness == nil {
		s.opts.Fullness = s.fullness
	}
	s.closing, s.close = context.WithCancel(context.Background())
	s.reader = driver.NewReader(s.closing, s.fetch)
	s.background.Go(s.reader.Run)
	s.background.Go(newWriter(s).run)
	s.background.Go(s.sweep)
	s.background.Go(s.prune)
	return s
}

// Use switches the store to another client of the same etcd cluster. The caller may then close the old client;
// in-flight operations are retried on the new one. For an in-process client, pass its server's LeaderChangedNotify,
// otherwise nil. Without a client, operations wait briefly and then fail. Closing the store does not close the client.
func (s *Store) Use(client *clientv3.Client, leaderChanged func() <-chan struct{}) {
	if client == nil {
		s.link.Store(nil)
		return
	}
	next := &link{client: client, leaderChanged: leaderChanged}
	next.replaced, next.replace = context.WithCancel(context.Background())
	s.link.Store(next)
	if old := s.last.Swap(next); old != nil {
		old.replace()
	}
}

// Connected reports whether the store has a client.
func (s *Store) Connected() bool { return s.link.Load() != nil }

// Close implements store.Conn. It waits for the in-flight batch. Queued writes fail with store.ErrUnavailable.
func (s *Store) Close() error {
	s.close()
	s.background.Wait()
	return nil
}

// retry calls do until it succeeds, ctx is done or operationTimeout elapses.
func (s *Store) retry(ctx context.Context, do func(context.Context, *clientv3.Client) error) error {
	if err := driver.Usable(ctx, s.closing); err != nil {
		return err
	}
	end := s.opts.Meter.Begin()
	defer end(false) // a failure of the connection shows as the time of the retries
	began := time.Now()
	// The first attempt is short, in case it hits a hung member.
	for wait := attemptTimeout; ; wait = operationTimeout - attemptTimeout {
		err := s.attempt(ctx, wait, do)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return s.withCause(unavailable(ctx.Err()))
		case s.closing.Err() != nil:
			return driver.ErrClosed
		case refused(err) != nil:
			return refused(err)
		case time.Since(began)+attemptPause > operationTimeout:
			return s.withCause(unreachable(err))
		}
		_ = clock.Sleep(ctx, attemptPause) // the next attempt checks ctx
	}
}

func (s *Store) attempt(
	ctx context.Context, wait time.Duration, do func(context.Context, *clientv3.Client) error,
) error {
	link := s.link.Load()
	if link == nil {
		return errNoClient
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	defer context.AfterFunc(link.replaced, cancel)()
	return do(link.context(ctx), link.client)
}

// context makes network requests fail fast on a member that is partitioned from the leader.
func (l *link) context(ctx context.Context) context.Context {
	if l.leaderChanged != nil {
		return ctx
	}
	return clientv3.WithRequireLeader(ctx)
}

// get performs a range read, at the latest revision unless opts specify one.
func (s *Store) get(
	ctx context.Context, key string, opts ...clientv3.OpOption,
) (found *clientv3.GetResponse, err error) {
	err = s.retry(ctx, func(ctx context.Context, client *clientv3.Client) error {
		found, err = client.Get(ctx, key, opts...)
		return err
	})
	return found, err
}

// txn runs a transaction with retries. The changes must be idempotent.
func (s *Store) txn(
	ctx context.Context, conditions []clientv3.Cmp, changes ...clientv3.Op,
) (done *clientv3.TxnResponse, err error) {
	err = s.retry(ctx, func(ctx context.Context, client *clientv3.Client) error {
		done, err = client.Txn(ctx).If(conditions...).Then(changes...).Commit()
		return err
	})
	return done, err
}
