package sessiondb

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// OverLimit is the policy for a login by a user who already has Settings.MaxSessions sessions.
type OverLimit uint8

const (
	// DropOldest evicts the oldest session.
	DropOldest OverLimit = iota
	// Refuse fails the login with ErrTooMany.
	Refuse
)

const (
	maxUserBytes  = 256
	maxLabelBytes = 256
	// maxListed caps Settings.MaxSessions, because a single record lists all of a user's sessions.
	defaultMaxSessions = 1000
	maxListed          = 10_000
	// checkedPerLogin is how many listed sessions a login checks for expiry. Each login adds one entry and prunes up to
	// four, so expired sessions do not accumulate.
	checkedPerLogin = 4
	// maxChecking limits the concurrent reads with which a login checks a full list.
	maxChecking = 64
	// clearTimeout bounds the deletion of revoked sessions from the store.
	clearTimeout = time.Minute
)

// UserIndex maps each user of a tenant to that user's sessions. It enforces Settings.MaxSessions, and revokes all
// sessions of a user with one write by raising the epoch in the user's record.
//
// A UserIndex is a small handle that is passed by value. It is safe for concurrent use.
type UserIndex struct{ m *Manager }

// Users returns the user index for the sessions of m.
func (m *Manager) Users() UserIndex { return UserIndex{m} }

// userRecord is a cached user record, which lists the user's sessions.
type userRecord struct {
	*proto.User
	size    int
	corrupt bool // the stored record cannot be decoded
}

var _ record.Value = (*userRecord)(nil)

// Versions implements record.Value.
func (p *userRecord) Versions() (version, changed proto.Version) {
	return p.Version, p.Version
}

// Size implements record.Value.
func (p *userRecord) Size() int { return 2*p.size + 100 }

// Expired implements record.Value. User records never expire, because they determine which sessions are revoked.
func (p *userRecord) Expired(time.Time) bool { return false }

// revokes reports whether a session that logged in under epoch is revoked.
func (p *userRecord) revokes(epoch uint64) bool { return p.corrupt || p.Epoch > epoch }

func decodeUser(_ proto.Key, data []byte) (*userRecord, error) {
	user, err := proto.DecodeUser(data)
	return &userRecord{User: user, size: len(data)}, err
}

// corruptUser substitutes a record that revokes all sessions of the user, because the corrupt one may have revoked any
// of them. The next login replaces it.
func (m *Manager) corruptUser(error) (*userRecord, error) {
	m.corrupt.Add(1)
	return &userRecord{User: &proto.User{}, corrupt: true}, nil
}

// Device is one live session of a user.
type Device struct {
	ID         string
	Label      string
	LoggedIn   time.Time // when the user logged in
	LastAccess time.Time // see Session.LastAccess
	Route      string    // the node that last saved the session
}

// Devices returns a user's live sessions, oldest first, and prunes expired ones from the list.
func (u UserIndex) Devices(ctx context.Context, name string) ([]Device, error) {
	known, err := u.get(ctx, name, record.Want{Level: Latest})
	if err != nil {
		return nil, err
	}
	devices := []Device{}
	var dead []string
	for _, listed := range known.Sessions {
		s, err := u.m.Load(ctx, listed.ID, LoadOptions{Passive: true})
		device := Device{ID: listed.ID, Label: listed.Label, LoggedIn: listed.Bound, LastAccess: listed.Bound}
		switch {
		case errors.Is(err, ErrCorrupt): // one corrupt session must not hide the others
			devices = append(devices, device)
		case errors.Is(err, ErrNotFound):
			dead = append(dead, listed.ID)
		case err != nil:
			return nil, err
		case s.record.End == nil: // otherwise it has just been rotated
			device.LastAccess = s.LastAccess()
			device.Route = s.Route()
			devices = append(devices, device)
		}
	}
	if len(dead) > 0 {
		err = u.unlist(ctx, name, dead...)
	}
	return devices, err
}

