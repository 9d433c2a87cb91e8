// Package locks gives one request at a time the lock of a session, across the cluster.
package locks

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"klatch/internal/concurrency/task"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/telemetry/metrics"
	"klatch/proto"
)

// Locker locks the sessions of one tenant across the cluster. A lock has two levels: requests on one node wait in a
// FIFO queue, and the head of the queue competes with other nodes for a lease in the session's record. The lease's
// token is a fencing token, so a holder that has lost its lease cannot commit.
//
// A Locker is a small handle that is passed by value. It is safe for concurrent use.
type Locker struct {
	*Table
	table.Scope
}

// Table is the lock state of a node, shared by all tenants. It is the [table.LockObserver].
type Table struct {
	gone func(proto.Sender) bool // whether a node is known to have exited or left

	queues    lockQueues
	observed  observedLeases
	ambiguous atomic.Uint64 // see NoteAmbiguousWrite

	holders  task.Group // runs renewals and releases; bounded by the number of held locks, so it skips none
	HandOffs *table.Pool

	// The remaining fields are reported by Stats.
	counts     struct{ taken, waits, refused, lost atomic.Uint64 }
	queueWaits metrics.Histogram
	leaseWaits metrics.Histogram
}

// NewTable returns a Table, which the caller must close. The leases of a node that is gone can be taken over at once.
func NewTable(gone func(proto.Sender) bool) *Table {
	return &Table{gone: gone, queues: newLockQueues(), HandOffs: table.NewPool()}
}

// Close waits for the background work.
func (t *Table) Close() {
	t.HandOffs.Close()
	t.holders.Close()
}

// Stats are the counters of a node's locks.
type Stats struct {
	LeasesTaken   uint64 // leases acquired in the store
	LeaseWaits    uint64 // waits for a lease held by a peer or a client
	LeasesRefused uint64 // requests that gave up waiting, unless they chose a short wait
	LeasesLost    uint64 // leases lost before they were released
	Waiting       int    // requests currently queued behind a local lock holder

	WaitedInQueue  metrics.Distribution // time spent in the local lock queue
	WaitedForLease metrics.Distribution // time spent waiting for a peer or a client
}

// Stats returns a snapshot of the counters.
func (t *Table) Stats() Stats {
	return Stats{
		LeasesTaken: t.counts.taken.Load(), LeaseWaits: t.counts.waits.Load(),
		LeasesRefused: t.counts.refused.Load(), LeasesLost: t.counts.lost.Load(), Waiting: t.queues.waiting(),
		WaitedInQueue: t.queueWaits.Read(), WaitedForLease: t.leaseWaits.Read(),
	}
}

// Wake implements [table.LockObserver].
func (t *Table) Wake(key proto.Key) { t.queues.wake(key) }

// Forget implements [table.LockObserver].
func (t *Table) Forget(key proto.Key) { t.observed.forget(key) }

// NoteAmbiguousWrite records a local write with an unknown outcome. The store may still apply it between another
// request's read and save, so leases older than the write are no longer reused. Writing a new lease changes the
// record's CAS, which fences off the delayed write.
func (t *Table) NoteAmbiguousWrite(version proto.Version) {
	for {
		known := t.ambiguous.Load()
		if known >= uint64(version) || t.ambiguous.CompareAndSwap(known, uint64(version)) {
			return
		}
	}
}

// Receive handles a peer's release of a lease, or its request for one.
func (t *Table) Receive(sessions *table.Sessions, from proto.Sender, notification proto.Notification) {
	switch n := notification.(type) {
	case proto.LeaseFreed:
		k := Locker{t, sessions.Scope(n.Key.Tenant)}
		if !k.queues.wake(n.Key) && n.NextHolder == k.Records.Writer {
			k.handOff(n.Key, proto.Sender{}) // no local waiter is left
		}
	case proto.Waiting:
		k := Locker{t, sessions.Scope(n.Key.Tenant)}
		if n.Holder == k.Records.Node {
			k.handOff(n.Key, from)
		}
	}
}

// Polls reports whether wait, as in Options, is shorter than a request would wait before it gives up.
func (k Locker) Polls(wait time.Duration) bool {
	return cmp.Or(wait, k.Settings.LeaseWait) < min(k.Settings.LeaseWait, DefaultWait)
}

// StopWaiting fails all current and future lock waits with ErrLocked, for all tenants. Lease holders are not affected.
// The node calls it during graceful shutdown.
func (t *Table) StopWaiting() { t.queues.stop() }

// Acquire locks a session and returns its latest record, blocking while a request on any node holds the lock. Requests
// on the same node acquire it in FIFO order. The node renews the lease until the caller calls Release.
//
// If a login has rotated the ID, Acquire returns ErrReplaced, because the request may not see the latest state.
//
// Acquire returns ErrLocked after Options.Wait, ErrNotFound if the session does not exist, ErrGone if the request
// could not save, or a store error.
func (k Locker) Acquire(ctx context.Context, id string, opts Options) (*Lease, *table.Entry, error) {
	own := proto.Lease{Holder: k.Records.Node, Writer: k.Records.Writer, TTL: rules.OwnLease}
	w, locked, err := k.acquire(ctx, id, opts, own)
	if err != nil {
		return nil, nil, err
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
	return l, locked, nil
}

// AcquireForClient locks a session on behalf of an HTTP API client and returns its latest record. The client sends the
// token of that record's lease with each write, to any node, and extends the lease with Renew. The errors are those of
// Acquire.
func (k Locker) AcquireForClient(ctx context.Context, id string, opts Options) (*table.Entry, error) {
	ttl, err := clientTTL(opts.TTL)
	if err != nil {
		return nil, err
	}
	w, locked, err := k.acquire(ctx, id, opts, proto.Lease{Holder: k.Records.Node, TTL: ttl})
	if err != nil {
		return nil, err
	}
	k.queues.remove(w)
	return locked, nil
}

// Renew extends a client lease. Of opts, it uses TTL and Passive. It returns ErrLockLost if the lease is no longer
// held.
func (k Locker) Renew(ctx context.Context, id string, token proto.Version, opts Options) error {
	ttl, err := clientTTL(opts.TTL)
	if err != nil {
		return err
	}
	if !rules.ValidID(id) {
		return rules.ErrNotFound
	}
	return k.changeLease(ctx, k.Key(id), token, k.renewal(ttl, opts.Passive))
}

// Release releases a client lease. It returns ErrLockLost if the lease is no longer held.
func (k Locker) Release(ctx context.Context, id string, token proto.Version) error {
	if !rules.ValidID(id) {
		return rules.ErrNotFound
	}
	return k.changeLease(ctx, k.Key(id), token, k.passTo(proto.Sender{}))
}

func clientTTL(requested time.Duration) (time.Duration, error) {
	ttl := cmp.Or(requested, defaultClientLease)
	if ttl < minClientLease || ttl > MaxTTL {
		return 0, fmt.Errorf("%w: lock TTL of %s: use %s to %s", rules.ErrInvalid, ttl, minClientLease, MaxTTL)
	}
	return ttl, nil
}
