package sessiondb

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
	// cleanupTimeout bounds one attempt to expire or unlist a session.
	cleanupTimeout = 5 * time.Second
	// A failed attempt is repeated after one to two times cleanupPause.
	cleanupPause = 5 * time.Second
	// recheckAfter bounds how long a node keeps the timer of a session whose end it has missed.
	recheckAfter = 24 * time.Hour
)

// scheduleExpiry sets a timer for a live session written by this node, so that subscribers get the expiry event even if
// the session is never read again.
func (t *sessionTable) scheduleExpiry(r *rules.Revision) {
	if deadline, ok := r.Deadline(); ok {
		now := t.records.Now()
		t.deadlines.Set(r.Key, now, now.Add(min(deadline.Sub(now), recheckAfter)), t.expire)
	} else {
		t.deadlines.Cancel(r.Key)
	}
}

// mayHaveEnded is called when a session may have been deleted. It brings the session's expiry timer, if there is one,
// forward to when that deletion can no longer be in flight, so that the timer is not kept for a session that is gone.
func (t *sessionTable) mayHaveEnded(key proto.Key) {
	now := t.records.Now()
	t.deadlines.Advance(key, now, now.Add(rules.TTLSlack))
}

// expire deletes the session if its deadline has passed, and otherwise rearms the timer. It waits for one of
// expiryWorkers, so the sessions that expire together queue up as overdue timers, and not in the store.
func (t *sessionTable) expire(key proto.Key) {
	t.cleanups.Queue(t.expiring, cleanupTimeout, func(ctx context.Context) {
		entry, err := t.read(monitor.WithLane(ctx, monitor.BackgroundLane), key, record.Session)
		if worthRepeating(err) {
			t.repeatLater(key, t.expire)
		} else if err == nil && entry.Value.IsLive() && entry.Value.Writer == t.records.Writer {
			t.scheduleExpiry(entry.Value) // the last writer owns the timer
		}
	})
}

// cleanUp runs do in the background. While the store is unavailable or all workers are busy, it tries again.
func (t *sessionTable) cleanUp(key proto.Key, do func(context.Context) error) {
	again := func(proto.Key) { t.cleanUp(key, do) }
	started := t.cleanups.try(cleanupTimeout, func(ctx context.Context) {
		if worthRepeating(do(monitor.WithLane(ctx, monitor.BackgroundLane))) {
			t.repeatLater(key, again)
		}
	})
	if !started {
		t.repeatLater(key, again)
	}
}

func worthRepeating(err error) bool {
	return errors.Is(err, store.ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown)
}

// repeatLater schedules another attempt with the timer of key, so the limit on timers bounds the backlog.
func (t *sessionTable) repeatLater(key proto.Key, attempt func(proto.Key)) {
	now := t.records.Now()
	t.deadlines.Set(key, now, now.Add(cleanupPause+rand.N(cleanupPause)), attempt)
	t.deadlines.Yield(key)
}

// reap ends a session that is no longer valid, and returns its tombstone. Of several nodes, only one succeeds
// and publishes the event. The others get store.ErrConflict, as does a node that has missed a recent use of it.
func (t *sessionTable) reap(
	ctx context.Context, entry *storedRevision, revoker *rules.User, epoch proto.Version,
) (*storedRevision, error) {
	p, cause := t.rules().Reap(forRules(entry), revoker, epoch)
	ended, err := t.commit(ctx, Latest, p, false)
	switch {
	case errors.Is(err, store.ErrNoSpace):
		err = cmp.Or(t.erase(ctx, entry, cause), rules.ErrNotFound)
	case errors.Is(err, ErrOutcomeUnknown): // the caller is reading, and must not conclude that it may have written
		err = fmt.Errorf("%w: ending the session: %v", store.ErrUnavailable, err)
	}
	return ended, err
}

// erase deletes a record without a tombstone, which works even if the store is full.
func (t *sessionTable) erase(ctx context.Context, entry *storedRevision, cause proto.Cause) error {
	key := entry.Value.Key
	err := t.table.Delete(ctx, key, entry.CAS, entry.Value.EndEvent(cause))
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
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	return err
}

// unlistLater removes a session from its user's list in the background. last is its revision from before it ended.
func (t *sessionTable) unlistLater(last *rules.Revision) {
	if last.User == "" || !last.IsLive() {
		return
	}
	if epoch, ok := t.epochs.peek(last.Key.Tenant); ok && epoch != last.TenantEpoch {
		return // after a LogoutAll, sweep rewrites each user's list once for all of its sessions
	}
	t.unlistIDLater(last.UserKey(), last.Key.ID)
}

// unlistIDLater removes the ID of a session that has ended from a user's list in the background.
func (t *sessionTable) unlistIDLater(user proto.Key, id string) {
	// The retry timer needs its own key, because the session's timer is canceled when the session ends.
	timer := proto.Key{Tenant: user.Tenant, Kind: user.Kind, ID: id}
	t.cleanUp(timer, func(ctx context.Context) error { return t.users.unlist(ctx, user, id) })
}

// abandon puts a tombstone on the new ID of a login whose outcome is unknown, so that the login cannot be applied
// later. With store.Any, it also ends the session if the login has been applied.
func (t *sessionTable) abandon(key proto.Key, cas store.CAS) {
	write := writeOf(t.rules().Abandon(key, newNonce()))
	write.Base = &storedRevision{CAS: cas}
	t.cleanups.try(rules.TTLSlack, func(ctx context.Context) {
		for {
			_, err := t.table.Put(ctx, write)
			if err == nil || errors.Is(err, store.ErrConflict) || clock.Sleep(ctx, time.Second) != nil {
				return
			}
		}
	})
}
