package sessiondb

import (
	"context"
	"math/rand/v2"

	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/proto"
)

// This file loads sessions under their locks; see package locks.

// Locked is a session together with its lease. Commit saves it under that lease.
type Locked struct {
	*locks.Lease
	Session *Session
}

// Locker returns the locker for the tenant's sessions.
func (m *Manager) Locker() locks.Locker { return locks.Locker{Table: m.locks, Scope: m.Scope} }

// Acquire is [locks.Locker.Acquire] for a request of this node, and returns the session's latest state.
func (m *Manager) Acquire(ctx context.Context, id string, opts locks.Options) (*Locked, error) {
	lease, entry, err := m.Locker().Acquire(ctx, id, opts)
	if err != nil {
		return nil, err
	}
	s, err := m.lockedView(ctx, id, entry, opts)
	if err != nil {
		_ = lease.Release(ctx) // on failure the lease expires
		return nil, err
	}
	s.lease = lease
	return &Locked{lease, s}, nil
}

// AcquireForClient is [locks.Locker.AcquireForClient]. It returns the lease's token and the session's latest state.
func (m *Manager) AcquireForClient(
	ctx context.Context, id string, opts locks.Options,
) (token proto.Version, s *Session, err error) {
	entry, err := m.Locker().AcquireForClient(ctx, id, opts)
	if err != nil {
		return 0, nil, err
	}
	token = entry.Value.Lease.Token
	if s, err = m.lockedView(ctx, id, entry, opts); err != nil {
		_ = m.Locker().Release(ctx, entry.Value.Key.ID, token) // on failure the lease expires
		return 0, nil, err
	}
	return token, s, nil
}

// AcquireCookie is like Acquire for the session of a cookie. [Session.Held] returns the lease.
func (m *Manager) AcquireCookie(ctx context.Context, token Token, began proto.Version) (*Session, error) {
	lease, err := m.Acquire(ctx, token.Secret.ID(), locks.Options{After: token.Version, Began: began})
	if err != nil {
		return nil, err
	}
	s := lease.Session
	s.view.Secret, s.remember = token.Secret, token.Remember
	return s, nil
}

// lockedView returns what a request for id sees once it holds the lease in locked.
func (m *Manager) lockedView(
	ctx context.Context, id string, locked *table.Entry, opts locks.Options,
) (_ *Session, err error) {
	if locked.Value.Key.ID != id { // the request was forwarded, or a write has followed a rotation
		origin := rules.ParseOrigin(opts.Proof).ID
		locked, err = m.Fetch(ctx, m.Key(id), origin, m.Sessions.Want(Latest))
		if err != nil {
			return nil, err
		}
		if locked.Value.IsTombstone() {
			return nil, rules.ErrNotFound
		}
	}
	if !opts.Lazy {
		if err := m.Sessions.Expand(ctx, locked.Value); err != nil {
			return nil, err
		}
	}
	s := View(locked)
	s.view.Asked = id
	s.view.Access = rules.AccessTo(locked.Value, 0, opts.Proof)
	s.view.SetOrigin(opts.Proof, rand.Uint64())
	return s, nil
}

// Lock locks the session behind s in the middle of a request. The unsaved changes are validated as for a save with
// that response, and what is not dropped stays unsaved. s then shows the latest revision, and has no reads.
func (m *Manager) Lock(ctx context.Context, s *Session, response rules.Response) (*locks.Lease, error) {
	fork := s.fork()
	before := fork.view
	if before.Access == rules.MayRead {
		return nil, before.Base.Value.Gone()
	}
	lease, err := m.Acquire(ctx, before.ID, locks.Options{After: before.Record.Changed, Proof: fork.Proof()})
	if err != nil {
		return nil, table.GoneIfNotFound(err)
	}
	var v rules.Verdict
	if before.HasChanges() {
		req := fork.propose(Login{Request: Request{Response: response, Action: actions.IsAction(response.Method)}})
		v, err = m.Rules().ValidateLock(&req, lease.Session.view.Base)
		m.Reports.NoteRace(&req, table.EntryOf(lease.Session.view.Base), &v.Result, err)
	}
	if err != nil {
		_ = lease.Release(ctx) // on failure the lease expires
		return nil, err
	}
	fork.view.AdvanceLock(lease.Session.view.Base, v)
	fork.lease = lease.Lease
	s.join(fork, before)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view.Reads = rules.Reads{}
	return lease.Lease, nil
}

// awaitLock acquires the lock for a write that has found its session locked.
func (m *Manager) awaitLock(ctx context.Context, req *rules.Proposal, opts locks.Options) (*Locked, error) {
	if req.Snapshot != nil && req.Snapshot.VersionOnly {
		// The holder is about to change the session. Ask for the snapshot now, or the request would have to wait twice.
		return nil, rules.ErrOutdated
	}
	if req.BeforeWait != nil {
		req.BeforeWait()
	}
	opts.Wait = req.Wait
	opts.Lazy = true
	opts.ForWrite = true
	return m.Acquire(ctx, req.View.ID, opts)
}
