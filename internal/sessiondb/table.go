package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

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

// sessionTable reads and writes the session records of all tenants on one node. It is safe for concurrent use.
type sessionTable struct {
	records   *record.Engine
	table     record.Handle[*rules.Revision]
	users     *userTable
	epochs    *epochTable
	reminders *reminder.Queues
	logouts   *journal.Journal

	// These are updated whenever a session is written or ends, on this node or on a peer.
	locks     lockObserver
	watches   *watches
	touches   *touches
	deadlines clock.Deadlines[proto.Key] // expiry timers for the sessions written by this node

	cleanups *pool         // expiries, and the upkeep of the users' lists
	expiring chan struct{} // semaphore for the expiries, which take none of the pool's slots
	corrupt  atomic.Uint64 // reads of undecodable records
	repeated atomic.Uint64 // see Manager.RepeatedLogouts
}

// lockObserver is told of the writes that concern the locks.
type lockObserver interface {
	// wake makes the waiters for a session's lock check it again.
	wake(proto.Key)
	// forget discards what is known about the lease of an ID that has ended.
	forget(proto.Key)
	// noteAmbiguousWrite records the version of a write whose outcome is unknown.
	noteAmbiguousWrite(proto.Version)
}

// tableOptions connect a sessionTable to the Manager. All fields are required.
type tableOptions struct {
	locks      lockObserver
	writable   func(proto.Key) error                  // see Options.Writable
	replicates func(proto.Key) bool                   // whether peers could use a replica of the record
	notified   func(proto.Sender, proto.Notification) // called last for each notification about a session
}

func newSessionTable(records *record.Engine, opts tableOptions) *sessionTable {
	t := &sessionTable{records: records, locks: opts.locks, watches: newWatches(), cleanups: newPool()}
	t.expiring = make(chan struct{}, expiryWorkers)
	t.deadlines.Limit = records.MaxTimers
	t.touches = &touches{sessions: t, writers: newPool()}
	t.users = newUserTable(records, opts.replicates, t.watches.wake)
	t.logouts = newJournal(records)
	t.epochs = newEpochTable(records, t.logouts, t.watches.wake)
	t.reminders = reminder.New(records, opts.writable)
	t.table = record.NewTable(records, record.Kind[*rules.Revision]{
		ID: proto.KindSession, Decode: t.decodeChecked, Corrupt: t.corruptSession, Weigh: (*rules.Revision).Weight,
		DeadClass:  deadClass,
		Revoked:    t.epochs.hasEnded,
		Replicable: func(key proto.Key, r *rules.Revision) bool { return !r.IsTombstone() && opts.replicates(key) },
		OnNotification: func(from proto.Sender, notification proto.Notification) {
			t.onNotification(notification)
			opts.notified(from, notification)
		},
	})
	return t
}

// close stops the background work, and writes the pending access times.
func (t *sessionTable) close() error {
	t.watches.close()
	t.deadlines.Close()
	t.cleanups.Close()
	t.epochs.prefetches.Close()
	defer t.reminders.Close() // a touch may need a reminder
	return t.touches.close()
}

func decode(key proto.Key, data []byte) (*rules.Revision, error) {
	s, err := proto.DecodeSession(data)
	if err != nil {
		return nil, err
	}
	return rules.NewRevision(key, s), nil
}

// deadClass returns the quota class of a tombstone or an expired record.
func deadClass(r *rules.Revision) quota.Class {
	if r.HasListener() || r.Retained() > 0 {
		return quota.Ended
	}
	return quota.Internal
}

func (t *sessionTable) corruptSession(err error) (*rules.Revision, error) {
	t.corrupt.Add(1)
	return nil, fmt.Errorf("%w: %w", rules.ErrCorrupt, err)
}

// onNotification updates the expiry timers, lock queues and watches after a peer's write.
func (t *sessionTable) onNotification(notification proto.Notification) {
	switch n := notification.(type) {
	case proto.Invalidate:
		if n.Dead {
			t.mayHaveEnded(n.Key)
			t.locks.wake(n.Key)
		}
		t.deadlines.Yield(n.Key)
		t.watches.wake(n.Key)
	case proto.Event:
		if n.Dead() || n.Cause == proto.Rotated {
			t.ended(n.Key)
		} else {
			t.onNotification(n.Invalidate())
			t.epochs.prefetch(n.Key.Tenant)
		}
	case proto.Touched:
		t.deadlines.Yield(n.Key)
		if entry, ok := t.table.Inspect(n.Key); ok && entry.Value.Version < n.Version {
			entry.Value.Recorded.Store(true)
		}
	}
}

// ended frees all that this node holds for a session ID, and wakes the requests that wait for it.
func (t *sessionTable) ended(key proto.Key) {
	t.deadlines.Cancel(key)
	t.touches.pending.remove(key)
	t.locks.forget(key)
	t.wake(key)
}

// wake makes the watches and the lock waiters of a session check it again.
func (t *sessionTable) wake(key proto.Key) {
	t.watches.wake(key)
	t.locks.wake(key)
}

