package archive

import (
	"context"
	"errors"
	"time"

	"klatch/internal/cli/bulk"
	"klatch/internal/membership/identity"
	"klatch/internal/sessiondb/users"
	"klatch/internal/storage/encryption"
	"klatch/proto"
	"klatch/store"
)

// login tells the uses of one session ID apart. A later use has a higher created or unbound.
type login struct {
	version proto.Version
	created int64 // in Unix milliseconds
	unbound proto.Version
}

func loginOf(s *proto.Session) login {
	return login{version: s.Version, created: s.Created.UnixMilli(), unbound: s.Unbound}
}

// backupSession is what a restore keeps in memory of a backup's live session.
type backupSession struct {
	login
	user, application string
	userEpoch         uint64
	tenantEpoch       proto.Version
	loggedIn          proto.Version
	idle              time.Duration
	expired           bool
	// storedSince is a time such that a store that had all records then would still have the session, unless it has
	// ended there. A store that has missed the session's latest use may have let it expire.
	storedSince time.Time
}

// addSession notes a record of the backup if it is a live session. value is its plaintext.
func (c *contents) addSession(one bulk.Record, value []byte, now time.Time) {
	if one.Key.Kind != proto.KindSession {
		return
	}
	s, err := proto.DecodeSession(value)
	if err != nil || s.End != nil {
		return
	}
	session := backupSession{
		login: loginOf(s), user: s.User, application: s.Application.String(), userEpoch: s.UserEpoch,
		tenantEpoch: s.TenantEpoch, loggedIn: proto.VersionAt(s.LoggedIn()), idle: s.Idle,
		expired: !one.Expires.IsZero() && one.Expires.Before(now), storedSince: s.Version.Time(),
	}
	if s.Idle == 0 || s.LoggedIn().Add(s.Idle).After(now) {
		session.storedSince = s.LoggedIn()
	}
	c.sessions[one.Key] = session
	c.tenants[one.Key.Tenant] = true
}

func (s backupSession) userKey(tenant string) proto.Key {
	return proto.NewKey(tenant, proto.KindUser, s.user)
}

// storedSession is what the store has under the ID of a backup's session. It is zero if that is unreadable.
type storedSession struct {
	login
	unused time.Duration // for how long before its end
	ended  bool
}

// supersedes reports whether the backup's session has been logged out, or has got another ID or another user.
func (s storedSession) supersedes(old backupSession) bool {
	switch {
	case s.created != old.created:
		return s.created > old.created
	case s.ended:
		// An expiry is no logout. The backup's session has expired too, unless it was used in another store.
		return old.idle == 0 || s.unused < old.idle
	}
	return s.unbound > old.unbound
}

// replaced is what a store has of the sessions of a backup, and of the records that can revoke them.
type replaced struct {
	sessions map[proto.Key]storedSession
	users    map[proto.Key]*proto.User // without their lists; nil if unreadable
	epochs   map[string]proto.Version  // by tenant
	tenants  map[string]proto.TenantState
}

// survey reads a store.
func survey(ctx context.Context, to *target, keys encryption.Keys, content contents) (*replaced, error) {
	s := &replaced{
		sessions: map[proto.Key]storedSession{}, users: map[proto.Key]*proto.User{},
		epochs: map[string]proto.Version{}, tenants: map[string]proto.TenantState{},
	}
	if len(content.sessions) == 0 {
		return s, nil
	}
	var skipped error
	err := identity.Retry(ctx, func() (err error) {
		skipped, err = scan(ctx, to.Store, func(one bulk.Record) error {
			s.add(one, keys, content)
			return nil
		})
		return err
	})
	if errors.Is(err, errors.ErrUnsupported) { // no backup of such a store exists, so it has had no session of one
		return s, nil
	}
	if err == nil && skipped != nil {
		err = s.addCorrupt(ctx, to, content)
	}
	return s, err
}

