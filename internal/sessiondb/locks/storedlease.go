package locks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
)

// This file manages the lease stored in a session's record.

// waitLimit determines when a request stops waiting for a lock.
type waitLimit struct {
	until time.Time
	polls bool // the caller chose a short wait, so a timeout does not count in Stats.LeasesRefused
}

// acquire waits for the head of the local queue and then for the lease in the store. The caller must dequeue the waiter
// when it is done with the lease.
func (k Locker) acquire(
	ctx context.Context, id string, opts Options, lease proto.Lease,
) (_ *waiter, locked *table.Entry, err error) {
	if !rules.ValidID(id) {
		return nil, nil, rules.ErrNotFound
	}
	wait := cmp.Or(opts.Wait, k.Settings.LeaseWait)
	if wait > MaxWait {
		return nil, nil, fmt.Errorf("%w: lock wait of %s: use at most %s", rules.ErrInvalid, wait, MaxWait)
	}
	opts.Began = cmp.Or(opts.Began, k.Sessions.Begin(k.Records.Now()))
	limit := waitLimit{until: k.Records.Now().Add(max(wait, 0))}
	limit.polls = k.Polls(opts.Wait)
	w, err := k.awaitHead(ctx, id, k.Key(id), opts, limit)
	if err != nil {
		return nil, nil, err
	}
	var waits time.Time // when the request started waiting for the lease; zero if it has not
	var span tracing.Span
	defer func() {
		if !waits.IsZero() {
			k.leaseWaits.Observe(k.Records.Now().Sub(waits))
			span.End()
		}
		if err != nil && w != nil {
			k.queues.remove(w)
		}
	}()
	var held *proto.Lease
	level := record.Session // only the first attempt may use the cache
	attempt := func(record.Level) error {
		defer func() { level = record.Latest }()
		w.clearWake() // earlier signals are covered by this read
		entry, err := k.lockable(ctx, id, level, opts)
		if err != nil {
			return err
		}
		if entry.Value.Key != w.key { // rotated: wait in the queue of the new ID
			k.queues.remove(w)
			w, err = k.awaitHead(ctx, id, entry.Value.Key, opts, limit)
			return cmp.Or(err, record.ErrStale)
		}
		locked, held, err = k.tryAcquire(ctx, entry, opts.use(), lease, level)
		return err
	}
	for woken := true; ; {
		err = record.Retry(ctx, attempt)
		if locked != nil || err != nil {
			return w, locked, err
		}
		if waits.IsZero() {
			waits = k.Records.Now()
			_, span = tracing.Start(ctx, "wait for a lock")
		}
		if woken, err = k.awaitRelease(ctx, w, held, woken, limit); err != nil {
			return nil, nil, err
		}
	}
}

// awaitHead blocks until a request with the given ID is at the head of the local queue of key, or can no longer save.
func (k Locker) awaitHead(
	ctx context.Context, id string, key proto.Key, opts Options, limit waitLimit,
) (w *waiter, err error) {
	w = k.queues.enqueue(key)
	if w == nil {
		err = rules.ErrLocked
	} else if !w.isHead() {
		_, span := tracing.Start(ctx, "wait for a lock")
		began := k.Records.Now()
		defer func() {
			k.queueWaits.Observe(k.Records.Now().Sub(began))
			span.End()
		}()
		w.check = func() error {
			_, err := k.lockable(ctx, id, record.Local, opts)
			if errors.Is(err, rules.ErrGone) || errors.Is(err, rules.ErrNotFound) {
				return err
			}
			return nil
		}
		w.changed = make(chan struct{}, 1)
		w.changed <- struct{}{}
		keys := []proto.Key{k.Key(id), key, proto.TenantEpochKey(k.Tenant)}
		k.Sessions.Wakeups.Add(keys, w.changed)
		defer k.Sessions.Wakeups.Remove(keys, w.changed)
		err = k.queues.await(ctx, w, limit.until.Sub(began), k.queues.stopped)
	}
	if err != nil {
		if w == nil || !limit.polls {
			k.counts.refused.Add(1)
		}
		return nil, err
	}
	return w, nil
}

