package etcd

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/sys/batch"
	"klatch/internal/sys/clock"
	"klatch/store"
)

const (
	// operationTimeout is how long an operation waits for an answer, with all attempts. The election of a new leader takes up to 1.5 s.
	operationTimeout = 4 * time.Second
	// attemptTimeout is when an operation is sent again. etcd never answers what was on its way to a leader that has died.
	attemptTimeout = time.Second
	// attemptPause is the time between an error and the next attempt.
	attemptPause = 20 * time.Millisecond
)

// Options configure a [Store]. All are optional.
type Options struct {
	// Prefix is the beginning of all keys.
	Prefix string
	// Now is the clock for the expiry of records. Default time.Now.
	Now func() time.Time
	// Logger receives errors that are not returned to a caller.
	Logger *zap.Logger
	// SweepInterval is the time between two sweeps, which delete expired records. Default one minute.
	SweepInterval time.Duration
	// Compact makes the sweeper remove old revisions of all keys in etcd. Otherwise something else must do this.
	Compact bool
}

// Store keeps records in etcd. Its methods are safe for concurrent use.
type Store struct {
	opts Options
	link atomic.Pointer[link] // nil until Use is called
	last atomic.Pointer[link] // the last link that was not nil

	deadlines deadlines

	queue      *batch.Queue[*write]
	closing    context.Context // ends when Close begins
	close      context.CancelFunc
	background sync.WaitGroup
}

// link is the way to etcd.
type link struct {
	client *clientv3.Client
	// leaderChanged returns a channel that is closed when etcd has a new leader. It is nil if only the client's time-outs show this.
	leaderChanged func() <-chan struct{}
	// replaced ends when the store has another client. An attempt on this link may never return, so it is repeated.
	replaced context.Context
	replace  context.CancelFunc
}

var (
	_ store.Conn        = (*Store)(nil)
	_ store.Lister      = (*Store)(nil)
	_ store.Snapshotter = (*Store)(nil)
)

// New returns a store. Its operations fail with store.ErrUnavailable until [Store.Use] gives it a client.
func New(opts Options) *Store {
	if opts.Now == nil {
		opts.Now = time.Now
	}
	if opts.SweepInterval == 0 {
		opts.SweepInterval = time.Minute
	}
	if opts.Logger == nil {
		opts.Logger = zap.NewNop()
	}
	s := &Store{opts: opts, queue: batch.New[*write](batch.Options{
		Capacity: queueLength, NotApplied: store.ErrUnavailable, Ambiguous: store.ErrAmbiguous,
	})}
	s.closing, s.close = context.WithCancel(context.Background())
	s.background.Go(newWriter(s).run)
	s.background.Go(s.sweep)
	return s
}

// Use makes the store continue with another client of the same data. The caller may then close the old client: running operations
// are repeated with the new one. If the client works in the process, pass LeaderChangedNotify of its server, else nil. Without a
// client, operations wait for a moment and then fail. Close of the store does not close the client.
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

// Close implements store.Conn. It waits for the batch that is on its way. Queued writes fail with store.ErrUnavailable.
func (s *Store) Close() error {
	s.close()
	s.background.Wait()
	return nil
}

// usable returns an error if the store is closed or ctx has ended.
func (s *Store) usable(ctx context.Context) error {
	if s.closing.Err() != nil {
		return errClosed
	}
	if err := ctx.Err(); err != nil {
		return unavailable(err)
	}
	return nil
}

// retry calls do until it succeeds, or until ctx or operationTimeout ends.
func (s *Store) retry(ctx context.Context, do func(context.Context, *clientv3.Client) error) error {
	if err := s.usable(ctx); err != nil {
		return err
	}
	began := time.Now()
	for wait := attemptTimeout; ; wait = operationTimeout - attemptTimeout { // the first attempt may have met a member that is frozen
		err := s.attempt(ctx, wait, do)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return unavailable(ctx.Err())
		case s.closing.Err() != nil:
			return errClosed
		case refused(err) != nil:
			return refused(err)
		case time.Since(began)+attemptPause > operationTimeout:
			return unreachable(err)
		}
		_ = clock.Sleep(ctx, attemptPause) // the next attempt sees the end of ctx
	}
}

func (s *Store) attempt(ctx context.Context, wait time.Duration, do func(context.Context, *clientv3.Client) error) error {
	link := s.link.Load()
	if link == nil {
		return errNoClient
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	defer context.AfterFunc(link.replaced, cancel)()
	return do(link.context(ctx), link.client)
}

// context makes members refuse requests over the network at once while they are cut off from the others.
func (l *link) context(ctx context.Context) context.Context {
	if l.leaderChanged != nil {
		return ctx
	}
	return clientv3.WithRequireLeader(ctx)
}

// get reads keys as they are now, unless opts name a revision.
func (s *Store) get(ctx context.Context, key string, opts ...clientv3.OpOption) (found *clientv3.GetResponse, err error) {
	err = s.retry(ctx, func(ctx context.Context, client *clientv3.Client) error {
		found, err = client.Get(ctx, key, opts...)
		return err
	})
	return found, err
}

// txn makes changes that do no harm if they are made twice.
func (s *Store) txn(ctx context.Context, conditions []clientv3.Cmp, changes ...clientv3.Op) (done *clientv3.TxnResponse, err error) {
	err = s.retry(ctx, func(ctx context.Context, client *clientv3.Client) error {
		done, err = client.Txn(ctx).If(conditions...).Then(changes...).Commit()
		return err
	})
	return done, err
}
