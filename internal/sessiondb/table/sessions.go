// Package table reads and writes the records of sessions, users and epochs, for all tenants of a node. It ends each
// session that it finds expired or revoked, and has the one loop that commits what package rules decides.
package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/budget"
	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/internal/sessiondb/journal"
	"klatch/internal/sessiondb/reminder"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

// Sessions reads and writes the session records of all tenants on one node. It is safe for concurrent use.
type Sessions struct {
	Handle    record.Handle[*rules.Revision]
	Users     *Users
	Epochs    *Epochs
	Reminders *reminder.Queues
	Logouts   *journal.Journal

	// These are updated whenever a session is written or ends, on this node or on a peer.
	locks      LockObserver
	Wakeups    Wakeups
	Touches    *Touches
	Deadlines  clock.Deadlines[proto.Key] // expiry timers for the sessions written by this node
	onDeadline func(proto.Key)            // expire; a method value would be allocated again for each timer

	Cleanups *Pool         // expiries, and the upkeep of the users' lists
	expiring chan struct{} // semaphore for the expiries, which take none of the pool's slots
	corrupt  atomic.Uint64 // reads of undecodable records
	Repeated atomic.Uint64 // logouts that this node has had to repeat; each proves a rollback

	Stopping    context.Context    // ends the watches and the long cleanups, so that a shutdown need not wait for them
	StopWatches context.CancelFunc // cancels Stopping

	records  *record.Engine
	defaults *rules.Settings // of the default tenant, and of those that this node does not know
	tenants  sync.Map        // the *rules.Settings of the other tenants, by name
}

// LockObserver is notified of the writes and messages that concern the locks.
type LockObserver interface {
	// Wake makes the waiters for a session's lock check it again.
	Wake(proto.Key)
	// Forget discards what is known about the lease of an ID that has ended.
	Forget(proto.Key)
	// NoteAmbiguousWrite records the version of a write whose outcome is unknown.
	NoteAmbiguousWrite(proto.Version)
	// Receive is called last for each notification about a session.
	Receive(*Sessions, proto.Sender, proto.Notification)
}

// New returns the tables of a node, which the caller must close. writable is [store.Writable] for the store's driver.
func New(
	records *record.Engine, defaults *rules.Settings, locks LockObserver, writable func(proto.Key) error,
) *Sessions {
	t := &Sessions{records: records, defaults: defaults, locks: locks, Cleanups: NewPool()}
	t.Stopping, t.StopWatches = context.WithCancel(context.Background())
	t.expiring = make(chan struct{}, expiryWorkers)
	t.onDeadline = t.expire
	t.Deadlines.Limit = records.MaxTimers
	t.Touches = &Touches{sessions: t, Writers: NewPool()}
	t.Users = newUserTable(records, t.replicates, t.Wakeups.Wake)
	t.Logouts = newJournal(records)
	t.Epochs = newEpochTable(records, t.Logouts, t.Wakeups.Wake)
	t.Reminders = reminder.New(records, writable)
	t.Handle = record.NewTable(records, record.Kind[*rules.Revision]{
		ID: proto.KindSession, Decode: t.DecodeChecked, Corrupt: t.corruptSession, Weigh: (*rules.Revision).Weight,
		DeadClass:  DeadClass,
		Revoked:    t.Epochs.hasEnded,
		Replicable: func(key proto.Key, r *rules.Revision) bool { return !r.IsTombstone() && t.replicates(key) },
		OnNotification: func(from proto.Sender, notification proto.Notification) {
			t.onNotification(notification)
			locks.Receive(t, from, notification)
		},
	})
	return t
}

// Close stops the background work, and writes the pending access times.
func (t *Sessions) Close() error {
	t.StopWatches()
	t.Deadlines.Close()
	t.Cleanups.Close()
	t.Epochs.prefetches.Close()
	defer t.Reminders.Close() // a touch may need a reminder
	return t.Touches.Close()
}

// Corrupt returns the number of reads of corrupt records.
func (t *Sessions) Corrupt() uint64 { return t.corrupt.Load() + t.Users.corrupt.Load() }

// Decode decodes the record of a session.
func Decode(key proto.Key, data []byte) (*rules.Revision, error) {
	s, err := proto.DecodeSession(data)
	if err != nil {
		return nil, err
	}
	return rules.NewRevision(key, s), nil
}

