package session

import (
	"context"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/browse"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/table"
	"klatch/internal/sessiondb/users"
	"klatch/internal/sessionhttp"
	"klatch/proto"
)

// Manager gives access to sessions by ID or by user. With the Manager that klatch.Node.Sessions returns, each method
// acts on the tenant of the HTTP request that its ctx belongs to; see klatch.Tenant. A Manager is safe for concurrent
// use.
type Manager sessionhttp.Handle

func tenantsOf(m *Manager) sessionhttp.Tenants { return (*sessionhttp.Handle)(m).Tenants() }

// LoadOptions control how a [Manager] accesses a session. With the zero value, a read may be served from the node's
// cache, and the access resets the idle timeout.
type LoadOptions struct {
	// After is the oldest acceptable version, typically from [Current.Version].
	After proto.Version
	// Latest reads from the store, so the result includes every write that it has committed.
	Latest bool
	// Passive leaves the idle timeout running. Use it for monitoring and maintenance.
	Passive bool
}

func loadOptions(o LoadOptions) sessiondb.LoadOptions {
	load := sessiondb.LoadOptions{After: o.After, Passive: o.Passive}
	if o.Latest {
		load.Level = sessiondb.Latest
	}
	return load
}

// Draft describes a session for [Manager.Create]. All fields are optional.
type Draft struct {
	Values map[string]any // encoded as JSON
	User   string         // at most 256 bytes
	Label  string         // see [Device]; at most 256 bytes

	// A zero timeout selects the node's setting, and [Never] disables the timeout.
	IdleTimeout, AbsoluteTimeout time.Duration
}

// Create stores a new session. It also returns the value for the session cookie, which contains the secret and cannot
// be retrieved later. Create fails with [ErrInvalid], [ErrTooLarge], [ErrTooMany], [ErrOutcomeUnknown] or a store
// error.
func (m *Manager) Create(ctx context.Context, draft Draft) (s *Session, cookie string, err error) {
	db, err := tenantsOf(m).OfContext(ctx)
	if err != nil {
		return nil, "", err
	}
	values := make(map[string]sessiondb.Value, len(draft.Values))
	for key, value := range draft.Values {
		if values[key], err = encodeValue(key, value); err != nil {
			return nil, "", err
		}
	}
	created, err := db.Create(ctx, sessiondb.Draft{
		Attributes: values, User: draft.User, Label: draft.Label,
		Idle: draft.IdleTimeout, Absolute: draft.AbsoluteTimeout,
	})
	if err != nil {
		return nil, "", err
	}
	return &Session{created}, created.Token().Cookie(), nil
}

// Load returns the session with the given ID. It fails with [ErrNotFound] or a store error.
func (m *Manager) Load(ctx context.Context, id string, opts LoadOptions) (*Session, error) {
	db, err := tenantsOf(m).OfContext(ctx)
	if err != nil {
		return nil, err
	}
	s, err := db.Load(ctx, id, loadOptions(opts))
	if err != nil {
		return nil, err
	}
	return &Session{s}, nil
}

// Update atomically applies change to the session with the given ID and returns the result. If a concurrent write gets
// in first, Update calls change again with the newer state, so change must have no side effects. If change returns an
// error, nothing is written and Update returns that error, wrapped.
func (m *Manager) Update(
	ctx context.Context, id string, opts LoadOptions, change func(*Session) error,
) (*Session, error) {
	db, err := tenantsOf(m).OfContext(ctx)
	if err != nil {
		return nil, err
	}
	s, err := db.Update(ctx, id, loadOptions(opts), sessiondb.Request{Passive: opts.Passive},
		func(s *sessiondb.Session) error { return change(&Session{s}) })
	if err != nil {
		return nil, err
	}
	return &Session{s}, nil
}

