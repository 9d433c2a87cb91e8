package session

import (
	"context"
	"errors"

	"klatch/internal/record/casput"
	"klatch/internal/record/near"
	"klatch/internal/sys/clock"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
	"klatch/store"
)

// Level says how new a session must be when a request reads it. By default, no client sees an older state than it has seen
// before, on any node.
type Level = near.Level

const (
	// Local accepts the copy in the memory of this node. It may miss changes that another node has just saved.
	Local = near.Local
	// Latest always asks the store.
	Latest = near.Latest
)

// LoadOptions say how a session is read.
type LoadOptions struct {
	// Level says how new the session must be.
	Level Level
	// After is the version that the client has seen last. At the default level, Load returns no older version.
	After proto.Version
	// Passive reads, such as polling, do not extend the session.
	Passive bool

	lease proto.Version // the token of a client's lease. With this token, the client can load the session by an old id
}

// Load returns a session. It fails with ErrNotFound if the session does not exist or has expired, or with an error of the store.
func (m *Manager) Load(ctx context.Context, id string, opts LoadOptions) (*Session, error) {
	return m.loadInto(ctx, new(Session), id, opts)
}

// loadInto is like Load, but fills and returns s, which must be empty.
func (m *Manager) loadInto(ctx context.Context, s *Session, id string, opts LoadOptions) (*Session, error) {
	if !ValidID(id) {
		return nil, ErrNotFound
	}
	ctx, span := tracing.Start(ctx, "load session")
	defer span.End()
	key := m.key(id)
	now := m.opts.Now()
	var queued []*batch
	if m.settings.WriteBehind {
		queued = m.writeBehind.unsaved(key)
	}
	copy, err := m.get(ctx, key, near.Want{Level: opts.Level, After: opts.After, Arrived: now})
	if err != nil {
		return nil, err
	}
	if lease := copy.Value.record.Lease; !copy.Value.shows(now) && (lease == nil || lease.Token != opts.lease) {
		return nil, ErrNotFound
	}
	if err := m.checkSuccessor(ctx, copy, near.Want{Level: opts.Level, Arrived: now}); err != nil {
		return nil, err
	}
	if !opts.Passive {
		m.touch(key, copy, now)
	}
	s.state = view(id, copy).state
	if m.settings.WriteBehind {
		m.writeBehind.show(s, queued)
	}
	return s, nil
}

// get returns a revision that is new enough for want. It fails with ErrNotFound if there is none. If the session has expired or
// was revoked, get deletes it.
func (m *Manager) get(ctx context.Context, key proto.Key, want near.Want) (*near.Copy[*revision], error) {
	var lost proto.Notification // the news to send if a delete has succeeded but the answer of the store was lost
	for {
		copy, err := m.near.Get(ctx, key, want)
		if errors.Is(err, store.ErrNotFound) {
			if lost != nil {
				m.opts.News.Publish(lost)
			}
			return nil, ErrNotFound
		}
		if err != nil {
			return nil, err
		}
		if copy.Value.isTombstone() {
			return nil, ErrNotFound
		}
		revoked, err := m.Users().revoked(ctx, copy.Value, want)
		if err != nil {
			return nil, err
		}
		if !revoked && !copy.Value.Expired(want.Arrived) {
			return copy, nil
		}
		// If several nodes delete the session, only one of them succeeds and sends the news. On a conflict, another request has
		// just used the session, so read it again.
		err = m.near.Delete(ctx, key, copy.CAS, copy.Value.endEvent(revoked))
		m.deadlines.Yield(key)
		switch {
		case err == nil && !revoked:
			m.Users().unlistLater(copy.Value)
			return nil, ErrNotFound
		case err == nil || errors.Is(err, store.ErrNotFound):
			return nil, ErrNotFound
		case errors.Is(err, store.ErrAmbiguous):
			lost = copy.Value.endEvent(revoked)
			if clock.Sleep(ctx, casput.Pause) != nil {
				return nil, err
			}
		case !errors.Is(err, store.ErrConflict):
			return nil, err
		}
		want = m.latest()
	}
}

// newest returns the latest revision of a session that the request has loaded before. If the session has got a new id since,
// newest finds it there. It fails with ErrGone if the session has ended.
func (m *Manager) newest(ctx context.Context, key proto.Key) (*near.Copy[*revision], error) {
	for {
		copy, err := m.get(ctx, key, m.latest())
		if errors.Is(err, ErrNotFound) {
			return nil, ErrGone
		}
		if err != nil || copy.Value.record.Successor == nil {
			return copy, err
		}
		key = m.key(copy.Value.record.Successor.ID)
	}
}

// latest returns the options for a read that must come from the store.
func (m *Manager) latest() near.Want {
	return near.Want{Level: near.Latest, Arrived: m.opts.Now()}
}