// RevokeAll revokes all of a user's sessions across the cluster with a single write. Later logins are not affected. It
// waits up to one second for all live nodes to confirm, and returns the names of those that did not; see Delete.
func (u UserIndex) RevokeAll(ctx context.Context, name string) (unconfirmed []string, err error) {
	ctx, cancel := record.Detach(ctx)
	defer cancel()
	var ended []proto.UserSession
	revoked, err := u.update(ctx, name, func(p *proto.User) error {
		ended = append(ended, p.Sessions...) // append, because an earlier attempt may have been applied
		u.revoke(p)
		return nil
	})
	if err != nil {
		return nil, err
	}
	u.clearLater(name, ended)
	return u.m.records.Confirm(ctx, proto.Invalidate{Key: u.key(name), Version: revoked.Version}), nil
}

// revoke revokes all sessions in a user's record.
func (u UserIndex) revoke(p *proto.User) {
	p.Epoch = uint64(u.m.records.Clock.Next(proto.Version(p.Epoch)))
	p.Sessions = nil
}

// clearLater ends revoked sessions in the background by reading them, which publishes their events. It is best effort.
// A missed session is still invalid, and is removed on its next read or when it expires.
func (u UserIndex) clearLater(name string, ended []proto.UserSession) {
	u.m.watches.wake(u.key(name))
	u.m.Background(clearTimeout, func(ctx context.Context) {
		for _, s := range ended {
			if u.m.watches.closing.Err() != nil {
				return
			}
			if _, err := u.m.read(ctx, u.m.key(s.ID), record.Session); errors.Is(err, store.ErrUnavailable) {
				return
			}
		}
	})
}

// admit returns the list with a new session added, and the sessions that must be deleted to keep the limit. Sessions
// whose login has been repeated go first, because their cookies have probably been lost or overwritten.
func (u UserIndex) admit(
	ctx context.Context, others []proto.UserSession, added proto.UserSession,
) (all []proto.UserSession, evicted []string, err error) {
	limit := u.m.settings.MaxSessions
	all = append(slices.Clone(others), added)
	if len(all) > limit {
		all = without(all, u.findDead(ctx, others)...)
	}
	over := len(all) - limit
	if over <= 0 {
		return all, nil, nil
	}
	latest := map[uint64]string{}
	for _, s := range all {
		latest[s.Parent] = s.ID
	}
	var repeated, rest []string
	for _, s := range all {
		if s.Parent != 0 && latest[s.Parent] != s.ID {
			repeated = append(repeated, s.ID)
		} else {
			rest = append(rest, s.ID)
		}
	}
	if len(repeated) < over && u.m.settings.OverLimit == Refuse {
		return nil, nil, fmt.Errorf("%w: %d are allowed", ErrTooMany, limit)
	}
	return all, slices.Concat(repeated, rest)[:over], nil
}

// findDead returns the IDs of the listed sessions that have ended. One that cannot be read counts as live.
func (u UserIndex) findDead(ctx context.Context, listed []proto.UserSession) []string {
	dead := make([]string, len(listed))
	var reads errgroup.Group
	reads.SetLimit(maxChecking)
	for i, s := range listed {
		reads.Go(func() error {
			if _, err := u.m.read(ctx, u.m.key(s.ID), record.Session); errors.Is(err, ErrNotFound) {
				dead[i] = s.ID
			}
			return nil
		})
	}
	_ = reads.Wait() // always nil
	return slices.DeleteFunc(dead, func(id string) bool { return id == "" })
}

// pruneLater checks a few of a user's sessions in the background, and unlists those that have ended.
func (u UserIndex) pruneLater(name string, listed []proto.UserSession) {
	if len(listed) == 0 {
		return
	}
	u.m.Background(record.WriteTimeout, func(ctx context.Context) {
		rand.Shuffle(len(listed), func(i, j int) { listed[i], listed[j] = listed[j], listed[i] })
		if dead := u.findDead(ctx, listed[:min(len(listed), checkedPerLogin)]); len(dead) > 0 {
			_ = u.unlist(ctx, name, dead...) // on failure, a later login prunes them
		}
	})
}

