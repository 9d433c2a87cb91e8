package session

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"klatch/proto"
)

const (
	// ownLease is the time to live of a lease that a node holds for its own requests. A node that receives no messages from
	// another node checks each copy in the store after three seconds. The lease must not be shorter than this time. Otherwise a
	// request could continue with a lease that another node has taken over.
	ownLease = 3 * time.Second
	// renewEvery is how often the lease of a running request is renewed.
	renewEvery = ownLease / 3
	// pollEvery is how often a waiting request reads the lease in the store if no news arrives.
	pollEvery = time.Second
	// MaxLeaseWait is the longest time that a request may wait for a lease.
	MaxLeaseWait = time.Minute

	defaultClientLease = 30 * time.Second
	minClientLease     = 100 * time.Millisecond
	// MaxLease is the longest time to live of a client's lease.
	MaxLease = 10 * time.Minute
)

// LeaseOptions say how a lease is acquired. The zero value is a good default.
type LeaseOptions struct {
	// Wait is how long to wait while another request has the lease. Zero means Settings.LeaseWait. A negative value means no
	// wait.
	Wait time.Duration
	// TTL is how long a client's lease lives without a renewal. Default 30 s. [Locker.Acquire] ignores TTL, because the node
	// renews the lease.
	TTL time.Duration
	// After is the version that the client has seen last. If the copy in memory is older, the node reads the store first. This
	// avoids a write that the store would refuse.
	After proto.Version
	// Passive leases do not extend the life of the session.
	Passive bool

	loaded bool // the request has loaded the session before, so it may follow the session to a new id
	saving bool // the lease is for a save. acquire skips catchUp, because the save has called it or writes the queue itself
	behind bool // the lease is for a write-behind save, which StopWaiting must not end
}

// Lease is a lock on one session: while it lasts, no other request changes the session. Its methods are safe for concurrent use.
type Lease struct {
	locker  Locker
	token   proto.Version
	session *Session
	passive bool // see LeaseOptions.Passive

	busy   chan struct{} // holds an element during a save, a renewal or the release, so that these do not overlap
	lost   chan struct{} // see Lost; only an operation that holds busy closes it
	waiter *waiter       // guarded by busy
	next   proto.Sender  // guarded by busy: the node that gets the lease after this request, if any

	mu      sync.Mutex // guards the fields below
	over    bool
	renewal *time.Timer
}

// Session returns the locked session. Commit saves it under the lease.
func (l *Lease) Session() *Session { return l.session }

// Lost returns a channel that is closed when the lease is lost. This happens if the session has ended. It also happens if this
// node was cut off or frozen, and another node has taken over the lease. The store refuses all later saves under the lease.
func (l *Lease) Lost() <-chan struct{} { return l.lost }

// Release unlocks the session. Changes that were not committed are not saved. It is safe to call twice, and after a commit with
// CommitOptions.Release.
//
// If ctx ends first, Release returns at once with the reason, and the session is unlocked in the background.
func (l *Lease) Release(ctx context.Context) error {
	l.mu.Lock()
	over := l.over
	l.mu.Unlock()
	if over {
		return nil
	}
	released := make(chan error, 1)
	release := func(ctx context.Context) { released <- l.release(ctx) }
	// Wait here if ctx cannot end. Also wait here if no background task can start, because the manager is closed or the store is
	// very slow.
	if ctx.Done() == nil || !l.locker.m.background(saveTimeout, release) {
		limited, cancel := context.WithTimeout(ctx, saveTimeout)
		defer cancel()
		release(limited)
	}
	select {
	case err := <-released:
		return err
	case <-ctx.Done():
		return fmt.Errorf("releasing the lease: %w", context.Cause(ctx))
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
	if errors.Is(err, ErrLeaseLost) || errors.Is(err, ErrNotFound) {
		return nil // there is no lease to release
	}
	return err
}

// handOver decides whether this node keeps the lease, or which node gets it next. If a save fails after the decision, the next
// call returns the same node.
func (l *Lease) handOver() (keep bool, next proto.Sender) {
	if l.next.Incarnation != 0 {
		return false, l.next
	}
	keep, l.next = l.locker.queues.handOver(l.waiter, l.locker.m.settings.Sticky, l.locker.m.records.Now())
	return keep, l.next
}

// heldLease is the lease under which a record is written. release says that the same write releases the lease.
type heldLease struct {
	token      proto.Version // zero for none
	release    bool
	nextHolder proto.Sender // the node that gets the released lease, if any
}

// beginSave starts a save under the lease. It returns the lease data for the write. The caller must call endSave.
func (l *Lease) beginSave(release bool) (heldLease, error) {
	if !l.begin() {
		return heldLease{}, ErrLeaseLost
	}
	held := heldLease{token: l.token}
	if release {
		keep, next := l.handOver()
		held.release, held.nextHolder = !keep, next
	}
	return held, nil
}

// endSave ends a save that has returned err. released is true if the save has released the lease.
func (l *Lease) endSave(released bool, err error) {
	if errors.Is(err, ErrLeaseLost) {
		l.lose()
	}
	l.finish(released)
}

// begin waits until no save, renewal or release of this lease is running. Then the caller can start its own operation, and must
// call finish at the end. If the lease has ended, begin returns false, and the caller must do neither.
func (l *Lease) begin() bool {
	l.busy <- struct{}{}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over {
		<-l.busy
	}
	return !l.over
}

// finish ends an operation. If over is set, the lease has ended, and the next waiter gets its turn.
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

// moveTo moves the lease to the new id of the session. No other request knows this id yet, so the lease has the turn in the new
// queue at once.
func (l *Lease) moveTo(key proto.Key) {
	if l.begin() {
		old := l.waiter
		l.waiter = l.locker.queues.enqueue(key)
		l.locker.queues.remove(old)
		l.finish(false)
	}
}

// renew renews the lease in the store, and sets the timer for the next renewal.
func (l *Lease) renew() {
	l.locker.m.background(renewEvery, func(ctx context.Context) {
		if !l.begin() {
			return
		}
		defer l.finish(false)
		err := l.locker.changeLease(ctx, l.waiter.key, l.token, l.locker.renewal(0, l.passive))
		if errors.Is(err, ErrLeaseLost) || errors.Is(err, ErrNotFound) {
			l.lose()
		}
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.over {
		l.renewal.Reset(renewEvery)
	}
}

// lose closes l.lost, once.
func (l *Lease) lose() {
	select {
	case <-l.lost:
	default:
		close(l.lost)
		l.locker.counts.lost.Add(1)
	}
}
