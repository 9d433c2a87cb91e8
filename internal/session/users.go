package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// OverLimit says what a login does if the user has Settings.MaxSessions sessions already.
type OverLimit uint8

const (
	// DropOldest ends the oldest session.
	DropOldest OverLimit = iota
	// Refuse lets the login fail with ErrTooMany.
	Refuse
)

const (
	maxUserBytes  = 256
	maxLabelBytes = 256
	// maxListed is the highest value of Settings.MaxSessions, because one record lists all sessions of a user.
	defaultMaxSessions = 1000
	maxListed          = 10_000
	// checkedPerLogin is how many listed sessions a login checks, to remove the expired ones from the list. A login adds one
	// session and can remove four, so the list does not fill with expired sessions.
	checkedPerLogin = 4
	// checkedWhenFull is how many sessions a login checks if the list is full. If the login finds an expired session, it removes
	// this session from the list and does not have to end a live one.
	checkedWhenFull = 100
	// clearTimeout limits how long the node may take to remove revoked sessions from the store.
	clearTimeout = time.Minute
	// bindingTime is how long a listed session may be missing in the store. A login lists a session first, and saves it after
	// that.
	bindingTime = time.Minute
)

// UserIndex maps each user of a tenant to that user's sessions. It enforces Settings.MaxSessions, and revokes all
// sessions of a user with one write by incrementing the epoch in the user's record.
//
// A UserIndex is a small handle that is passed by value. It is safe for concurrent use.
type UserIndex struct{ m *Manager }

// Users returns the user index for the sessions of m.
func (m *Manager) Users() UserIndex { return UserIndex{m} }

// userRecord is the record of one user in the near cache. It lists the sessions of the user.
type userRecord struct {
	record  *proto.User
	size    int
	damaged bool // the stored record cannot be decoded
}

var _ record.Value = (*userRecord)(nil)

// Versions implements record.Value.
func (p *userRecord) Versions() (version, changed proto.Version) {
	return p.record.Version, p.record.Version
}

// Size implements record.Value.
func (p *userRecord) Size() int { return 2*p.size + 100 }

// Expired implements record.Value. The record never expires: it says which sessions are revoked.
func (p *userRecord) Expired(time.Time) bool { return false }

func decodeUser(_ proto.Key, data []byte) (*userRecord, error) {
	user, err := proto.DecodeUser(data)
	return &userRecord{record: user, size: len(data)}, err
}

// corruptUser substitutes a record that revokes all sessions of the user, because the corrupt one may have revoked any of
// them. The next login replaces it.
func (m *Manager) corruptUser(error) (*userRecord, error) {
	m.corrupt.Add(1)
	return &userRecord{record: &proto.User{}, damaged: true}, nil
}

// Device is one live session of a user.
type Device struct {
	ID         string
	Label      string
	LoggedIn   time.Time // when the user logged in
	LastAccess time.Time // see Session.LastAccess
	Route      string    // the node that saved it last
}

// Devices returns the live sessions of a user, oldest first. Devices also removes expired sessions from the list.
func (u UserIndex) Devices(ctx context.Context, name string) ([]Device, error) {
	known, err := u.get(ctx, name, u.m.latest())
	if err != nil {
		return nil, err
	}
	devices := []Device{}
	var dead []string
	for _, listed := range known.Sessions {
		s, err := u.m.Load(ctx, listed.ID, LoadOptions{Passive: true})
		switch {
		case errors.Is(err, ErrCorrupt): // one damaged session must not hide the others
			devices = append(devices, Device{ID: listed.ID, Label: listed.Label, LoggedIn: listed.Bound, LastAccess: listed.Bound})
		case errors.Is(err, ErrNotFound):
			if u.m.records.Now().Sub(listed.Bound) > bindingTime {
				dead = append(dead, listed.ID)
			}
		case err != nil:
			return nil, err
		case s.record.Successor != nil: // skip the old id, because the session is also listed under its new id
		default:
			devices = append(devices, Device{ID: listed.ID, Label: listed.Label, LoggedIn: listed.Bound, LastAccess: s.LastAccess(), Route: s.Route()})
		}
	}
	if len(dead) > 0 {
		err = u.unlist(ctx, name, dead...)
	}
	return devices, err
}