// lockable returns the record that holds the lease for a request with the given ID.
func (k Locker) lockable(ctx context.Context, id string, level record.Level, opts Options) (*table.Entry, error) {
	now := k.Records.Now()
	want := record.Want{Level: level, After: opts.After, Arrived: now}
	entry, err := k.Fetch(ctx, k.Key(id), rules.ParseOrigin(opts.Proof).ID, want)
	if err != nil {
		return nil, err
	}
	if !opts.ForWrite {
		entry = k.Sessions.TakeFromTwin(ctx, entry, opts.Proof)
	}
	access := k.Sessions.AccessTo(entry.Value, opts.Began, opts.Proof)
	if rules.Forgotten(entry.Value, access, opts.Began) {
		return nil, rules.ErrNotFound
	}
	if entry.Value.IsReplaced() && !opts.ForWrite {
		// Mallory logs in, and spends his voucher with the new cookie. His waiting requests may see only the alias,
		// from which they would spend it once more.
		return nil, rules.ErrReplaced
	}
	records, err := k.Sessions.Follow(ctx, entry, record.Latest)
	if err != nil {
		return nil, err
	}
	return table.EntryOf(records.Last()), records.Writable(access, k.Records.Now())
}

// tryAcquire acquires the lease if it is free and returns the locked session; otherwise it returns the current lease.
// It is one attempt of [record.Retry].
//
// A lease that this node still holds from an earlier request is reused. That is safe because the caller is at the head
// of the queue, so no other local request is using it. A lease without a holder name was handed over through the store,
// and is rewritten so that peers know where to send their requests.
func (k Locker) tryAcquire(
	ctx context.Context, entry *table.Entry, u table.Use, lease proto.Lease, level record.Level,
) (locked *table.Entry, held *proto.Lease, err error) {
	key := entry.Value.Key
	held = entry.Value.Lease
	own := k.holds(held)
	switch {
	case own && held.Holder != "" && lease.Writer != 0 && uint64(held.Renewed) > k.ambiguous.Load():
		k.Sessions.Touches.Note(entry, u, k.Records.Now())
		return entry, nil, nil
	case !own && held != nil && !k.expired(key, held):
		if level != record.Latest { // read the store before waiting
			return nil, nil, record.ErrStale
		}
		return nil, held, nil
	}
	locked, err = k.writeLease(ctx, key, entry, u, lease)
	return locked, nil, err
}

// writeLease writes a new lease to the record. The caller must have checked that no other valid lease exists.
func (k Locker) writeLease(
	ctx context.Context, key proto.Key, entry *table.Entry, u table.Use, lease proto.Lease,
) (*table.Entry, error) {
	next := k.Rules().NextRecord(entry.Value)
	if !u.Passive {
		next.LastAccess = rules.Later(next.LastAccess, k.Records.Skew.Now().Latest)
	}
	if u.IsFirstReturn(entry.Value) {
		next.FirstIdle = 0
	}
	lease.Token, lease.Renewed = next.Version, next.Version
	next.Lease = &lease
	if lease.Writer != 0 && k.Settings.Sticky {
		next.Route = k.Records.Node
	}
	var notification proto.Notification = proto.Touched{Key: key, Version: next.Version}
	if entry.Value.Lease != nil {
		notification = proto.Invalidate{Key: key, Version: next.Version} // invalidate the previous holder's cache entry
	}
	locked, err := k.Sessions.Rewrite(ctx, entry, next, notification)
	if err == nil {
		k.observed.forget(key)
		k.counts.taken.Add(1)
	}
	return locked, err
}