// DeadClass returns the quota class of a tombstone or an expired record.
func DeadClass(r *rules.Revision) quota.Class {
	if r.HasListener() || r.Retained() > 0 {
		return quota.Ended
	}
	return quota.Internal
}

func (t *Sessions) corruptSession(err error) (*rules.Revision, error) {
	t.corrupt.Add(1)
	return nil, fmt.Errorf("%w: %w", rules.ErrCorrupt, err)
}

// onNotification updates the expiry timers, lock queues and watches after a peer's write.
func (t *Sessions) onNotification(notification proto.Notification) {
	switch n := notification.(type) {
	case proto.Invalidate:
		if n.Dead {
			t.mayHaveEnded(n.Key)
			t.locks.Wake(n.Key)
		}
		t.Deadlines.Yield(n.Key)
		t.Wakeups.Wake(n.Key)
	case proto.Event:
		if n.Dead() || n.Cause == proto.Rotated {
			t.ended(n.Key)
		} else {
			t.onNotification(n.Invalidate())
			t.Epochs.prefetch(n.Key.Tenant)
		}
	case proto.Touched:
		t.Deadlines.Yield(n.Key)
		if entry, ok := t.Handle.Inspect(n.Key); ok && entry.Value.Version < n.Version {
			entry.Value.Recorded.Store(true)
		}
	}
}

// ended frees all that this node holds for a session ID, and wakes the requests that wait for it.
func (t *Sessions) ended(key proto.Key) {
	t.Deadlines.Cancel(key)
	t.Touches.pending.remove(key)
	t.locks.Forget(key)
	t.wake(key)
}

// wake makes the watches and the lock waiters of a session check it again.
func (t *Sessions) wake(key proto.Key) {
	t.Wakeups.Wake(key)
	t.locks.Wake(key)
}

// Fetch returns a revision that satisfies want, which may be an alias or a tombstone, or ErrNotFound. It ends a session
// that has expired, was revoked, or is not of its tenant's epoch.
func (t *Sessions) Fetch(ctx context.Context, key proto.Key, want record.Want) (entry *Entry, err error) {
	err = record.Retry(ctx, func(level record.Level) (err error) {
		if level == record.Latest {
			want = t.Want(record.Latest)
		}
		var revoker *rules.User
		lookup := t.Epochs.Lookup(ctx, key.Tenant, want.Arrived)
		entry, revoker, err = t.getWithUser(ctx, key, want)
		epoch, epochErr := lookup.Wait()
		switch {
		case errors.Is(err, store.ErrNotFound):
			return rules.ErrNotFound
		case err != nil:
			return err
		case !entry.Value.IsLive():
			t.Deadlines.Cancel(key) // in case this node has missed the end
			return nil
		case epochErr != nil:
			return epochErr
		case epoch != entry.Value.TenantEpoch:
			// The cached epoch may be older than the session, so ask the store before ending the session.
			epoch, err = t.Epochs.successor(ctx, key.Tenant, entry.Value.TenantEpoch)
		}
		ended := epoch != entry.Value.TenantEpoch || revoker != nil
		if err == nil && !ended {
			ended, err = t.Expired(ctx, entry.Value, want.Arrived)
		}
		if err == nil && ended {
			entry, err = t.reap(ctx, entry, revoker, epoch)
		} else if err == nil && entry.Value.LoggedOut {
			entry, err = t.endAgain(ctx, entry, want.Level)
		}
		return err
	})
	return entry, err
}

// Expired is like [record.Engine.Expired], except that a session in doubt is live for a logout, which must end it
// whichever clock is right.
func (t *Sessions) Expired(ctx context.Context, r *rules.Revision, now time.Time) (bool, error) {
	expired, err := t.records.Expired(r, now)
	if err != nil && monitor.LaneOf(ctx) == monitor.LogoutLane {
		return false, nil
	}
	return expired, err
}

// getWithUser returns a session's record, and its user's record if that has revoked the session. A stale cache entry of
// the session still names the user, which rarely changes. With one, both records are read in one round trip.
func (t *Sessions) getWithUser(
	ctx context.Context, key proto.Key, want record.Want,
) (entry *Entry, revoker *rules.User, err error) {
	cached, hit := t.Handle.Lookup(key, want)
	switch {
	case hit:
		entry = cached
	case cached == nil || cached.Value.User == "":
		entry, err = t.Handle.Get(ctx, key, want)
	default:
		entry, revoker, err = t.getConcurrently(ctx, cached.Value, want)
		if err == nil && entry.Value.User == cached.Value.User && entry.Value.UserEpoch == cached.Value.UserEpoch {
			return entry, revoker, nil
		}
	}
	if err != nil {
		return nil, nil, err
	}
	revoker, err = t.Users.Revoker(ctx, entry.Value, want)
	return entry, revoker, err
}