// UpdateLocked is like [Manager.Update], but calls change at most once, while holding the session's cluster-wide lock.
// Use it if change has side effects. Other writers wait in the meantime, and the lock is renewed automatically.
//
// If the lock is lost, the context passed to change is canceled with the cause [ErrLockLost], and nothing is written.
// UpdateLocked fails with [ErrLocked] if it cannot acquire the lock within the setting session.lock-wait. It is not
// reentrant: for a request's own session, use [Current.WithLock].
func (m *Manager) UpdateLocked(
	ctx context.Context, id string, opts LoadOptions, change func(context.Context, *Session) error,
) (*Session, error) {
	db, err := tenantsOf(m).OfContext(ctx)
	if err != nil {
		return nil, err
	}
	lease, err := db.Acquire(ctx, id, locks.Options{After: opts.After, Passive: opts.Passive})
	if err != nil {
		return nil, err
	}
	defer lease.Release(ctx) //nolint:errcheck // a no-op after a commit; on failure the lease expires

	locked, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		select {
		case <-lease.Lost():
			cancel(ErrLockLost)
		case <-locked.Done():
		}
	}()
	s := lease.Session
	if err := change(locked, &Session{s}); err != nil {
		return nil, err
	}
	if err := db.Commit(ctx, s, sessiondb.Request{Passive: opts.Passive, Release: true}); err != nil {
		return nil, err
	}
	return &Session{s}, nil
}

// Delete deletes the session with the given ID. It is not an error if there is none.
//
// Once Delete has deleted the session and returned nil, no node serves it. If a node does not acknowledge the deletion,
// for example because it has just crashed, Delete waits up to four seconds, until that node can no longer use its
// cache. If ctx ends during that wait, Delete returns the context's error although the session is deleted.
func (m *Manager) Delete(ctx context.Context, id string) error {
	db, err := tenantsOf(m).OfContext(ctx)
	if err != nil {
		return err
	}
	unconfirmed, err := db.Delete(ctx, id)
	if err != nil || len(unconfirmed) == 0 {
		return err
	}
	return db.Settle(ctx)
}

// List calls visit for every live session, in no particular order, and stops at the first error. It scans the store,
// so keep it off the request path. It returns [errors.ErrUnsupported] if the store cannot list its records.
func (m *Manager) List(ctx context.Context, visit func(*Session) error) error {
	db, err := tenantsOf(m).OfContext(ctx)
	if err != nil {
		return err
	}
	return browse.Of(db.Scope).List(ctx, func(e *table.Entry) error { return visit(&Session{sessiondb.View(e)}) })
}

// Device describes one session of a user, as shown on a "Your devices" page.
type Device struct {
	ID         string    // the session's ID
	Label      string    // a name that the user recognizes, such as "Firefox on Android"; may be empty
	LoggedIn   time.Time // when the session was bound to the user
	LastAccess time.Time // see [Session.LastAccess]
	Route      string    // the name of the node that last saved the session
}

// Devices returns the live sessions of user, oldest first.
func (m *Manager) Devices(ctx context.Context, user string) ([]Device, error) {
	db, err := tenantsOf(m).OfContext(ctx)
	if err != nil {
		return nil, err
	}
	listed, err := users.Of(db.Scope).Devices(ctx, user)
	devices := make([]Device, len(listed))
	for i, device := range listed {
		devices[i] = Device{
			ID: device.ID, Label: device.Label, LoggedIn: device.LoggedIn, LastAccess: device.LastAccess,
			Route: device.Route,
		}
	}
	return devices, err
}

// LogoutUser atomically ends all sessions of user, for example after a password change. Later logins are not affected.
// Like [Manager.Delete], it returns once no node can serve them.
//
// A request in flight that has loaded one of these sessions cannot log in as user again, because that would undo the
// logout. Only the request that ctx belongs to still can, so that a user who changes her password can stay logged in.
func (m *Manager) LogoutUser(ctx context.Context, user string) error {
	return m.LogoutUserIn(ctx, user)
}

// LogoutUserIn is like [Manager.LogoutUser], and also ends the sessions of user in the named applications. Use it where
// one program manages the accounts of others.
func (m *Manager) LogoutUserIn(ctx context.Context, user string, applications ...string) error {
	db, err := tenantsOf(m).OfContext(ctx)
	if err != nil {
		return err
	}
	proof := ""
	if caller := findCurrent(ctx); caller != nil {
		proof = stateOf(caller).proof()
	}
	unconfirmed, err := users.Of(db.Scope).LogoutUserIn(ctx, user, proof, applications)
	if err != nil || len(unconfirmed) == 0 {
		return err
	}
	return db.Settle(ctx)
}
