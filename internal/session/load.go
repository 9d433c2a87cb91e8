package session

import (
	"context"
	"errors"

	"klatch/internal/record"
	"klatch/internal/sys/clock"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
	"klatch/store"
)

// Level says how new a session must be when a request reads it. By default, no client sees an older state than it has seen
// before, on any node.
type Level = record.Level

const (
	// Local accepts the copy in the memory of this node. It may miss changes that another node has just saved.
	Local = record.Local
	// Latest always asks the store.
	Latest = record.Latest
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
	now := m.records.Now()
	var queued []*batch
	if m.settings.WriteBehind {
		queued = m.writeBehind.unsaved(key)
	}
	copy, err := m.get(ctx, key, record.Want{Level: opts.Level, After: opts.After, Arrived: now})
	if err != nil {
		return nil, err
	}
	if lease := copy.Value.record.Lease; !copy.Value.shows(now) && (lease == nil || lease.Token != opts.lease) {
		return nil, ErrNotFound
	}
	if err := m.checkSuccessor(ctx, copy, record.Want{Level: opts.Level, Arrived: now}); err != nil {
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

// get returns a revision that satisfies want, or ErrNotFound. It deletes a session that has expired or was revoked.
func (m *Manager) get(ctx context.Context, key proto.Key, want record.Want) (live *record.Entry[*revision], err error) {
	var unpublished proto.Notification // the event of an ambiguous delete
	err = record.Retry(ctx, func(level record.Level) error {
		if level == record.Latest {
			want = m.latest()
		}
		entry, err := m.table.Get(ctx, key, want)
		if errors.Is(err, store.ErrNotFound) {
			if unpublished != nil {
				m.records.Publish(unpublished)
			}
			return ErrNotFound
		}
		if err != nil {
			return err
		}
		if entry.Value.isTombstone() {
			return ErrNotFound
		}
		revoked, err := m.Users().revoked(ctx, entry.Value, want)
		if err != nil {
			return err
		}
		if !revoked && !entry.Value.Expired(want.Arrived) {
			live = entry
			return nil
		}
		// Of several nodes that delete the session, only one succeeds and publishes the event. A conflict means that
		// another request has just used the session.
		err = m.table.Delete(ctx, key, entry.CAS, entry.Value.endEvent(revoked))
		m.deadlines.Yield(key)
		switch {
		case err == nil && !revoked:
			m.Users().unlistLater(entry.Value)
			return ErrNotFound
		case err == nil || errors.Is(err, store.ErrNotFound):
			return ErrNotFound
		case errors.Is(err, store.ErrAmbiguous) && clock.Sleep(ctx, record.RetryPause) == nil:
			unpublished = entry.Value.endEvent(revoked)
			return record.ErrStale
		}
		return err
	})
	return live, err
}

// newest returns the latest revision of a session that the request has loaded before. If the session has got a new id since,
// newest finds it there. It fails with ErrGone if the session has ended.
func (m *Manager) newest(ctx context.Context, key proto.Key) (*record.Entry[*revision], error) {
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
func (m *Manager) latest() record.Want {
	return record.Want{Level: record.Latest, Arrived: m.records.Now()}
}