// RevokeAll ends all sessions of a user on all nodes, with one write. Later logins are not affected. RevokeAll waits at most one
// second for all live nodes to confirm. It returns the names of the nodes that have not confirmed; see Delete.
func (u UserIndex) RevokeAll(ctx context.Context, name string) (unconfirmed []string, err error) {
	ctx, cancel := record.Detach(ctx)
	defer cancel()
	var ended []proto.UserSession
	revoked, err := u.update(ctx, name, func(p *proto.User) error {
		ended = append(ended, p.Sessions...) // append, because the store may have applied an earlier attempt
		p.Epoch++
		p.Sessions = nil
		return nil
	})
	if err != nil {
		return nil, err
	}
	u.m.background(clearTimeout, func(ctx context.Context) { u.clear(ctx, ended) })
	return u.m.records.Confirm(ctx, proto.Invalidate{Key: u.key(name), Version: revoked.Version}), nil
}

// clear deletes the records of revoked sessions. It reads each session with get, which deletes a revoked session and sends the
// event. If clear misses a record, the session is still invalid: the next read deletes the record, or the record expires.
func (u UserIndex) clear(ctx context.Context, ended []proto.UserSession) {
	for _, s := range ended {
		select {
		case <-u.m.writeBehind.closing:
			return
		default:
		}
		if _, err := u.m.get(ctx, u.m.key(s.ID), record.Want{Level: record.Session, Arrived: u.m.records.Now()}); errors.Is(err, store.ErrUnavailable) {
			return
		}
	}
}

// binding is a session that a login adds to the list of a user.
type binding struct {
	name    string
	secret  Secret // the secret of the session
	session proto.UserSession
	epoch   uint64 // the epoch of the user when the session was added
	listed  bool

	replaces string // the id of the session before the login, if any
	// replaced and overLimit are sessions that bind has removed from the list. They end only after the new session is saved.
	replaced, overLimit []proto.UserSession
	abandoned           []string // the ids that the session had in earlier attempts to save it
}

