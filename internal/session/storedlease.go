package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"klatch/internal/record"
	"klatch/internal/sys/clock"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
	"klatch/store"
)

// This file reads and writes the lease in the record of a session.

// acquire waits until the request has the turn on this node. Then it waits for the lease in the store. The caller removes the
// waiter from its queue when the lease has ended.
func (k Locker) acquire(
	ctx context.Context, id string, opts LeaseOptions, lease proto.Lease,
) (_ *waiter, locked *record.Entry[*revision], err error) {
	if !ValidID(id) {
		return nil, nil, ErrNotFound
	}
	wait := cmp.Or(opts.Wait, k.m.settings.LeaseWait)
	if wait > MaxLeaseWait {
		return nil, nil, fmt.Errorf("%w: a wait of %s for a lease: use at most %s", ErrInvalid, wait, MaxLeaseWait)
	}
	until := k.m.records.Now().Add(max(wait, 0))
	if !opts.saving {
		if err := k.m.catchUp(ctx, k.m.key(id), wait); err != nil {
			return nil, nil, err
		}
	}
	stopped := k.queues.stopped
	if opts.behind {
		stopped = nil
	}
	w, known, err := k.awaitHead(ctx, k.m.key(id), until.Sub(k.m.records.Now()), stopped)
	if err != nil {
		return nil, nil, err
	}
	known = known || opts.loaded
	var waits time.Time // when the request began to wait for the lease; zero: it has not waited
	var span tracing.Span
	defer func() {
		if !waits.IsZero() {
			k.leaseWaits.Observe(k.m.records.Now().Sub(waits))
			span.End()
		}
		if err != nil && w != nil {
			k.queues.remove(w)
		}
	}()
	woken := true
	for want := (record.Want{Level: record.Session, After: opts.After, Arrived: k.m.records.Now()}); ; want = k.m.latest() {
		w.clearWake() // drop older signals, because tryAcquire reads the lease after them
		locked, held, err := k.tryAcquire(ctx, w.key, opts.Passive, lease, want)
		if errors.Is(err, ErrGone) && known {
			if w, err = k.follow(ctx, w, until.Sub(k.m.records.Now()), stopped); err == nil {
				continue
			}
		}
		if locked != nil || err != nil {
			return w, locked, err
		}
		known = true
		if held == nil || want.Level != record.Latest { // the copy may be old, so ask the store before waiting
			continue
		}
		if waits.IsZero() {
			waits = k.m.records.Now()
			_, span = tracing.Start(ctx, "wait for a lock")
		}
		if woken, err = k.awaitRelease(ctx, w, held, woken, until, stopped); err != nil {
			return nil, nil, err
		}
	}
}

// awaitHead returns when the request has the turn on this node. known is true if the session had this id when the request came.
// If a login replaces the id while the request waits, the request may follow the session to its new id.
func (k Locker) awaitHead(ctx context.Context, key proto.Key, wait time.Duration, stopped <-chan struct{}) (w *waiter, known bool, err error) {
	if w = k.queues.enqueue(key); w == nil {
		err = ErrLocked
	} else if !w.hasTurn() {
		_, span := tracing.Start(ctx, "wait for a lock")
		began := k.m.records.Now()
		defer func() {
			k.queueWaits.Observe(k.m.records.Now().Sub(began))
			span.End()
		}()
		copy, failed := k.m.get(ctx, key, record.Want{Level: record.Local, Arrived: k.m.records.Now()})
		known = failed == nil && copy.Value.record.Successor == nil
		err = k.queues.await(ctx, w, wait, stopped)
	}
	if err != nil {
		k.counts.refused.Add(1)
		return nil, false, err
	}
	return w, known, nil
}

// follow lets a request wait for the lock under the new id of its session.
func (k Locker) follow(ctx context.Context, w *waiter, wait time.Duration, stopped <-chan struct{}) (*waiter, error) {
	newest, err := k.m.newest(ctx, w.key)
	k.queues.remove(w)
	if err != nil {
		return nil, err
	}
	w, _, err = k.awaitHead(ctx, newest.Value.key, wait, stopped)
	return w, err
}

// tryAcquire acquires the lease if it is free, and returns the locked session. If another holder has the lease, it returns that
// lease. If another write came first, it returns nil for both, and the caller must try again.
//
// If this node still holds the lease from an earlier request, the request uses that lease. This is safe: the caller has the turn,
// so no other request of this node uses the lease. A lease without a holder's name was passed to this node through the store: it must
// be written again, so that other nodes know whom to ask.
func (k Locker) tryAcquire(
	ctx context.Context, key proto.Key, passive bool, lease proto.Lease, want record.Want,
) (locked *record.Entry[*revision], held *proto.Lease, err error) {
	copy, err := k.m.get(ctx, key, want)
	if err != nil {
		return nil, nil, err
	}
	held = copy.Value.record.Lease
	own := k.holds(held)
	switch {
	case copy.Value.record.Successor != nil:
		return nil, nil, ErrGone
	case own && held.Holder != "" && lease.Writer != 0 && uint64(held.Renewed) > k.ambiguous.Load():
		if !passive {
			k.m.touch(key, copy, want.Arrived)
		}
		return copy, nil, nil
	case !own && held != nil && !k.expired(key, held):
		return nil, held, nil
	}
	locked, err = k.writeLease(ctx, key, copy, passive, lease)
	if errors.Is(err, store.ErrConflict) {
		return nil, nil, nil
	}
	return locked, nil, err
}

