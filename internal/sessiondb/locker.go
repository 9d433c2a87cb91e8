package sessiondb

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"klatch/internal/concurrency/task"
	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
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
	tenant   string
	settings *rules.Settings
	sessions *sessionTable

	application rules.Application
}

// lockTable is the lock state of a node, shared by all tenants.
type lockTable struct {
	records *record.Engine
	gone    func(proto.Sender) bool // see Options.Gone

	queues    lockQueues
	observed  observedLeases
	ambiguous atomic.Uint64 // see noteAmbiguousWrite

	holders  task.Group // runs renewals and releases; bounded by the number of held locks, so it skips none
	handOffs *pool

	// The remaining fields are reported by Manager.Stats.
	counts     struct{ taken, waits, refused, lost atomic.Uint64 }
	queueWaits metrics.Histogram
	leaseWaits metrics.Histogram
}

func newLockTable(records *record.Engine, gone func(proto.Sender) bool) *lockTable {
	return &lockTable{records: records, gone: gone, queues: newLockQueues(), handOffs: newPool()}
}

// close waits for the background work.
func (t *lockTable) close() {
	t.handOffs.Close()
	t.holders.Close()
}

func (t *lockTable) wake(key proto.Key) { t.queues.wake(key) }

func (t *lockTable) forget(key proto.Key) { t.observed.forget(key) }

// noteAmbiguousWrite records a local write with an unknown outcome. The store may still apply it between another
// request's read and save, so leases older than the write are no longer reused. Writing a new lease changes the
// record's CAS, which fences off the delayed write.
func (t *lockTable) noteAmbiguousWrite(version proto.Version) {
	for {
		known := t.ambiguous.Load()
		if known >= uint64(version) || t.ambiguous.CompareAndSwap(known, uint64(version)) {
			return
		}
	}
}

func (k Locker) key(id string) proto.Key { return rules.SessionKey(k.tenant, id) }

func (k Locker) rules() rules.Rules {
	return rules.Rules{Common: k.sessions.rules(), Settings: k.settings}
}

// onFreed handles a peer's release of a lease.
func (k Locker) onFreed(n proto.LeaseFreed) {
	if !k.queues.wake(n.Key) && n.NextHolder == k.records.Writer {
		k.handOff(n.Key, proto.Sender{}) // no local waiter is left
	}
}

// onWaiting handles a peer's request for a lease.
func (k Locker) onWaiting(from proto.Sender, n proto.Waiting) {
	if n.Holder == k.records.Node {
		k.handOff(n.Key, from)
	}
}

// StopWaiting fails all current and future lock waits with ErrLocked, for all tenants. Lease holders are not affected.
// The node calls it during graceful shutdown.
func (k Locker) StopWaiting() { k.queues.stop() }

// Acquire locks a session and returns its latest state, blocking while a request on any node holds the lock. Requests
// on the same node acquire it in FIFO order. The node renews the lease until the caller calls Release.
//
// If a login has rotated the ID, Acquire returns ErrReplaced, because the request may not see the latest state.
//
// Acquire returns ErrLocked after LeaseOptions.Wait, ErrNotFound if the session does not exist, ErrGone if the request
// could not save, or a store error.
func (k Locker) Acquire(ctx context.Context, id string, opts LeaseOptions) (*Lease, error) {
	own := proto.Lease{Holder: k.records.Node, Writer: k.records.Writer, TTL: rules.OwnLease}
	w, locked, err := k.acquire(ctx, id, opts, own)
	if err != nil {
		return nil, err
	}
	if waiting := k.requesterInStore(locked.Value.Session); waiting.Incarnation != 0 {
		k.queues.addRemote(w.key, waiting)
	}
	l := &Lease{
		locker: k, waiter: w, token: locked.Value.Lease.Token,
		passive: opts.Passive, lost: make(chan struct{}), busy: make(chan struct{}, 1),
	}
	l.mu.Lock()
	l.renewal = time.AfterFunc(renewEvery, func() { k.holders.Go(l.renew) })
	l.mu.Unlock()
	if l.session, err = k.lockedView(ctx, id, locked, opts); err != nil {
		_ = l.Release(ctx) // on failure the lease expires
		return nil, err
	}
	l.session.lease = l
	return l, nil
}

