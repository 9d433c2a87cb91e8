package session

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"klatch/internal/telemetry/metrics"
	"klatch/proto"
)

// Locker locks the sessions of one tenant across the cluster. A lock has two levels: requests on one node wait in a
// FIFO queue, and the head of the queue competes with other nodes for a lease in the session's record. The lease's
// token is a fencing token, so a holder that has lost its lease cannot commit.
//
// A Locker is a small handle that is passed by value. It is safe for concurrent use.
type Locker struct {
	*lockTable
	m *Manager
}

// Locker returns the locker for the sessions of m.
func (m *Manager) Locker() Locker { return Locker{&m.locks, m} }

// lockTable is the lock state of a node, shared by all tenants.
type lockTable struct {
	queues    lockQueues
	observed  observedLeases
	ambiguous atomic.Uint64 // see noteAmbiguousWrite

	// The remaining fields are reported by Manager.Stats.
	counts     struct{ taken, waits, refused, lost atomic.Uint64 }
	queueWaits metrics.Histogram
	leaseWaits metrics.Histogram
}

// StopWaiting fails all current and future lock waits with ErrLocked, for all tenants. Lease holders are not affected.
// The node calls it during graceful shutdown.
func (k Locker) StopWaiting() { k.queues.stop() }

// Queued returns how many requests on this node hold the lock of a session or wait for it.
func (k Locker) Queued(id string) int { return k.queues.length(k.m.key(id)) }

// Acquire locks a session and returns its newest state. It waits while another request has the lock, on this node or another.
// Requests of one node get the lock in the order in which they came. The caller must call Release. Until then, the node renews
// the lease.
//
// If a login gives the session a new id while Acquire waits, the lease is on the new id. Its session shows the state from before
// the login, and Commit saves changes into the session of the login.
//
// It fails with ErrLocked after LeaseOptions.Wait, with ErrNotFound if there is no such session, or with an error of the store.
func (k Locker) Acquire(ctx context.Context, id string, opts LeaseOptions) (*Lease, error) {
	w, locked, err := k.acquire(ctx, id, opts, proto.Lease{Holder: k.m.records.Node, Writer: k.m.records.Writer, TTL: ownLease})
	if err != nil {
		return nil, err
	}
	if waiting := k.requesterInStore(locked.Value.record); waiting.Incarnation != 0 {
		k.queues.addRemote(w.key, waiting)
	}
	l := &Lease{
		locker: k, waiter: w, token: locked.Value.record.Lease.Token,
		session: view(id, locked), passive: opts.Passive, lost: make(chan struct{}), busy: make(chan struct{}, 1),
	}
	l.session.lease = l
	l.mu.Lock()
	l.renewal = time.AfterFunc(renewEvery, l.renew)
	l.mu.Unlock()
	if w.key.ID != id && !opts.saving {
		before, err := k.m.loadReplaced(ctx, id)
		if err != nil {
			_ = l.Release(ctx) // if it fails, the lease expires
			return nil, err
		}
		l.session.record = before.Value.record
	}
	return l, nil
}

// lock locks the session of a view. The view then shows the newest revision, with its own changes on top.
func (k Locker) lock(ctx context.Context, s *Session) (*Lease, error) {
	before := s.fork()
	// A login has replaced the id that this view was loaded by. The old id must not give access to the session after the login.
	if before.record.Successor != nil {
		return nil, ErrGone
	}
	lease, err := k.Acquire(ctx, before.id, LeaseOptions{After: before.record.Changed, loaded: true})
	if errors.Is(err, ErrNotFound) {
		err = ErrGone
	}
	if err != nil {
		return nil, err
	}
	locked := lease.session
	if err := k.m.checkConflict(before, before.record, locked.record, CommitOptions{}); err != nil {
		_ = lease.Release(ctx) // if it fails, the lease expires
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.base, s.record, s.lease = locked.base, locked.record, lease
	return lease, nil
}

// AcquireForClient locks a session for a client of the HTTP API. It returns the token of the lease. The client sends this token
// with each change, to any node; see CommitOptions.Lease. The client renews its lease with Renew. AcquireForClient fails as
// Acquire does.
func (k Locker) AcquireForClient(ctx context.Context, id string, opts LeaseOptions) (token proto.Version, s *Session, err error) {
	ttl, err := clientTTL(opts.TTL)
	if err != nil {
		return 0, nil, err
	}
	w, locked, err := k.acquire(ctx, id, opts, proto.Lease{Holder: k.m.records.Node, TTL: ttl})
	if err != nil {
		return 0, nil, err
	}
	k.queues.remove(w)
	token = locked.Value.record.Lease.Token
	if w.key.ID != id {
		if locked, err = k.lendUnderOldID(ctx, id, locked.Value.record.Lease); err != nil {
			_ = k.Release(ctx, w.key.ID, token) // if it fails, the lease expires
			return 0, nil, err
		}
	}
	return token, view(id, locked), nil
}

// Renew lets a client's lease live for ttl from now, or for 30 s if ttl is zero. It fails with ErrLeaseLost if the lease has
// ended.
func (k Locker) Renew(ctx context.Context, id string, token proto.Version, ttl time.Duration) error {
	ttl, err := clientTTL(ttl)
	if err != nil {
		return err
	}
	if !ValidID(id) {
		return ErrNotFound
	}
	return k.changeLease(ctx, k.m.key(id), token, k.renewal(ttl, false))
}

// Release ends a client's lease. It fails with ErrLeaseLost if the lease has ended before.
func (k Locker) Release(ctx context.Context, id string, token proto.Version) error {
	if !ValidID(id) {
		return ErrNotFound
	}
	return k.changeLease(ctx, k.m.key(id), token, k.passTo(proto.Sender{}))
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