func (s *replaced) add(one bulk.Record, keys encryption.Keys, content contents) {
	key := one.Key
	_, isSession := content.sessions[key]
	switch {
	case isSession:
		s.sessions[key] = storedSession{}
	case key.Kind == proto.KindUser && content.keys[key]:
		s.users[key] = nil
	case key != proto.TenantEpochKey(key.Tenant) && key.Kind != proto.KindTenant:
		return
	}
	value, err := keys.Decrypt(key, one.Value)
	if err != nil {
		return
	}
	decoded, err := proto.Decode(key, value)
	if err != nil {
		return
	}
	switch r := decoded.(type) {
	case *proto.Session:
		stored := storedSession{login: loginOf(r), ended: r.End != nil}
		if stored.ended {
			stored.unused = r.End.At.Time().Sub(r.LastAccess)
		}
		s.sessions[key] = stored
	case *proto.User:
		r.Sessions = nil
		s.users[key] = r
	case *proto.TenantEpoch:
		s.epochs[key.Tenant] = r.Version
	case *proto.TenantLog:
		s.addTenants(r.Recent)
	case *proto.TenantShard:
		s.addTenants(r.Tenants)
	}
}

func (s *replaced) addTenants(tenants []*proto.Tenant) {
	for _, t := range tenants {
		s.tenants[t.Space()] = max(s.tenants[t.Space()], t.State) // a tenant never returns to an earlier state
	}
}

// addCorrupt adds the records that a scan has skipped. A session that is corrupt is lost, and has not ended.
func (s *replaced) addCorrupt(ctx context.Context, to *target, content contents) error {
	for key := range content.keys {
		_, isSession := content.sessions[key]
		_, seenSession := s.sessions[key]
		_, seenUser := s.users[key]
		if (!isSession && key.Kind != proto.KindUser) || seenSession || seenUser {
			continue
		}
		switch absent, err := isAbsent(ctx, to, key); {
		case err != nil:
			return err
		case absent:
		case isSession:
			s.sessions[key] = storedSession{}
		default:
			s.users[key] = nil
		}
	}
	return nil
}

// isAbsent reports whether a store lacks a record that its scan has not shown, rather than being unable to read it.
func isAbsent(ctx context.Context, s store.Store, key proto.Key) (bool, error) {
	err := identity.Retry(ctx, func() error {
		_, err := s.Get(ctx, key)
		return err
	})
	if errors.Is(err, store.ErrNotFound) {
		return true, nil
	}
	_, err = bulk.Split(err)
	return false, err
}

func (s *replaced) hasTenant(space string) bool {
	state, known := s.tenants[space]
	return space == proto.DefaultTenant || (known && state == proto.TenantLive)
}

// continues reports whether the store has some of the backup's sessions, and none in an earlier state.
func (s *replaced) continues(content contents) (shares bool) {
	for key, stored := range s.sessions {
		if stored.version == 0 {
			continue
		}
		if stored.version < content.sessions[key].version {
			return false
		}
		shares = true
	}
	return shares
}

// revokes reports whether a later revocation of its user or its tenant ends a session. had means that the store has had
// the session. Otherwise it may have begun in another store, after that revocation.
func (s *replaced) revokes(tenant string, session backupSession, had bool) bool {
	follows := func(revocation proto.Version) bool { return had || revocation > session.loggedIn }
	if epoch := s.epochs[tenant]; epoch > session.tenantEpoch && follows(epoch) {
		return true
	}
	if session.user == "" {
		return false
	}
	user, present := s.users[session.userKey(tenant)]
	switch {
	case !present: // the record of a user who has no sessions left expires
		return had
	case user == nil || user.Epoch <= session.userEpoch:
		return false
	}
	return follows(proto.Version(user.Epoch)) && users.Revokes(user, session.application, session.userEpoch)
}

// hidesLogoutOf reports whether the record of a session, or that of its user, is unreadable.
func (s *replaced) hidesLogoutOf(key proto.Key, session backupSession) bool {
	user, present := s.users[session.userKey(key.Tenant)]
	return s.sessions[key].version == 0 || (present && user == nil)
}
