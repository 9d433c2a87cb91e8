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
	// TTL is how long a client's lease lives without a renewal. Default 30 s. [Manager.Acquire] ignores TTL, because the node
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
	manager *Manager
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

// Acquire locks a session and returns its newest state. It waits while another request has the lock, on this node or another.
// Requests of one node get the lock in the order in which they came. The caller must call Release. Until then, the node renews
// the lease.
//
// If a login gives the session a new id while Acquire waits, the lease is on the new id. Its session shows the state from before
// the login, and Commit saves changes into the session of the login.
//
// It fails with ErrLocked after LeaseOptions.Wait, with ErrNotFound if there is no such session, or with an error of the store.
func (m *Manager) Acquire(ctx context.Context, id string, opts LeaseOptions) (*Lease, error) {
	w, locked, err := m.acquire(ctx, id, opts, proto.Lease{Holder: m.opts.Node, Writer: m.opts.Writer, TTL: ownLease})
	if err != nil {
		return nil, err
	}
	if waiting := m.askedByStore(locked.Value.record); waiting.Incarnation != 0 {
		m.queues.addRemote(w.key, waiting)
	}
	l := &Lease{
		manager: m, waiter: w, token: locked.Value.record.Lease.Token,
		session: view(id, locked), passive: opts.Passive, lost: make(chan struct{}), busy: make(chan struct{}, 1),
	}
	l.session.lease = l
	l.mu.Lock()
	l.renewal = time.AfterFunc(renewEvery, l.renew)
	l.mu.Unlock()
	if w.key.ID != id && !opts.saving {
		before, err := m.loadReplaced(ctx, id)
		if err != nil {
			_ = l.Release(ctx) // if it fails, the lease expires
			return nil, err
		}
		l.session.record = before.Value.record
	}
	return l, nil
}

// lock locks the session of a view. The view then shows the newest revision, with its own changes on top.
func (m *Manager) lock(ctx context.Context, s *Session) (*Lease, error) {
	before := s.fork()
	// A login has replaced the id that this view was loaded by. The old id must not give access to the session after the login.
	if before.record.Successor != nil {
		return nil, ErrGone
	}
	lease, err := m.Acquire(ctx, before.id, LeaseOptions{After: before.record.Changed, loaded: true})
	if errors.Is(err, ErrNotFound) {
		err = ErrGone
	}
	if err != nil {
		return nil, err
	}
	locked := lease.session
	if err := m.checkConflict(before, before.record, locked.record, CommitOptions{}); err != nil {
		_ = lease.Release(ctx) // if it fails, the lease expires
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.base, s.record, s.lease = locked.base, locked.record, lease
	return lease, nil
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
	if ctx.Done() == nil || !l.manager.background(saveTimeout, release) {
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
	err := l.manager.changeLease(ctx, l.waiter.key, l.token, l.manager.passTo(next))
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
	keep, l.next = l.manager.queues.handOver(l.waiter, l.manager.settings.Sticky, l.manager.opts.Now())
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
		l.manager.queues.remove(l.waiter)
	}
}

// moveTo moves the lease to the new id of the session. No other request knows this id yet, so the lease has the turn in the new
// queue at once.
func (l *Lease) moveTo(key proto.Key) {
	if l.begin() {
		old := l.waiter
		l.waiter = l.manager.queues.enqueue(key)
		l.manager.queues.remove(old)
		l.finish(false)
	}
}

// renew renews the lease in the store, and sets the timer for the next renewal.
func (l *Lease) renew() {
	l.manager.background(renewEvery, func(ctx context.Context) {
		if !l.begin() {
			return
		}
		defer l.finish(false)
		err := l.manager.changeLease(ctx, l.waiter.key, l.token, l.manager.renew(0, l.passive))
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
		l.manager.leases.lost.Add(1)
	}
}

// AcquireForClient locks a session for a client of the HTTP API. It returns the token of the lease. The client sends this token
// with each change, to any node; see CommitOptions.Lease. The client renews its lease with RenewLease. AcquireForClient fails as
// Acquire does.
func (m *Manager) AcquireForClient(ctx context.Context, id string, opts LeaseOptions) (token proto.Version, s *Session, err error) {
	ttl, err := clientTTL(opts.TTL)
	if err != nil {
		return 0, nil, err
	}
	w, locked, err := m.acquire(ctx, id, opts, proto.Lease{Holder: m.opts.Node, TTL: ttl})
	if err != nil {
		return 0, nil, err
	}
	m.queues.remove(w)
	token = locked.Value.record.Lease.Token
	if w.key.ID != id {
		if locked, err = m.lendUnderOldID(ctx, id, locked.Value.record.Lease); err != nil {
			_ = m.ReleaseLease(ctx, w.key.ID, token) // if it fails, the lease expires
			return 0, nil, err
		}
	}
	return token, view(id, locked), nil
}

// RenewLease lets a client's lease live for ttl from now, or for 30 s if ttl is zero. It fails with ErrLeaseLost if the lease has
// ended.
func (m *Manager) RenewLease(ctx context.Context, id string, token proto.Version, ttl time.Duration) error {
	ttl, err := clientTTL(ttl)
	if err != nil {
		return err
	}
	if !ValidID(id) {
		return ErrNotFound
	}
	return m.changeLease(ctx, m.key(id), token, m.renew(ttl, false))
}

// ReleaseLease ends a client's lease. It fails with ErrLeaseLost if the lease has ended before.
func (m *Manager) ReleaseLease(ctx context.Context, id string, token proto.Version) error {
	if !ValidID(id) {
		return ErrNotFound
	}
	return m.changeLease(ctx, m.key(id), token, m.passTo(proto.Sender{}))
}

func clientTTL(asked time.Duration) (time.Duration, error) {
	if asked == 0 {
		return defaultClientLease, nil
	}
	if asked < minClientLease || asked > MaxLease {
		return 0, fmt.Errorf("%w: time to live %s of a lease: use %s to %s", ErrInvalid, asked, minClientLease, MaxLease)
	}
	return asked, nil
}