// getConcurrently rereads a session. At the same time, it checks whether the cached revision known has been revoked.
func (t *Sessions) getConcurrently(
	ctx context.Context, known *rules.Revision, want record.Want,
) (entry *Entry, revoker *rules.User, err error) {
	var userErr error
	var reading sync.WaitGroup
	reading.Go(func() { revoker, userErr = t.Users.Revoker(ctx, known, want) })
	entry, err = t.Handle.Get(ctx, known.Key, want)
	reading.Wait()
	return entry, revoker, cmp.Or(err, userErr)
}

// Want describes a read without a version token.
func (t *Sessions) Want(level record.Level) record.Want {
	return record.Want{Level: level, Arrived: t.records.Now()}
}

// Read is like Fetch, but returns ErrNotFound for a tombstone.
func (t *Sessions) Read(ctx context.Context, key proto.Key, level record.Level) (*Entry, error) {
	entry, err := t.Fetch(ctx, key, t.Want(level))
	if err == nil && entry.Value.IsTombstone() {
		return nil, rules.ErrNotFound
	}
	return entry, err
}

// Follow returns the chain that starts at entry. It stops before a successor that grants no grace period.
func (t *Sessions) Follow(ctx context.Context, entry *Entry, level record.Level) (rules.Chain, error) {
	records := rules.Chain{ForRules(entry)}
	for records.Last().Value.IsReplaced() {
		next, err := t.Fetch(ctx, records.Last().Value.SuccessorKey(), t.Want(level))
		if errors.Is(err, rules.ErrNotFound) || err == nil && next.Value.Grace == nil {
			break
		}
		if err != nil {
			return nil, err
		}
		records = append(records, ForRules(next)).SkipSuperseded()
	}
	return records, nil
}

// ReadChain returns the chain of the ID in key, or ErrNotFound.
func (t *Sessions) ReadChain(ctx context.Context, key proto.Key, level record.Level) (rules.Fetched, error) {
	entry, err := t.Fetch(ctx, key, t.Want(level))
	if err != nil {
		return rules.Fetched{}, err
	}
	return t.chainFrom(ctx, entry, level)
}

// chainFrom is like ReadChain for an entry that has been read at level.
func (t *Sessions) chainFrom(ctx context.Context, entry *Entry, level record.Level) (rules.Fetched, error) {
	records, err := t.Follow(ctx, entry, level)
	return rules.Fetched{Chain: records, Current: level == record.Latest || entry.Value.IsTombstone()}, err
}

// Outdated reports whether this node knows, without a store read, that entry may no longer be a valid session.
func (t *Sessions) Outdated(entry *Entry) bool {
	r := entry.Value
	if r.Superseded || !r.IsLive() || r.Expired(t.records.Skew.Latest(t.records.Now())) {
		return true
	}
	if epoch, cached := t.Epochs.Peek(r.Key.Tenant); !cached || epoch != r.TenantEpoch {
		return true
	}
	if r.User == "" {
		return false
	}
	user, cached := t.Users.Handle.Peek(r.UserKey())
	return cached && user.Value.RevokesSession(r.Session)
}

// Expand expands the compressed attributes of r for a request, once there is memory for them. After that, only the
// near cache counts that memory. expand returns budget.ErrExhausted or ErrCorrupt.
func (t *Sessions) Expand(ctx context.Context, r *rules.Revision) error {
	// A logout skips the expansion, so that a lack of memory cannot refuse it.
	if !r.Attributes.Compressed() || monitor.LaneOf(ctx) == monitor.LogoutLane {
		return nil
	}
	held := &budget.Reservation{Account: r.Key.Tenant}
	defer held.Release()
	if err := t.records.ReserveBytes(ctx, held, budget.Excess(r.Attributes.Unexpanded())); err != nil {
		return err
	}
	err := r.Attributes.Expand()
	if err != nil {
		_, err = t.corruptSession(err)
	}
	return err
}

// GoneIfNotFound converts ErrNotFound to ErrGone, for a session that the caller has already loaded.
func GoneIfNotFound(err error) error {
	if errors.Is(err, rules.ErrNotFound) {
		return rules.ErrGone
	}
	return err
}
