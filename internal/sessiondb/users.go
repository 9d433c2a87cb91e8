package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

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
	// checkedWhenFull replaces checkedPerLogin when the list is full. Finding an expired session avoids evicting a live
	// one.
	checkedWhenFull = 100
	// clearTimeout bounds the deletion of revoked sessions from the store.
	clearTimeout = time.Minute
	// bindingTime is the grace period during which a listed session may be missing from the store, since a login lists
	// a session before saving it.
	bindingTime = time.Minute
)

// UserIndex maps each user of a tenant to that user's sessions. It enforces Settings.MaxSessions, and revokes all
// sessions of a user with one write by incrementing the epoch in the user's record.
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
			if u.m.records.Now().Sub(listed.Bound) > bindingTime {
				dead = append(dead, listed.ID)
			}
		case err != nil:
			return nil, err
		case s.record.Successor == nil: // a rotated session is also listed under its new ID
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
		p.Epoch++
		p.Sessions = nil
		return nil
	})
	if err != nil {
		return nil, err
	}
	u.m.watches.wake(u.key(name))
	u.m.Background(clearTimeout, func(ctx context.Context) { u.clear(ctx, ended) })
	return u.m.records.Confirm(ctx, proto.Invalidate{Key: u.key(name), Version: revoked.Version}), nil
}

// clear deletes the records of revoked sessions by reading them: get deletes a revoked session and publishes the event.
// It is best effort. A missed session is still invalid, and is removed on its next read or when it expires.
func (u UserIndex) clear(ctx context.Context, ended []proto.UserSession) {
	for _, s := range ended {
		if u.m.writeBehind.closing.Err() != nil {
			return
		}
		if _, err := u.m.read(ctx, u.m.key(s.ID), record.Session); errors.Is(err, store.ErrUnavailable) {
			return
		}
	}
}

// binding is a session that a login is adding to its user's list.
type binding struct {
	name    string
	secret  Secret
	session proto.UserSession
	epoch   uint64 // the user's epoch when the session was added
	listed  bool

	replaces string // the pre-login session ID, if any
	// replaced and overLimit are the sessions that bind removed from the list. They stay valid until the new session is
	// saved.
	replaced, overLimit []proto.UserSession
	abandoned           []string // IDs used by earlier save attempts

	relisting sync.WaitGroup // see relist
}

// useSecret changes the secret and the ID of the session.
func (b *binding) useSecret(secret Secret) {
	b.secret = secret
	b.session.ID = secret.ID()
}

// without removes the session of b from listed, under all of its IDs. The session inherits its pre-login label.
func (b *binding) without(listed []proto.UserSession) []proto.UserSession {
	return slices.DeleteFunc(listed, func(s proto.UserSession) bool {
		if s.ID == b.replaces {
			b.session.Label = cmp.Or(b.session.Label, s.Label)
			b.replaced = []proto.UserSession{s}
		}
		return s.ID == b.replaces || s.ID == b.session.ID || slices.Contains(b.abandoned, s.ID)
	})
}

// bind adds a session to its user's list. The caller must then save the session, and call bound on success or unbind on
// failure.
func (u UserIndex) bind(ctx context.Context, b *binding) error {
	known, err := u.get(ctx, b.name, record.Want{})
	if err != nil {
		return err
	}
	gone := map[string]bool{}
	for _, id := range u.findDead(ctx, known.Sessions) {
		gone[id] = true
	}
	edited, err := u.update(ctx, b.name, func(p *proto.User) error {
		p.Sessions = slices.DeleteFunc(b.without(p.Sessions), func(s proto.UserSession) bool { return gone[s.ID] })
		if over := len(p.Sessions) + 1 - u.m.settings.MaxSessions; over > 0 {
			if u.m.settings.OverLimit == Refuse {
				return fmt.Errorf("%w: %d are allowed", ErrTooMany, u.m.settings.MaxSessions)
			}
			// Append, because an earlier ambiguous attempt may have removed other sessions.
			b.overLimit = append(b.overLimit, p.Sessions[:over]...)
			p.Sessions = slices.Clone(p.Sessions[over:])
		}
		p.Sessions = append(p.Sessions, b.session)
		return nil
	})
	if err != nil {
		return fmt.Errorf("binding the session to its user: %w", err)
	}
	b.epoch, b.listed = edited.Epoch, true
	b.overLimit = slices.DeleteFunc(b.overLimit, func(s proto.UserSession) bool { return lists(edited, s.ID) })
	return nil
}

