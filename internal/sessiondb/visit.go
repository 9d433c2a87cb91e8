package sessiondb

import (
	"context"
	"errors"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// This file holds the operations on behalf of a visitor's request, which package session builds on.

// Callbacks is how the manager calls back into an HTTP request that has a session. Package session implements it.
type Callbacks interface {
	// Tick is called periodically while the request is tracked; see [Manager.Track]. It must not block.
	Tick()
	// LateChange is called for each change to a sealed view; see [Session.Seal].
	LateChange()
}

// StartVisit is like Start, but caps the idle timeout until the visitor returns with the cookie, even if space is not
// scarce.
func (m *Manager) StartVisit(draft Draft) (*Session, error) {
	s, err := m.Start(draft)
	if err == nil {
		s.view.Record.FirstIdle = m.firstIdle()
	}
	return s, err
}

// Open returns the session of a cookie for [Manager.Rotate]. If there is none, it returns a view on which only a login
// succeeds.
func (m *Manager) Open(ctx context.Context, token Token, opts LoadOptions) (*Session, error) {
	s, err := m.LoadCookie(ctx, new(Session), token, opts)
	if errors.Is(err, rules.ErrNotFound) {
		return m.Start(Draft{Replaces: token.Secret.ID(), Proof: opts.Proof})
	}
	if err == nil {
		// The application never sees what Open has read, so only its earlier reads can have told it the user.
		s.view.Origin = rules.ParseOrigin(opts.Proof)
	}
	return s, err
}

// LoadCookie loads the session of a cookie into spare, which must be empty, and returns it. The view may be hidden; see
// [Session.Hide]. LoadCookie does not record the access; see [Manager.Touch].
func (m *Manager) LoadCookie(ctx context.Context, spare *Session, token Token, opts LoadOptions) (*Session, error) {
	opts.After = max(opts.After, token.Version)
	opts.Passive = true
	opts.visits = true
	opts.ByCookie = false
	s, err := m.loadInto(ctx, spare, token.Secret.ID(), opts)
	if err != nil {
		return nil, err
	}
	// The request began after its cookie was issued, unless that version is from a wrong clock.
	began := rules.Moment(max(opts.Began, token.Version), opts.Began.Time())
	unbound := s.view.Base.Value.Unbound
	if opts.Began != 0 && began < unbound && !rules.InFuture(unbound, m.sessions.sharedNow()) {
		// The request began before the user changed in place, but loads only now. It must not save into the new user's
		// session, just as if it had loaded earlier.
		s.view.Access = rules.MayRead
	}
	s.view.Secret, s.remember = token.Secret, token.Remember
	return s, nil
}

// Held returns the lease under which the view was loaded, or nil. Call it before the view is shared.
func (s *Session) Held() *Lease { return s.lease }

// UnderOldID reports whether the ID of the view was no longer current at its last load or save.
func (s *Session) UnderOldID() bool { return s.baseRecord().End != nil }

// Saved reports whether the session has ever been saved.
func (s *Session) Saved() bool { return s.stored() != nil }

// Touch records an access to a saved session at now.
func (m *Manager) Touch(s *Session, now time.Time) { m.sessions.touches.touch(s.stored(), now) }

// KeepAlive is like Touch, but only if the session is about to expire.
func (m *Manager) KeepAlive(s *Session, now time.Time) { m.sessions.touches.keepAlive(s.stored(), now) }

// KeepLatestAlive is like KeepAlive for the latest revision, whose idle timeout another request may have shortened. If
// that is not cached, it is read in the background.
func (m *Manager) KeepLatestAlive(s *Session, now time.Time) {
	base := s.stored()
	if entry, ok := m.sessions.table.Peek(base.Value.Key); ok {
		m.sessions.touches.keepAlive(entry, now)
		return
	}
	if s.ended.Load() == base {
		return
	}
	m.Background(TickEvery, func(ctx context.Context) {
		entry, err := m.sessions.read(ctx, base.Value.Key, Local)
		switch {
		case errors.Is(err, rules.ErrNotFound), err == nil && !entry.Value.IsLive():
			s.ended.Store(base)
		case err == nil:
			m.sessions.touches.keepAlive(entry, now)
		}
	})
}

// Adopt takes over a sticky session whose owner has stopped serving, so that the load balancer routes the session's
// further requests to this node. On failure, the next request tries again.
func (m *Manager) Adopt(ctx context.Context, s *Session) {
	if !m.settings.Sticky || s.lease != nil || s.view.Record.End != nil ||
		s.Route() == m.records.Node || m.opts.Serving(s.Route()) {
		return
	}
	next := m.rules().NextRecord(s.view.Base.Value)
	next.Route = m.records.Node
	next.FirstIdle = 0
	next.LastAccess = rules.Later(next.LastAccess, m.records.Skew.Now().Latest)
	touched := proto.Touched{Key: s.view.Base.Value.Key, Version: next.Version}
	if adopted, err := m.sessions.rewrite(ctx, entryOf(s.view.Base), next, touched); err == nil {
		s.view.Base, s.view.Record = forRules(adopted), adopted.Value.Session
	}
}

// Outdated reports whether the client needs a new cookie: either the cookie names another node as the session's owner,
// or its version is ahead of the store's and would force a store read on every request.
func (m *Manager) Outdated(s *Session, token Token, level Level) bool {
	moved := m.settings.Sticky && s.Route() == m.records.Node && token.Route != m.records.Node
	return moved || level != Local && token.Version > s.Version()
}

// CheckNotReplaced returns ErrReplaced, as a Commit with save would, if s must not be created: a login has replaced the
// ID in its [Draft.Replaces], and the cookie of s would overwrite that of the login. began is as in LoadOptions.
func (m *Manager) CheckNotReplaced(ctx context.Context, s *Session, began proto.Version, save Request) error {
	req := s.fork().propose(Login{Request: save})
	old, err := m.Load(ctx, req.View.Draft.Replaces, LoadOptions{Passive: true, Lazy: true, Began: began})
	// A locked path sees no session in an alias.
	if errors.Is(err, rules.ErrReplaced) || (err == nil && old.UnderOldID()) {
		return m.lose(&req, rules.ErrReplaced)
	}
	return nil // a store error will also fail the creation
}

// Rotated reports whether the session has been rotated, or has ceased to exist, since s was loaded. If so, do not send
// a cookie for s: its old secret would overwrite the new cookie and log the user out.
//
// Rotated reads the store only if another node has just modified the session. It returns false if the store is
// unavailable.
func (m *Manager) Rotated(ctx context.Context, s *Session) bool {
	base, known := s.stored(), s.baseRecord()
	if base == nil || known.End != nil {
		return base != nil
	}
	entry, ok := m.sessions.table.Peek(base.Value.Key)
	if !ok || entry.Value.Version < known.Version || m.sessions.outdated(entry) {
		want := m.sessions.want(record.Session)
		want.After = known.Changed
		var err error
		if entry, err = m.sessions.fetch(ctx, base.Value.Key, want); err != nil {
			return errors.Is(err, rules.ErrNotFound)
		}
	}
	return !entry.Value.IsLive() || entry.Value.Nonce != known.Nonce
}

// Background runs do asynchronously, to keep a session alive. It returns false if too many such tasks are running or
// the manager is closed.
func (m *Manager) Background(within time.Duration, do func(context.Context)) bool {
	return m.sessions.touches.writers.try(within, do)
}

// Lock locks the session behind s in the middle of a request. The unsaved changes are validated as for a save with
// that response, and what is not dropped stays unsaved. s then shows the latest revision, and has no reads.
func (m *Manager) Lock(ctx context.Context, s *Session, response rules.Response) (*Lease, error) {
	fork := s.fork()
	before := fork.view
	if before.Access == rules.MayRead {
		return nil, before.Base.Value.Gone()
	}
	lease, err := m.Locker().Acquire(ctx, before.ID, LeaseOptions{After: before.Record.Changed, Proof: fork.Proof()})
	if err != nil {
		return nil, goneIfNotFound(err)
	}
	var v rules.Verdict
	if before.HasChanges() {
		req := fork.propose(Login{Request: Request{Response: response, Action: actions.IsAction(response.Method)}})
		v, err = m.rules().ValidateLock(&req, lease.session.view.Base)
		m.noteRace(&req, entryOf(lease.session.view.Base), &v.Result, err)
	}
	if err != nil {
		_ = lease.Release(ctx) // on failure the lease expires
		return nil, err
	}
	fork.view.AdvanceLock(lease.session.view.Base, v)
	fork.lease = lease
	s.join(fork, before)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view.Reads = rules.Reads{}
	return lease, nil
}