// awaitRelease requests the lease from its holder and waits for it to be freed. It returns a nil error when the caller
// should reread the lease: on a notification (woken is true), on lease expiry, or after pollInterval. It returns
// ErrLocked once the limit is reached.
func (k Locker) awaitRelease(
	ctx context.Context, w *waiter, held *proto.Lease, wokenBefore bool, limit waitLimit,
) (woken bool, err error) {
	// Publish even if this request is about to give up. The holder may be serving from its cache without renewing, and
	// must learn of the waiter before the expired lease is taken over.
	k.Records.Publish(proto.Waiting{Key: w.key, Holder: held.Holder})
	if !k.Records.Now().Before(limit.until) {
		if !limit.polls {
			k.counts.refused.Add(1)
		}
		return false, rules.ErrLocked
	}
	k.counts.waits.Add(1)
	if !wokenBefore && !k.inSync() {
		k.requestViaStore(ctx, w.key)
	}
	now := k.Records.Now()
	timeout := time.NewTimer(min(held.TTL-k.observed.age(w.key, held, now), k.pollInterval(), limit.until.Sub(now)))
	defer timeout.Stop()
	select {
	case <-w.queue.released:
		return true, nil
	case <-timeout.C:
		return false, nil
	case <-k.queues.stopped:
		return false, errLeaving
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
}

// holds reports whether this node holds the lease for its own requests.
func (k Locker) holds(lease *proto.Lease) bool {
	return lease != nil && lease.Writer == k.Records.Writer
}

// expired reports whether the lease can be taken over, because its holder has left, restarted or failed to renew it in
// time.
func (k Locker) expired(key proto.Key, lease *proto.Lease) bool {
	if lease.Writer != 0 && k.gone(proto.Sender{Node: lease.Holder, Incarnation: lease.Writer}) {
		return true
	}
	return k.observed.age(key, lease, k.Records.Now()) >= lease.TTL
}

// Inspect adds to a snapshot what this node knows about the lease on its session. under is the request's own lease.
func (k Locker) Inspect(read *rules.Fetched, under rules.HeldLease) {
	if len(read.Chain) == 0 {
		return
	}
	switch last := read.Chain.Last().Value; {
	case under.Release:
		read.NextHolder = cmp.Or(k.requesterInStore(last.Session), under.NextHolder)
	case under.Token == 0 && last.Lease != nil:
		read.LeaseLapsed = !k.holds(last.Lease) && k.expired(last.Key, last.Lease)
	}
}

// changeLease applies change to the record's lease without modifying its content. It returns ErrLockLost if the record
// has no lease with this token.
func (k Locker) changeLease(
	ctx context.Context, key proto.Key, token proto.Version, change func(next *proto.Session),
) error {
	ctx = monitor.WithLane(ctx, monitor.ReleaseLane)
	return record.Retry(ctx, func(level record.Level) error {
		entry, err := k.Fetch(ctx, key, "", k.Sessions.Want(level))
		if err != nil {
			return err
		}
		lease := entry.Value.Lease
		switch {
		case entry.Value.IsReplaced(): // the lease has moved
			return k.changeLease(ctx, entry.Value.SuccessorKey(), token, change)
		case entry.Value.IsTombstone():
			return rules.ErrNotFound
		case lease != nil && lease.Token == token:
			next := k.Rules().NextRecord(entry.Value)
			change(next)
			_, err := k.Sessions.Rewrite(ctx, entry, next, rules.LeaseNotification(key, lease, next))
			return err
		case level == record.Latest:
			return rules.ErrLockLost
		}
		return record.ErrStale
	})
}

// renewal returns a change that renews the lease, replacing its TTL unless ttl is zero. Unless passive is set, it also
// records an access, so that the session does not expire while in use.
func (k Locker) renewal(ttl time.Duration, passive bool) func(*proto.Session) {
	return func(next *proto.Session) {
		if !passive {
			next.LastAccess = rules.Later(next.LastAccess, k.Records.Skew.Now().Latest)
		}
		lease := *next.Lease
		lease.TTL = cmp.Or(ttl, lease.TTL)
		lease.Renewed = next.Version
		next.Lease = &lease
	}
}

// passTo returns a change that hands the lease to node, or releases it if node is zero.
func (k Locker) passTo(node proto.Sender) func(*proto.Session) {
	return func(next *proto.Session) { k.Rules().PassLease(next, cmp.Or(k.requesterInStore(next), node)) }
}

// handOff passes this node's lease to a waiting peer as soon as no local request needs it.
//
// If node is zero, it releases the lease instead. That happens when a peer hands a lease to this node after the last
// local waiter has left.
func (k Locker) handOff(key proto.Key, node proto.Sender) {
	if node.Incarnation != 0 && k.queues.addRemote(key, node) {
		return
	}
	k.HandOffs.Try(rules.OwnLease, func(ctx context.Context) {
		w := k.queues.enqueue(key)
		if w == nil || k.queues.await(ctx, w, pollEvery, nil) != nil {
			return
		}
		defer k.queues.remove(w)
		entry, err := k.Sessions.Read(ctx, key, record.Session)
		if err != nil {
			return
		}
		switch lease := entry.Value.Lease; {
		case lease == nil: // already free, but the peer missed the notification
			k.Records.Publish(rules.LeaseNotification(key, nil, entry.Value.Session))
		case k.holds(lease):
			_ = k.changeLease(ctx, key, lease.Token, k.passTo(node)) // on failure the peer repeats its request
		}
	})
}

// maxObserved limits the number of leases a node tracks. Evicting one resets its measured age, so a takeover may happen
// late but never early.
const maxObserved = 1 << 16

// observedLeases tracks the time since other holders last renewed their leases. A lease expires once this node has seen
// no renewal for a full TTL, so clocks need not be synchronized. The zero value is ready to use.
type observedLeases struct {
	mu     sync.Mutex                                  // guards leases
	leases map[proto.Key]clock.Observed[proto.Version] // the last Lease.Renewed seen for each session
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