// findDead checks a sample of a user's sessions, and returns the IDs of those that have ended.
func (u UserIndex) findDead(ctx context.Context, all []proto.UserSession) (dead []string) {
	for _, listed := range u.sample(all) {
		_, err := u.m.Load(ctx, listed.ID, LoadOptions{Passive: true})
		if errors.Is(err, ErrNotFound) && u.m.records.Now().Sub(listed.Bound) > bindingTime {
			dead = append(dead, listed.ID)
		}
	}
	return dead
}

// sample picks random listed sessions for a login to check for expiry. It picks more if the list is full, and all of
// them if the login would otherwise be rejected.
func (u UserIndex) sample(all []proto.UserSession) []proto.UserSession {
	some := checkedPerLogin
	if len(all) >= u.m.settings.MaxSessions {
		some = checkedWhenFull
		if u.m.settings.OverLimit == Refuse {
			some = len(all)
		}
	}
	if len(all) <= some {
		return all
	}
	drawn := make([]proto.UserSession, some)
	for i := range drawn {
		drawn[i] = all[rand.IntN(len(all))]
	}
	return drawn
}

func lists(p *proto.User, id string) bool {
	return slices.ContainsFunc(p.Sessions, func(s proto.UserSession) bool { return s.ID == id })
}

// bound evicts the sessions over the limit once the new session is saved. If a delete fails, the remaining sessions are
// relisted for the next login to evict.
func (u UserIndex) bound(ctx context.Context, b *binding) {
	for i, s := range b.overLimit {
		if _, err := u.m.Delete(ctx, s.ID); err != nil {
			u.relist(b, b.overLimit[i:], "")
			return
		}
	}
}

// unbind reverts bind after the save failed with err, so that a failed login evicts no session. It runs in the
// background, like relist.
func (u UserIndex) unbind(b *binding, err error) {
	if !b.listed {
		return
	}
	back, unsaved := b.overLimit, b.session.ID
	if !errors.Is(err, ErrGone) {
		back = slices.Concat(back, b.replaced)
	}
	if errors.Is(err, ErrOutcomeUnknown) {
		unsaved = ""
	}
	u.relist(b, back, unsaved)
}

// relist fixes up a user's list after a login. It removes the session with ID off, if any, and restores the sessions in
// back unless they have since been revoked. It runs in the background; wait for b.relisting if the result matters.
func (u UserIndex) relist(b *binding, back []proto.UserSession, off string) {
	b.relisting.Add(1)
	if !u.m.Background(record.WriteTimeout, func(ctx context.Context) {
		defer b.relisting.Done()
		// On failure, the list may omit a live session, or keep a dead one until it is next pruned.
		_, _ = u.update(ctx, b.name, func(p *proto.User) error {
			p.Sessions = slices.DeleteFunc(p.Sessions, func(s proto.UserSession) bool {
				return s.ID == off || slices.Contains(b.abandoned, s.ID)
			})
			for _, s := range back {
				if p.Epoch == b.epoch && !lists(p, s.ID) {
					p.Sessions = append(p.Sessions, s)
				}
			}
			sortByLogin(p)
			return nil
		})
	}) {
		b.relisting.Done()
	}
}

// unlist removes sessions from a user's list.
func (u UserIndex) unlist(ctx context.Context, name string, ids ...string) error {
	_, err := u.update(ctx, name, func(p *proto.User) error {
		p.Sessions = slices.DeleteFunc(p.Sessions, func(s proto.UserSession) bool { return slices.Contains(ids, s.ID) })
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

// errListed aborts an update that has nothing to add.
var errListed = errors.New("the session is listed, or was revoked")

// repair restores a live session to its user's list. A login unlists the sessions it replaces before saving the new
// one, so a crash in between leaves them alive but unlisted.
func (u UserIndex) repair(ctx context.Context, live *revision) {
	name, id := live.User, live.key.ID
	if name == "" {
		return
	}
	if known, err := u.get(ctx, name, record.Want{Level: Local}); err != nil || lists(known.User, id) {
		return
	}
	if newest, err := u.m.read(ctx, live.key, Latest); err != nil || newest.Value.Successor != nil {
		return // gone or rotated
	}
	_, _ = u.update(ctx, name, func(p *proto.User) error { // on failure the next touch retries
		if lists(p, id) || p.Epoch > live.UserEpoch {
			return errListed
		}
		p.Sessions = append(p.Sessions, proto.UserSession{ID: id, Bound: live.Created})
		sortByLogin(p)
		return nil
	})
}

// sortByLogin sorts the sessions by login time, oldest first.
func sortByLogin(p *proto.User) {
	slices.SortStableFunc(p.Sessions, func(a, b proto.UserSession) int { return a.Bound.Compare(b.Bound) })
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
	if old != nil && old.corrupt { // the epoch is lost; a version exceeds any epoch, so this revokes all sessions
		next.Epoch = uint64(u.m.records.Clock.Next(0))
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
	if r.User == "" {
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
