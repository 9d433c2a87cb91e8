package sessiondb

import (
	"context"
	"errors"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/proto"
)

// This file holds the operations on behalf of a visitor's request, which package session builds on.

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
// [Session.Hide]. LoadCookie does not record the access; see [inflight.Keeper.Touch].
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
	if opts.Began != 0 && began < unbound && !rules.InFuture(unbound, m.Sessions.SharedNow()) {
		// The request began before the user changed in place, but loads only now. It must not save into the new user's
		// session, just as if it had loaded earlier.
		s.view.Access = rules.MayRead
	}
	s.view.Secret, s.remember = token.Secret, token.Remember
	return s, nil
}

// Adopt takes over a sticky session whose owner has stopped serving, so that the load balancer routes the session's
// further requests to this node. On failure, the next request tries again.
func (m *Manager) Adopt(ctx context.Context, s *Session) {
	if !m.Settings.Sticky || s.lease != nil || s.view.Record.End != nil ||
		s.Route() == m.Records.Node || m.opts.Serving(s.Route()) {
		return
	}
	next := m.Rules().NextRecord(s.view.Base.Value)
	next.Route = m.Records.Node
	next.FirstIdle = 0
	next.LastAccess = rules.Later(next.LastAccess, m.Records.Skew.Now().Latest)
	touched := proto.Touched{Key: s.view.Base.Value.Key, Version: next.Version}
	if adopted, err := m.Sessions.Rewrite(ctx, table.EntryOf(s.view.Base), next, touched); err == nil {
		s.view.Base, s.view.Record = table.ForRules(adopted), adopted.Value.Session
	}
}

// Outdated reports whether the client needs a new cookie: either the cookie names another node as the session's owner,
// or its version is ahead of the store's and would force a store read on every request.
func (m *Manager) Outdated(s *Session, token Token, level Level) bool {
	moved := m.Settings.Sticky && s.Route() == m.Records.Node && token.Route != m.Records.Node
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
	base, known := s.Stored(), s.Record()
	if base == nil || known.End != nil {
		return base != nil
	}
	entry, ok := m.Sessions.Handle.Peek(base.Value.Key)
	if !ok || entry.Value.Version < known.Version || m.Sessions.Outdated(entry) {
		want := m.Sessions.Want(record.Session)
		want.After = known.Changed
		var err error
		if entry, err = m.Sessions.Fetch(ctx, base.Value.Key, want); err != nil {
			return errors.Is(err, rules.ErrNotFound)
		}
	}
	return !entry.Value.IsLive() || entry.Value.Nonce != known.Nonce
}