// without removes the sessions with the given IDs from listed, in place.
func without(listed []proto.UserSession, ids ...string) []proto.UserSession {
	return slices.DeleteFunc(listed, func(s proto.UserSession) bool { return slices.Contains(ids, s.ID) })
}

// unlist removes sessions from a user's list.
func (u UserIndex) unlist(ctx context.Context, name string, ids ...string) error {
	_, err := u.update(ctx, name, func(p *proto.User) error {
		p.Sessions = without(p.Sessions, ids...)
		return nil
	})
	return err
}

// unlistLater asynchronously removes a dead session from its user's list. On failure, the session is pruned later.
func (u UserIndex) unlistLater(ended *revision) {
	if name := ended.User; name != "" {
		u.m.Background(record.WriteTimeout, func(ctx context.Context) { _ = u.unlist(ctx, name, ended.key.ID) })
	}
}

// stage is like update, as part of a transaction.
func (u UserIndex) stage(ctx context.Context, tx *txn, name string, change func(*proto.User) error) error {
	var old *userRecord
	base, err := u.m.users.Get(ctx, u.key(name), record.Want{Level: tx.Level})
	switch {
	case err == nil:
		old = base.Value
	case !errors.Is(err, store.ErrNotFound):
		return err
	}
	write, err := u.revise(old, change)
	if err != nil {
		return err
	}
	write.Key, write.Base = u.key(name), base
	record.Stage(tx.Txn, u.m.users, *write)
	return nil
}

// update modifies a user record. change must be idempotent, because it may be called again after its result was
// applied.
func (u UserIndex) update(ctx context.Context, name string, change func(*proto.User) error) (*proto.User, error) {
	saved, err := u.m.users.Update(ctx, u.key(name), func(old *userRecord) (*record.Write[*userRecord], error) {
		return u.revise(old, change)
	})
	if err != nil {
		return nil, err
	}
	return saved.User, nil
}

// revise returns the write, without Key and Base, that applies change to a user record. old is nil if there is none.
func (u UserIndex) revise(old *userRecord, change func(*proto.User) error) (*record.Write[*userRecord], error) {
	next := &proto.User{}
	if old != nil {
		next = old.Clone()
	}
	if old != nil && old.corrupt { // the epoch is lost, but a new version exceeds it
		u.revoke(next)
	}
	if err := change(next); err != nil {
		return nil, err
	}
	next.Version = u.m.records.Clock.Next(next.Version)
	encoded := next.Encode()
	return &record.Write[*userRecord]{
		Value: &userRecord{User: next, size: len(encoded)}, Encoded: encoded, TTL: store.Forever,
	}, nil
}

// get returns a user's record, which is empty if the user has no sessions.
func (u UserIndex) get(ctx context.Context, name string, want record.Want) (*userRecord, error) {
	entry, err := u.m.users.Get(ctx, u.key(name), want)
	if errors.Is(err, store.ErrNotFound) {
		return &userRecord{User: &proto.User{}}, nil
	}
	if err != nil {
		return nil, err
	}
	return entry.Value, nil
}

// revoked reports whether the session was revoked by RevokeAll.
func (u UserIndex) revoked(ctx context.Context, r *revision, want record.Want) (bool, error) {
	if r.User == "" || r.End != nil { // an alias ends with its successor
		return false, nil
	}
	known, err := u.get(ctx, r.User, record.Want{Level: want.Level, Arrived: want.Arrived})
	if err == nil && known.corrupt { // a login may have replaced the corrupt record since
		known, err = u.get(ctx, r.User, record.Want{Level: Latest})
	}
	if err != nil {
		return false, err
	}
	return known.revokes(r.UserEpoch), nil
}

func (u UserIndex) key(name string) proto.Key {
	return proto.NewKey(u.m.tenant, proto.KindUser, name)
}