// bind adds a session to the list. After the session is saved, the caller must call bound. If the save fails, the caller must
// call unbind.
func (u UserIndex) bind(ctx context.Context, b *binding) error {
	known, err := u.get(ctx, b.name, record.Want{Level: record.Session, Arrived: u.m.records.Now()})
	if err != nil {
		return err
	}
	gone := map[string]bool{}
	for _, id := range b.abandoned {
		gone[id] = true
	}
	for _, listed := range u.sample(known.Sessions) {
		if _, err := u.m.Load(ctx, listed.ID, LoadOptions{Passive: true}); errors.Is(err, ErrNotFound) && u.m.records.Now().Sub(listed.Bound) > bindingTime {
			gone[listed.ID] = true
		}
	}
	edited, err := u.update(ctx, b.name, func(p *proto.User) error {
		p.Sessions = slices.DeleteFunc(p.Sessions, func(s proto.UserSession) bool {
			if s.ID == b.replaces {
				b.session.Label = cmp.Or(b.session.Label, s.Label)
				b.replaced = []proto.UserSession{s}
			}
			return gone[s.ID] || s.ID == b.replaces || s.ID == b.session.ID
		})
		if over := len(p.Sessions) + 1 - u.m.settings.MaxSessions; over > 0 {
			if u.m.settings.OverLimit == Refuse {
				return fmt.Errorf("%w: %d are allowed", ErrTooMany, u.m.settings.MaxSessions)
			}
			// Append, because an earlier attempt may have removed other sessions before the answer of the store was lost.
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

// sample returns the listed sessions that a login checks for expiry. sample chooses sessions at random. If the list is full, it
// returns more sessions. If the login would otherwise be refused, it returns all sessions.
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

// bound ends the sessions that are over the limit. Call it after the new session is saved. If a delete fails, bound puts the
// remaining sessions back on the list, and the next login ends them.
func (u UserIndex) bound(ctx context.Context, b *binding) {
	for i, s := range b.overLimit {
		if _, err := u.m.Delete(ctx, s.ID); err != nil {
			u.relist(b, b.overLimit[i:], "")
			return
		}
	}
}

// unbind undoes bind after the save has failed with err, because a failed login must not end another session. It works in the
// background, and closes undone at its end.
func (u UserIndex) unbind(b *binding, err error) (undone <-chan struct{}) {
	if !b.listed {
		nothing := make(chan struct{})
		close(nothing)
		return nothing
	}
	back, unsaved := b.overLimit, b.session.ID
	if !errors.Is(err, ErrGone) {
		back = slices.Concat(back, b.replaced)
	}
	if errors.Is(err, ErrOutcomeUnknown) {
		unsaved = ""
	}
	return u.relist(b, back, unsaved)
}

// relist corrects the list of a user after a login. off is the id of a session to remove, or empty. back are sessions to put on
// the list again. They stay off the list if RevokeAll has ended them since. relist works in the background, and closes done at its
// end.
func (u UserIndex) relist(b *binding, back []proto.UserSession, off string) <-chan struct{} {
	done := make(chan struct{})
	if !u.m.background(record.WriteTimeout, func(ctx context.Context) {
		defer close(done)
		// If the update fails, the list may miss a live session, or keep an ended session until the next check.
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
		close(done)
	}
	return done
}

// unlist removes sessions from the list of a user.
func (u UserIndex) unlist(ctx context.Context, name string, ids ...string) error {
	_, err := u.update(ctx, name, func(p *proto.User) error {
		p.Sessions = slices.DeleteFunc(p.Sessions, func(s proto.UserSession) bool { return slices.Contains(ids, s.ID) })
		return nil
	})
	return err
}

// unlistLater removes an ended session from the list in the background. If this fails, the next check of the list removes the
// session.
func (u UserIndex) unlistLater(ended *revision) {
	if name := ended.record.User; name != "" {
		u.m.background(record.WriteTimeout, func(ctx context.Context) { _ = u.unlist(ctx, name, ended.key.ID) })
	}
}

// errListed stops an update that has nothing to add to the list.
var errListed = errors.New("the session is listed, or was revoked")

// repair puts a live session back on the list of its user. A login takes the sessions that it replaces off the list before it
// saves the new one. If its node dies in between, they live on.
func (u UserIndex) repair(ctx context.Context, live *revision) {
	name, id := live.record.User, live.key.ID
	if name == "" {
		return
	}
	if known, err := u.get(ctx, name, record.Want{Level: record.Local}); err != nil || lists(known, id) {
		return
	}
	if newest, err := u.m.get(ctx, live.key, u.m.latest()); err != nil || newest.Value.record.Successor != nil {
		return // the session has ended, or has a new id
	}
	_, _ = u.update(ctx, name, func(p *proto.User) error { // if it fails, the next recorded access tries again
		if lists(p, id) || p.Epoch > live.record.UserEpoch {
			return errListed
		}
		p.Sessions = append(p.Sessions, proto.UserSession{ID: id, Bound: live.record.Created})
		sortByLogin(p)
		return nil
	})
}

// sortByLogin puts the oldest session first.
func sortByLogin(p *proto.User) {
	slices.SortStableFunc(p.Sessions, func(a, b proto.UserSession) int { return a.Bound.Compare(b.Bound) })
}

// update changes the record of a user. It may call change again although the store has applied the first call, so change must
// be safe to repeat.
func (u UserIndex) update(ctx context.Context, name string, change func(*proto.User) error) (*proto.User, error) {
	saved, err := u.m.users.Update(ctx, u.key(name), func(old *userRecord) (*record.Write[*userRecord], error) {
		next := &proto.User{}
		if old != nil {
			next = old.record.Clone()
		}
		if old != nil && old.damaged { // the epoch is lost. A version is higher than any epoch, so all old sessions end
			next.Epoch = uint64(u.m.records.Clock.Next(0))
		}
		if err := change(next); err != nil {
			return nil, err
		}
		next.Version = u.m.records.Clock.Next(next.Version)
		encoded := next.Encode()
		return &record.Write[*userRecord]{
			Value: &userRecord{record: next, size: len(encoded)}, Encoded: encoded, TTL: store.Forever, Durable: true,
		}, nil
	})
	if err != nil {
		return nil, err
	}
	return saved.record, nil
}

// get returns the record of a user. It is empty for a user without sessions.
func (u UserIndex) get(ctx context.Context, name string, want record.Want) (*proto.User, error) {
	copy, err := u.m.users.Get(ctx, u.key(name), want)
	if errors.Is(err, store.ErrNotFound) {
		return &proto.User{}, nil
	}
	if err != nil {
		return nil, err
	}
	return copy.Value.record, nil
}

// revoked reports whether the session was ended by RevokeAll.
func (u UserIndex) revoked(ctx context.Context, r *revision, want record.Want) (bool, error) {
	if r.record.User == "" {
		return false, nil
	}
	key := u.key(r.record.User)
	known, err := u.m.users.Get(ctx, key, record.Want{Level: want.Level, Arrived: want.Arrived})
	if err == nil && known.Value.damaged { // a login may have replaced the damaged record since
		known, err = u.m.users.Get(ctx, key, u.m.latest())
	}
	if errors.Is(err, store.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return known.Value.damaged || known.Value.record.Epoch > r.record.UserEpoch, nil
}

func (u UserIndex) key(name string) proto.Key {
	return proto.NewKey(u.m.tenant, proto.KindUser, name)
}
