package locks

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/proto"
)

const (
	// renewEvery is the lease renewal interval for a running request.
	renewEvery = rules.OwnLease / 3
	// pollEvery is how often a waiter polls the store for the lease when no notification arrives.
	pollEvery = time.Second
	// releaseTimeout bounds the write that releases a lease.
	releaseTimeout = 10 * time.Second
	// DefaultWait is how long a request waits for a lease, unless the setting session.lock-wait says otherwise.
	DefaultWait = 5 * time.Second
	// MaxWait is the maximum time a request may wait for a lease.
	MaxWait = time.Minute

	defaultClientLease = 30 * time.Second
	minClientLease     = 100 * time.Millisecond
	// MaxTTL is the maximum TTL of a client lease.
	MaxTTL = 10 * time.Minute
)

// Options configure lease acquisition. The zero value is a sensible default.
type Options struct {
	// Wait is how long to wait for a lease held by another request. Zero means Settings.LeaseWait; a negative value
	// means do not wait.
	Wait time.Duration
	// TTL is how long a client lease lasts without renewal. Default 30 s. [Locker.Acquire] ignores it, because the node
	// renews its own leases.
	TTL time.Duration
	// After is the last version the client has seen. If the cached record is older, the node reads the store first to
	// avoid a certain CAS failure.
	After proto.Version
	// Passive leases do not reset the idle timeout.
	Passive bool
	// ByCookie is as in sessiondb.LoadOptions.
	ByCookie bool
	// Began, Proof and Lazy are as in sessiondb.LoadOptions.
	Began proto.Version
	Proof string
	Lazy  bool

	ForWrite bool // the lease is only for a write, so no handler runs under it
}

func (o Options) use() table.Use {
	return table.Use{Passive: o.Passive, ByCookie: o.ByCookie, Proof: o.Proof}
}

// Lease is an exclusive lock on one session: no other request can modify the session while it is held. It is safe for
// concurrent use.
type Lease struct {
	locker  Locker
	token   proto.Version
	passive bool // see Options.Passive

	busy   chan struct{} // semaphore that serializes saves, renewals and the release
	lost   chan struct{} // see Lost; closed only while busy is held
	waiter *waiter       // guarded by busy
	next   proto.Sender  // guarded by busy; the next holder, if any

	mu      sync.Mutex // guards the fields below
	over    bool
	renewal *time.Timer
}

// Lost returns a channel that is closed when the lease is lost, either because the session is gone or because another
// node took over while this one was partitioned or paused. Later saves under the lease are rejected.
func (l *Lease) Lost() <-chan struct{} { return l.lost }

// Release unlocks the session without saving uncommitted changes. It is idempotent, and may follow a commit with
// Request.Release.
//
// If ctx is done first, Release returns its cause and the unlock completes in the background.
func (l *Lease) Release(ctx context.Context) error {
	l.mu.Lock()
	over := l.over
	l.mu.Unlock()
	if over {
		return nil
	}
	released := make(chan error, 1)
	release := func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
		defer cancel()
		released <- l.release(ctx)
	}
	// Release synchronously if ctx cannot be canceled, or if the manager is closed.
	if ctx.Done() == nil || !l.locker.holders.Go(func() { release(context.Background()) }) {
		release(ctx)
	}
	select {
	case err := <-released:
		return err
	case <-ctx.Done():
		return fmt.Errorf("releasing the lock: %w", context.Cause(ctx))
	}
}

func (l *Lease) release(ctx context.Context) error {
	if !l.begin() {
		return nil
	}
	defer l.finish(true)
	keep, next := l.handOver()
	if keep {
		return nil
	}
	err := l.locker.changeLease(ctx, l.waiter.key, l.token, l.locker.passTo(next))
	if errors.Is(err, rules.ErrLockLost) || errors.Is(err, rules.ErrNotFound) {
		return nil // nothing to release
	}
	return err
}

// handOver decides whether this node keeps the lease, or else which node gets it. The choice of node is remembered, so
// a call after a failed save returns the same one.
func (l *Lease) handOver() (keep bool, next proto.Sender) {
	if l.next.Incarnation != 0 {
		return false, l.next
	}
	keep, l.next = l.locker.queues.handOver(l.waiter, l.locker.Settings.Sticky, l.locker.Records.Now())
	return keep, l.next
}

// BeginSave starts a save under the lease. The caller must call EndSave.
func (l *Lease) BeginSave(release bool) (rules.HeldLease, error) {
	if !l.begin() {
		return rules.HeldLease{}, rules.ErrLockLost
	}
	held := rules.HeldLease{Token: l.token}
	if release {
		keep, next := l.handOver()
		held.Release = !keep
		held.NextHolder = next
	}
	return held, nil
}

// EndSave completes a save that returned err. released reports whether the save released the lease.
func (l *Lease) EndSave(released bool, err error) {
	if errors.Is(err, rules.ErrLockLost) {
		l.lose()
	}
	l.finish(released)
}

// begin waits for any running save, renewal or release, and starts an operation that the caller must end with finish.
// If the lease is no longer held, begin returns false and the caller must not proceed or call finish.
func (l *Lease) begin() bool {
	l.busy <- struct{}{}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over {
		<-l.busy
	}
	return !l.over
}

// finish completes an operation. If over is set, it gives up the lease and promotes the next waiter.
func (l *Lease) finish(over bool) {
	l.mu.Lock()
	l.over = over
	if over {
		l.renewal.Stop()
	}
	l.mu.Unlock()
	<-l.busy
	if over {
		l.locker.queues.remove(l.waiter)
	}
}

// BeginMove is called during a save that may move the lease to a new ID. It takes the head of that ID's queue before
// other requests can learn the ID. Otherwise a local request could become the head, and reuse this node's lease while
// it is still held. The caller must call finish before EndSave.
func (l *Lease) BeginMove(key proto.Key) (finish func(moved bool)) {
	spare := l.locker.queues.enqueue(key)
	return func(moved bool) {
		if spare == nil { // the queue is full, so the ID was not new
			return
		}
		if moved {
			l.waiter, spare = spare, l.waiter
		}
		l.locker.queues.remove(spare)
	}
}

// renew renews the lease in the store and schedules the next renewal.
func (l *Lease) renew() {
	if !l.begin() {
		return
	}
	defer l.finish(false)
	l.mu.Lock()
	l.renewal.Reset(renewEvery)
	l.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), renewEvery)
	defer cancel()
	err := l.locker.changeLease(ctx, l.waiter.key, l.token, l.locker.renewal(0, l.passive))
	if errors.Is(err, rules.ErrLockLost) || errors.Is(err, rules.ErrNotFound) {
		l.lose()
	}
}

// lose closes l.lost unless it is already closed.
func (l *Lease) lose() {
	select {
	case <-l.lost:
	default:
		close(l.lost)
		l.locker.counts.lost.Add(1)
	}
}
