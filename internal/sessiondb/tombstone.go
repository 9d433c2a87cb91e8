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

// A session that ends leaves a tombstone. It keeps a repeated create from resurrecting the session, and tells a request
// that loads late whether the session existed when that request began. Tombstones are not cached, and count against no
// quota.

// retryWindow is how long a client may repeat a create or a login for which it has supplied the secret.
const retryWindow = 10 * time.Minute

// tombstone returns the record that ends the ID of r now.
func (m *Manager) tombstone(r *revision) *proto.Session {
	end := proto.End{At: m.records.Clock.Next(0)}
	tombstone := &proto.Session{
		Version: r.Version, Writes: r.Session.Writes, Changed: r.Changed, Created: r.Created, LastAccess: r.LastAccess,
		LoginAge: r.LoginAge, Nonce: r.Nonce, Unbound: r.Unbound, Parent: r.Parent, Request: r.Request, End: &end,
	}
	if r.End != nil { // an alias keeps its place in the chain, for the logouts that are in flight
		end = *r.End
		tombstone.Grace = r.Grace
	}
	end.Deleted = true
	return tombstone
}

// stageEnd replaces entry with a tombstone. Every session ends here, unless the store is full or expires it first.
func (tx *txn) stageEnd(entry *storedRevision, tombstone *proto.Session, cause proto.Cause) {
	tx.m.stamp(tombstone)
	tx.stage(tx.m.newWrite(entry.Value.key, entry, tombstone, entry.Value.endEvent(cause)))
	tx.Require(tx.m.endNotice(entry, cmp.Or(tx.claimedUntil, tx.m.Now()))...)
}

// reap ends a session that has expired or was revoked, and returns its tombstone. Of several nodes, only one succeeds
// and publishes the event. The others get record.ErrStale, as does a node that has missed a recent use of the session.
func (m *Manager) reap(ctx context.Context, entry *storedRevision, revoked bool) (*storedRevision, error) {
	r := entry.Value
	tombstone := m.tombstone(r)
	cause := proto.Expired
	if revoked {
		user, err := m.Users().get(ctx, r.User, m.want(Local))
		if err != nil {
			return nil, err
		}
		cause = proto.Destroyed
		tombstone.End.At = min(tombstone.End.At, proto.Version(user.Epoch))
		// The request that revoked the session may log in again, as after a password change.
		tombstone.User = r.User
		tombstone.Attributes = r.Attributes
		tombstone.Idle, tombstone.Absolute = r.Idle, r.Absolute
		tombstone.Listener = r.Listener
	} else {
		deadline, _ := r.deadline()
		tombstone.End.At = max(proto.VersionAt(deadline), r.Changed) // a save may have set a deadline in the past
	}
	ended, err := m.transact(ctx, func(tx *txn) error {
		tx.CallerPropagates = true // the peers already reject the session
		if tx.Level != Latest {    // otherwise the first attempt has conflicted
			tx.stageEnd(entry, tombstone, cause)
		}
		return nil
	})
	switch {
	case errors.Is(err, store.ErrNoSpace):
		if err = m.erase(ctx, entry, cause); err == nil {
			err = ErrNotFound
		}
	case errors.Is(err, ErrOutcomeUnknown): // which a read must not report
		err = fmt.Errorf("%w: ending the session: %v", store.ErrUnavailable, err)
	case err == nil && ended == nil:
		err = record.ErrStale
	}
	return ended, err
}

// erase deletes a record without a tombstone, which works even if the store is full.
func (m *Manager) erase(ctx context.Context, entry *storedRevision, cause proto.Cause) error {
	key := entry.Value.key
	err := m.table.Delete(ctx, key, entry.CAS, entry.Value.endEvent(cause))
	m.wake(key)
	switch {
	case errors.Is(err, store.ErrAmbiguous):
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	case errors.Is(err, store.ErrNotFound):
		return ErrNotFound
	}
	return err
}

// abandon puts a tombstone on the new ID of a login whose outcome is unknown, so that the login cannot be applied
// later. With store.Any, it also ends the session if the login has been applied.
func (m *Manager) abandon(key proto.Key, cas store.CAS) {
	tombstone := m.tombstone(newRevision(key, m.blankRecord()))
	m.stamp(tombstone)
	write := m.newWrite(key, &storedRevision{CAS: cas}, tombstone)
	m.Background(ttlSlack, func(ctx context.Context) {
		for {
			_, err := m.table.Put(ctx, write)
			if err == nil || errors.Is(err, store.ErrConflict) || clock.Sleep(ctx, time.Second) != nil {
				return
			}
		}
	})
}