// writeLease writes a new lease into a record. The caller has checked that no other holder has a valid lease.
func (k Locker) writeLease(
	ctx context.Context, key proto.Key, copy *record.Entry[*revision], passive bool, lease proto.Lease,
) (*record.Entry[*revision], error) {
	next := k.m.nextRecord(copy)
	if !passive {
		next.LastAccess, next.FirstIdle = later(next.LastAccess, k.m.records.Now()), 0
	}
	lease.Token, lease.Renewed = next.Version, next.Version
	next.Lease = &lease
	if lease.Writer != 0 && k.m.settings.Sticky {
		next.Route = k.m.records.Node
	}
	var news proto.Notification = proto.Touched{Key: key}
	if copy.Value.record.Lease != nil {
		news = proto.Invalidate{Key: key, Version: next.Version} // tells the previous holder that its copy is old
	}
	locked, err := k.m.write(ctx, key, copy, next, news)
	if err == nil {
		k.observed.forget(key)
		k.counts.taken.Add(1)
	}
	return locked, err
}

// awaitRelease asks the holder for the lease, and waits for news that the lease is free. It returns without an error when the caller
// must read the lease again: after the news, when the lease expires, or after pollInterval. woken is true after the news. At until,
// awaitRelease fails with ErrLocked.
func (k Locker) awaitRelease(ctx context.Context, w *waiter, held *proto.Lease, wokenBefore bool, until time.Time, stopped <-chan struct{}) (woken bool, err error) {
	// Send this news even if the request gives up now. The holder may serve requests from memory without renewing its lease.
	// It must learn that another node waits, before that node takes over the expired lease.
	k.m.records.Publish(proto.Waiting{Key: w.key, Holder: held.Holder})
	if !k.m.records.Now().Before(until) {
		k.counts.refused.Add(1)
		return false, ErrLocked
	}
	k.counts.waits.Add(1)
	if !wokenBefore && !k.inSync() {
		k.requestViaStore(ctx, w.key)
	}
	now := k.m.records.Now()
	timeout := time.NewTimer(min(held.TTL-k.observed.age(w.key, held, now), k.pollInterval(), until.Sub(now)))
	defer timeout.Stop()
	defer tracing.WaitFor(ctx, tracing.Lock).End()
	select {
	case <-w.queue.released:
		return true, nil
	case <-timeout.C:
		return false, nil
	case <-stopped:
		return false, errLeaving
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
}

// holds reports whether this node has the lease for its own requests.
func (k Locker) holds(lease *proto.Lease) bool {
	return lease != nil && lease.Writer == k.m.records.Writer
}

// expired reports whether another node may take over the lease. The lease has expired if its holder has left or restarted, or has
// not renewed the lease in time.
func (k Locker) expired(key proto.Key, lease *proto.Lease) bool {
	if lease.Writer != 0 && k.m.opts.Gone(proto.Sender{Node: lease.Holder, Incarnation: lease.Writer}) {
		return true
	}
	return k.observed.age(key, lease, k.m.records.Now()) >= lease.TTL
}

// noteAmbiguousWrite remembers a write of this node whose outcome is unknown. The store may still apply this write later, between
// the read and the save of another request. So no request continues with a lease from before the write. The node must write a new
// lease first: this changes the record, and the store then refuses the late write.
func (k Locker) noteAmbiguousWrite(version proto.Version) {
	for {
		known := k.ambiguous.Load()
		if known >= uint64(version) || k.ambiguous.CompareAndSwap(known, uint64(version)) {
			return
		}
	}
}

// checkLease returns an error if the lease in next forbids the change. It removes an expired lease from next, so that the late
// holder cannot save any more.
func (k Locker) checkLease(key proto.Key, next *proto.Session, under heldLease) error {
	switch lease := next.Lease; {
	case under.token != 0 && (lease == nil || lease.Token != under.token):
		return ErrLeaseLost
	case under.token != 0, lease == nil:
	case !k.holds(lease) && k.expired(key, lease):
		next.Lease = nil
	default:
		return ErrLocked
	}
	return nil
}

// changeLease applies change to the lease in the record. The content stays the same. It fails with
// ErrLeaseLost if the record has no lease with this token.
func (k Locker) changeLease(ctx context.Context, key proto.Key, token proto.Version, change func(next *proto.Session)) error {
	return record.Retry(ctx, func(level record.Level) error {
		copy, err := k.m.get(ctx, key, record.Want{Level: level, Arrived: k.m.records.Now()})
		if err != nil {
			return err
		}
		lease := copy.Value.record.Lease
		held := lease != nil && lease.Token == token
		switch {
		case copy.Value.record.Successor != nil: // the session has a new id, and its record there has the lease
			err := k.changeLease(ctx, k.m.key(copy.Value.record.Successor.ID), token, change)
			if err == nil && held {
				next := k.m.nextRecord(copy)
				change(next)
				_, _ = k.m.write(ctx, key, copy, next) // if this write fails, the next renewal repeats it
			}
			return err
		case held:
			next := k.m.nextRecord(copy)
			change(next)
			_, err := k.m.write(ctx, key, copy, next, leaseNews(key, lease, next))
			return err
		case level == record.Latest:
			return ErrLeaseLost
		}
		return record.ErrStale
	})
}

// renewal returns a change that renews the lease, with a new time to live unless ttl is zero. Unless passive is set, it also records
// an access: the holder uses the session, so the session must not expire.
func (k Locker) renewal(ttl time.Duration, passive bool) func(*proto.Session) {
	return func(next *proto.Session) {
		if !passive {
			next.LastAccess = later(next.LastAccess, k.m.records.Now())
		}
		lease := *next.Lease
		lease.TTL, lease.Renewed = cmp.Or(ttl, lease.TTL), next.Version
		next.Lease = &lease
	}
}

// passTo returns a change that gives the lease to another node, or releases it if node is zero. Giving the lease directly saves a
// write, because the other node does not have to acquire it.
func (k Locker) passTo(node proto.Sender) func(*proto.Session) {
	return func(next *proto.Session) {
		if waiting := k.requesterInStore(next); waiting.Incarnation != 0 {
			node = waiting
		}
		next.Lease = nil
		if node.Incarnation == 0 {
			return
		}
		next.Lease = &proto.Lease{Token: next.Version, Holder: node.Node, Writer: node.Incarnation, TTL: ownLease, Renewed: next.Version}
		if k.m.settings.Sticky && node.Node != "" {
			next.Route = node.Node
		}
	}
}

// leaseNews returns the news for the other nodes after a write that has changed only the lease. had is the lease before the
// write, or nil.
func leaseNews(key proto.Key, had *proto.Lease, written *proto.Session) proto.Notification {
	news := proto.LeaseFreed{Key: key, Version: written.Changed}
	switch lease := written.Lease; {
	case lease == nil:
		news.Awaited = had == nil || had.Writer == 0 // this node does not know which nodes wait for a client's lease
	case lease.Token != had.Token:
		news.Heir, news.Awaited = lease.Writer, true
	default:
		return proto.Touched{Key: key}
	}
	return news
}

// handOff passes a lease of this node to another node that waits for it, as soon as no request on this node needs the lease.
//
// If node is zero, handOff releases the lease. This happens after another node has passed its lease to this node, when no request
// here waits for it any more.
func (k Locker) handOff(key proto.Key, node proto.Sender) {
	if node.Incarnation != 0 && k.queues.addRemote(key, node) {
		return
	}
	k.m.background(ownLease, func(ctx context.Context) {
		w, err := k.queues.acquire(ctx, key, pollEvery, nil)
		if err != nil {
			return
		}
		defer k.queues.remove(w)
		copy, err := k.m.get(ctx, key, record.Want{Level: record.Session, Arrived: k.m.records.Now()})
		if err != nil {
			return
		}
		switch lease := copy.Value.record.Lease; {
		case lease == nil: // the lease is free, but the other node did not know it yet
			k.m.records.Publish(leaseNews(key, nil, copy.Value.record))
		case k.holds(lease):
			_ = k.changeLease(ctx, key, lease.Token, k.passTo(node)) // if it fails, the other node asks again
		}
	})
}

// maxObserved limits how many leases a node observes. If the node drops a lease, it later measures the age of this lease from
// zero again. So the node may take over an expired lease late, but never early.
const maxObserved = 1 << 16

// observedLeases measure how long other holders have not renewed their leases. A lease expires when this node has seen no renewal
// for the time to live of the lease. So nodes need not compare their clocks. The zero value is ready to use.
type observedLeases struct {
	mu     sync.Mutex                                  // guards leases
	leases map[proto.Key]clock.Observed[proto.Version] // the last Lease.Renewed of each lease; each renewal changes it
}

// age returns how long the lease has been unchanged. now is the time when its record was read.
func (o *observedLeases) age(key proto.Key, lease *proto.Lease, now time.Time) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	observed, ok := o.leases[key]
	if !ok && len(o.leases) >= maxObserved {
		for other := range o.leases {
			delete(o.leases, other)
			break
		}
	}
	if o.leases == nil {
		o.leases = map[proto.Key]clock.Observed[proto.Version]{}
	}
	age := observed.Age(lease.Renewed, now)
	o.leases[key] = observed
	return age
}

func (o *observedLeases) forget(key proto.Key) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.leases, key)
}