// fetch returns a revision that satisfies want, which may be an alias or a tombstone, or ErrNotFound. It ends a session
// that has expired, was revoked, or is not of its tenant's epoch.
func (t *sessionTable) fetch(ctx context.Context, key proto.Key, want record.Want) (entry *storedRevision, err error) {
	err = record.Retry(ctx, func(level record.Level) (err error) {
		if level == Latest {
			want = t.want(Latest)
		}
		var revoker *rules.User
		lookup := t.epochs.lookup(ctx, key.Tenant, want.Arrived)
		entry, revoker, err = t.getWithUser(ctx, key, want)
		epoch, epochErr := lookup.wait()
		switch {
		case errors.Is(err, store.ErrNotFound):
			return rules.ErrNotFound
		case err != nil:
			return err
		case !entry.Value.IsLive():
			t.deadlines.Cancel(key) // in case this node has missed the end
			return nil
		case epochErr != nil:
			return epochErr
		case epoch != entry.Value.TenantEpoch:
			// The cached epoch may be older than the session, so ask the store before ending the session.
			epoch, err = t.epochs.successor(ctx, key.Tenant, entry.Value.TenantEpoch)
		}
		ended := epoch != entry.Value.TenantEpoch || revoker != nil
		if err == nil && !ended {
			ended, err = t.expired(ctx, entry.Value, want.Arrived)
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

// expired is like [record.Engine.Expired], except that a session in doubt is live for a logout, which must end it
// whichever clock is right.
func (t *sessionTable) expired(ctx context.Context, r *rules.Revision, now time.Time) (bool, error) {
	expired, err := t.records.Expired(r, now)
	if err != nil && monitor.LaneOf(ctx) == monitor.LogoutLane {
		return false, nil
	}
	return expired, err
}

// getWithUser returns a session's record, and its user's record if that has revoked the session. A stale cache entry of
// the session still names the user, which rarely changes. With one, both records are read in one round trip.
func (t *sessionTable) getWithUser(
	ctx context.Context, key proto.Key, want record.Want,
) (entry *storedRevision, revoker *rules.User, err error) {
	cached, hit := t.table.Lookup(key, want)
	switch {
	case hit:
		entry = cached
	case cached == nil || cached.Value.User == "":
		entry, err = t.table.Get(ctx, key, want)
	default:
		entry, revoker, err = t.getConcurrently(ctx, cached.Value, want)
		if err == nil && entry.Value.User == cached.Value.User && entry.Value.UserEpoch == cached.Value.UserEpoch {
			return entry, revoker, nil
		}
	}
	if err != nil {
		return nil, nil, err
	}
	revoker, err = t.users.revoker(ctx, entry.Value, want)
	return entry, revoker, err
}

// getConcurrently rereads a session. At the same time, it checks whether the cached revision known has been revoked.
func (t *sessionTable) getConcurrently(
	ctx context.Context, known *rules.Revision, want record.Want,
) (entry *storedRevision, revoker *rules.User, err error) {
	var userErr error
	var reading sync.WaitGroup
	reading.Go(func() { revoker, userErr = t.users.revoker(ctx, known, want) })
	entry, err = t.table.Get(ctx, known.Key, want)
	reading.Wait()
	return entry, revoker, cmp.Or(err, userErr)
}

// want describes a read without a version token.
func (t *sessionTable) want(level Level) record.Want {
	return record.Want{Level: level, Arrived: t.records.Now()}
}

// read is like fetch, but returns ErrNotFound for a tombstone.
func (t *sessionTable) read(ctx context.Context, key proto.Key, level Level) (*storedRevision, error) {
	entry, err := t.fetch(ctx, key, t.want(level))
	if err == nil && entry.Value.IsTombstone() {
		return nil, rules.ErrNotFound
	}
	return entry, err
}

// follow returns the chain that starts at entry. It stops before a successor that grants no grace period.
func (t *sessionTable) follow(ctx context.Context, entry *storedRevision, level Level) (rules.Chain, error) {
	records := rules.Chain{forRules(entry)}
	for records.Last().Value.IsReplaced() {
		next, err := t.fetch(ctx, records.Last().Value.SuccessorKey(), t.want(level))
		if errors.Is(err, rules.ErrNotFound) || err == nil && next.Value.Grace == nil {
			break
		}
		if err != nil {
			return nil, err
		}
		records = append(records, forRules(next)).SkipSuperseded()
	}
	return records, nil
}

// readChain returns the chain of the ID in key, or ErrNotFound.
func (t *sessionTable) readChain(ctx context.Context, key proto.Key, level Level) (rules.Fetched, error) {
	entry, err := t.fetch(ctx, key, t.want(level))
	if err != nil {
		return rules.Fetched{}, err
	}
	return t.chainFrom(ctx, entry, level)
}

// chainFrom is like readChain for an entry that has been read at level.
func (t *sessionTable) chainFrom(ctx context.Context, entry *storedRevision, level Level) (rules.Fetched, error) {
	records, err := t.follow(ctx, entry, level)
	return rules.Fetched{Chain: records, Current: level == Latest || entry.Value.IsTombstone()}, err
}

// outdated reports whether this node knows, without a store read, that entry may no longer be a valid session.
func (t *sessionTable) outdated(entry *storedRevision) bool {
	r := entry.Value
	if r.Superseded || !r.IsLive() || r.Expired(t.records.Skew.Latest(t.records.Now())) {
		return true
	}
	if epoch, cached := t.epochs.peek(r.Key.Tenant); !cached || epoch != r.TenantEpoch {
		return true
	}
	if r.User == "" {
		return false
	}
	user, cached := t.users.table.Peek(r.UserKey())
	return cached && user.Value.RevokesSession(r.Session)
}