// AcquireCookie is like Acquire for the session of a cookie. [Session.Held] returns the lease.
func (k Locker) AcquireCookie(ctx context.Context, token Token, began proto.Version) (*Session, error) {
	lease, err := k.Acquire(ctx, token.Secret.ID(), LeaseOptions{After: token.Version, Began: began})
	if err != nil {
		return nil, err
	}
	s := lease.session
	s.view.Secret, s.remember = token.Secret, token.Remember
	return s, nil
}

// lockedView returns what a request for id sees once it holds the lease in locked.
func (k Locker) lockedView(
	ctx context.Context, id string, locked *storedRevision, opts LeaseOptions,
) (_ *Session, err error) {
	if locked.Value.Key.ID != id { // the request was forwarded, or a write has followed a rotation
		origin := rules.ParseOrigin(opts.Proof).ID
		locked, err = k.sessions.fetchFor(ctx, k.application, k.key(id), origin, k.sessions.want(Latest))
		if err != nil {
			return nil, err
		}
		if locked.Value.IsTombstone() {
			return nil, rules.ErrNotFound
		}
	}
	if !opts.Lazy {
		if err := k.sessions.expand(ctx, locked.Value); err != nil {
			return nil, err
		}
	}
	s := view(locked)
	s.view.Asked = id
	s.view.Access = rules.AccessTo(locked.Value, 0, opts.Proof)
	s.view.SetOrigin(opts.Proof, rand.Uint64())
	return s, nil
}

// AcquireForClient locks a session on behalf of an HTTP API client and returns the lease token. The client sends the
// token with each write, to any node (see Request.Lease), and extends the lease with Renew. The errors are those
// of Acquire.
func (k Locker) AcquireForClient(
	ctx context.Context, id string, opts LeaseOptions,
) (token proto.Version, s *Session, err error) {
	ttl, err := clientTTL(opts.TTL)
	if err != nil {
		return 0, nil, err
	}
	w, locked, err := k.acquire(ctx, id, opts, proto.Lease{Holder: k.records.Node, TTL: ttl})
	if err != nil {
		return 0, nil, err
	}
	k.queues.remove(w)
	token = locked.Value.Lease.Token
	if s, err = k.lockedView(ctx, id, locked, opts); err != nil {
		_ = k.Release(ctx, w.key.ID, token) // on failure the lease expires
		return 0, nil, err
	}
	return token, s, nil
}

// Renew extends a client lease. Of opts, it uses TTL and Passive. It returns ErrLockLost if the lease is no longer
// held.
func (k Locker) Renew(ctx context.Context, id string, token proto.Version, opts LeaseOptions) error {
	ttl, err := clientTTL(opts.TTL)
	if err != nil {
		return err
	}
	if !rules.ValidID(id) {
		return rules.ErrNotFound
	}
	return k.changeLease(ctx, k.key(id), token, k.renewal(ttl, opts.Passive))
}

// Release releases a client lease. It returns ErrLockLost if the lease is no longer held.
func (k Locker) Release(ctx context.Context, id string, token proto.Version) error {
	if !rules.ValidID(id) {
		return rules.ErrNotFound
	}
	return k.changeLease(ctx, k.key(id), token, k.passTo(proto.Sender{}))
}

func clientTTL(requested time.Duration) (time.Duration, error) {
	ttl := cmp.Or(requested, defaultClientLease)
	if ttl < minClientLease || ttl > MaxLease {
		return 0, fmt.Errorf("%w: lock TTL of %s: use %s to %s", rules.ErrInvalid, ttl, minClientLease, MaxLease)
	}
	return ttl, nil
}
