package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

// This file ends the sessions that no request deletes.

const (
	// expiryWorkers is the number of sessions that a node expires concurrently. Requests wait behind them in the store.
	expiryWorkers = 64
	// CleanupTimeout bounds one attempt to expire or unlist a session.
	CleanupTimeout = 5 * time.Second
	// BulkTimeout bounds work on many sessions, such as the deletion of those that a user has revoked.
	BulkTimeout = time.Minute
	// BulkWorkers is the number of sessions that a sweep or a similar task ends concurrently.
	BulkWorkers = 16
	// A failed attempt is repeated after one to two times cleanupPause.
	cleanupPause = 5 * time.Second
	// recheckAfter bounds how long a node keeps the timer of a session whose end it has missed.
	recheckAfter = 24 * time.Hour
)

// scheduleExpiry sets a timer for a live session written by this node, so that subscribers get the expiry event even if
// the session is never read again.
func (t *Sessions) scheduleExpiry(r *rules.Revision) {
	if deadline, ok := r.Deadline(); ok {
		now := t.records.Now()
		t.Deadlines.Set(r.Key, now, now.Add(min(deadline.Sub(now), recheckAfter)), t.onDeadline)
	} else {
		t.Deadlines.Cancel(r.Key)
	}
}

// mayHaveEnded is called when a session may have been deleted. It brings the session's expiry timer, if there is one,
// forward to when that deletion can no longer be in flight, so that the timer is not kept for a session that is gone.
func (t *Sessions) mayHaveEnded(key proto.Key) {
	now := t.records.Now()
	t.Deadlines.Advance(key, now, now.Add(rules.TTLSlack))
}

// expire deletes the session if its deadline has passed, and otherwise rearms the timer. It waits for one of
// expiryWorkers, so the sessions that expire together queue up as overdue timers, and not in the store.
func (t *Sessions) expire(key proto.Key) {
	t.Cleanups.Queue(t.expiring, CleanupTimeout, func(ctx context.Context) {
		entry, err := t.Read(monitor.WithLane(ctx, monitor.BackgroundLane), key, record.Session)
		if WorthRepeating(err) {
			t.repeatLater(key, t.expire)
		} else if err == nil && entry.Value.IsLive() && entry.Value.Writer == t.records.Writer {
			t.scheduleExpiry(entry.Value) // the last writer owns the timer
		}
	})
}

// cleanUp runs do in the background. While the store is unavailable or all workers are busy, it tries again.
func (t *Sessions) cleanUp(key proto.Key, do func(context.Context) error) {
	again := func(proto.Key) { t.cleanUp(key, do) }
	started := t.Cleanups.Try(CleanupTimeout, func(ctx context.Context) {
		if WorthRepeating(do(monitor.WithLane(ctx, monitor.BackgroundLane))) {
			t.repeatLater(key, again)
		}
	})
	if !started {
		t.repeatLater(key, again)
	}
}

// WorthRepeating reports whether background work that has failed with err may succeed later.
func WorthRepeating(err error) bool {
	return errors.Is(err, store.ErrUnavailable) || errors.Is(err, record.ErrOutcomeUnknown)
}

// repeatLater schedules another attempt with the timer of key, so the limit on timers bounds the backlog.
func (t *Sessions) repeatLater(key proto.Key, attempt func(proto.Key)) {
	now := t.records.Now()
	t.Deadlines.Set(key, now, now.Add(cleanupPause+rand.N(cleanupPause)), attempt)
	t.Deadlines.Yield(key)
}

// reap ends a session that is no longer valid, and returns its tombstone. Of several nodes, only one succeeds
// and publishes the event. The others get store.ErrConflict, as does a node that has missed a recent use of it.
func (t *Sessions) reap(
	ctx context.Context, entry *Entry, revoker *rules.User, epoch proto.Version,
) (*Entry, error) {
	p, cause := t.Rules().Reap(ForRules(entry), revoker, epoch)
	ended, err := t.Commit(ctx, record.Latest, p, false)
	switch {
	case errors.Is(err, store.ErrNoSpace):
		err = cmp.Or(t.Erase(ctx, entry, cause), rules.ErrNotFound)
	case errors.Is(err, record.ErrOutcomeUnknown):
		// The caller is reading, and must not conclude that it may have written.
		err = fmt.Errorf("%w: ending the session: %v", store.ErrUnavailable, err)
	}
	return ended, err
}

// Erase deletes a record without a tombstone, which works even if the store is full.
func (t *Sessions) Erase(ctx context.Context, entry *Entry, cause proto.Cause) error {
	key := entry.Value.Key
	err := t.Handle.Delete(ctx, key, entry.CAS, entry.Value.EndEvent(cause))
	switch {
	case err == nil:
		t.ended(key)
		t.unlistLater(entry.Value)
	case errors.Is(err, store.ErrNotFound):
		t.ended(key)
		return rules.ErrNotFound
	case errors.Is(err, store.ErrAmbiguous):
		t.mayHaveEnded(key)
		t.wake(key)
		return fmt.Errorf("%w: %w", record.ErrOutcomeUnknown, err)
	}
	return err
}

// unlistLater removes a session from its user's list in the background. last is its revision from before it ended.
func (t *Sessions) unlistLater(last *rules.Revision) {
	if last.User == "" || !last.IsLive() {
		return
	}
	if epoch, ok := t.Epochs.Peek(last.Key.Tenant); ok && epoch != last.TenantEpoch {
		return // after a LogoutAll, sweep rewrites each user's list once for all of its sessions
	}
	t.UnlistIDLater(last.UserKey(), last.Key.ID)
}

// UnlistIDLater removes the ID of a session that has ended from a user's list in the background.
func (t *Sessions) UnlistIDLater(user proto.Key, id string) {
	// The retry timer needs its own key, because the session's timer is canceled when the session ends.
	timer := proto.Key{Tenant: user.Tenant, Kind: user.Kind, ID: id}
	t.cleanUp(timer, func(ctx context.Context) error { return t.Users.Unlist(ctx, user, id) })
}

// Abandon puts a tombstone on the new ID of a login whose outcome is unknown, so that the login cannot be applied
// later. With store.Any, it also ends the session if the login has been applied.
func (t *Sessions) Abandon(key proto.Key, cas store.CAS) {
	write := writeOf(t.Rules().Abandon(key, NewNonce()))
	write.Base = &Entry{CAS: cas}
	t.Cleanups.Try(rules.TTLSlack, func(ctx context.Context) {
		for {
			_, err := t.Handle.Put(ctx, write)
			if err == nil || errors.Is(err, store.ErrConflict) || clock.Sleep(ctx, time.Second) != nil {
				return
			}
		}
	})
}
