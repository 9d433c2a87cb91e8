package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// This file ends the sessions that no request deletes.

// expireWithin is the timeout for expiring one session.
const expireWithin = 5 * time.Second

// scheduleExpiry sets a timer for a live session written by this node, so that subscribers get the expiry event even if
// the session is never read again.
func (t *sessionTable) scheduleExpiry(r *revision) {
	if deadline, ok := r.deadline(); ok {
		t.deadlines.Set(r.key, t.records.Now(), deadline, t.expire)
	} else {
		t.deadlines.Cancel(r.key)
	}
}

// mayHaveEnded makes a session's timer, if it has one, check it as soon as a deletion can no longer be in flight.
func (t *sessionTable) mayHaveEnded(key proto.Key) {
	now := t.records.Now()
	t.deadlines.Advance(key, now, now.Add(ttlSlack))
}

// expire deletes the session if its deadline has passed, and otherwise rearms the timer.
func (t *sessionTable) expire(key proto.Key) {
	t.cleanups.try(expireWithin, func(ctx context.Context) {
		entry, err := t.read(ctx, key, record.Session)
		if err == nil && entry.Value.End == nil && entry.Value.Writer == t.records.Writer {
			t.scheduleExpiry(entry.Value) // the last writer owns the timer
		}
	})
}

// reap ends a session that has expired or was revoked, and returns its tombstone. Of several nodes, only one succeeds
// and publishes the event. The others get record.ErrStale, as does a node that has missed a recent use of the session.
func (t *sessionTable) reap(ctx context.Context, entry *storedRevision, revoker *userRecord) (*storedRevision, error) {
	p, cause := t.rules(nil).reap(entry, revoker)
	ended, err := t.commitOnce(ctx, p)
	switch {
	case errors.Is(err, store.ErrNoSpace):
		err = cmp.Or(t.erase(ctx, entry, cause), ErrNotFound)
	case errors.Is(err, ErrOutcomeUnknown): // which a read must not report
		err = fmt.Errorf("%w: ending the session: %v", store.ErrUnavailable, err)
	}
	return ended, err
}

// erase deletes a record without a tombstone, which works even if the store is full.
func (t *sessionTable) erase(ctx context.Context, entry *storedRevision, cause proto.Cause) error {
	key := entry.Value.key
	err := t.table.Delete(ctx, key, entry.CAS, entry.Value.endEvent(cause))
	switch {
	case err == nil:
		t.ended(key)
		t.unlistLater(entry.Value)
	case errors.Is(err, store.ErrNotFound):
		t.ended(key)
		return ErrNotFound
	case errors.Is(err, store.ErrAmbiguous):
		t.mayHaveEnded(key)
		t.wake(key)
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	return err
}

// unlistLater removes a session from its user's list in the background. last is its revision from before it ended.
func (t *sessionTable) unlistLater(last *revision) {
	if last.User == "" || last.End != nil {
		return
	}
	t.cleanups.try(record.WriteTimeout, func(ctx context.Context) {
		_ = t.users.unlist(ctx, last.userKey(), last.key.ID) // on failure, a later login prunes it
	})
}

// abandon puts a tombstone on the new ID of a login whose outcome is unknown, so that the login cannot be applied
// later. With store.Any, it also ends the session if the login has been applied.
func (t *sessionTable) abandon(key proto.Key, cas store.CAS) {
	r := t.rules(nil)
	tombstone := r.tombstone(newRevision(key, &proto.Session{Created: r.now, LastAccess: r.now, Nonce: newNonce()}))
	r.stamp(tombstone)
	write := r.newWrite(key, &storedRevision{CAS: cas}, tombstone)
	t.cleanups.try(ttlSlack, func(ctx context.Context) {
		for {
			_, err := t.table.Put(ctx, write)
			if err == nil || errors.Is(err, store.ErrConflict) || clock.Sleep(ctx, time.Second) != nil {
				return
			}
		}
	})
}
