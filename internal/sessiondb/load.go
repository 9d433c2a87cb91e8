package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
	"klatch/store"
)

// Level is the consistency level of a read. The default gives each client monotonic reads across all nodes.
type Level = record.Level

const (
	// Local accepts this node's cached record, which may lack recent writes by other nodes.
	Local = record.Local
	// Latest always reads from the store.
	Latest = record.Latest
)

// LoadOptions configure a read.
type LoadOptions struct {
	// Level is the consistency level.
	Level Level
	// After is the last version the client has seen. At the default level, Load never returns an older one.
	After proto.Version
	// Passive reads, such as polling, do not reset the idle timeout.
	Passive bool

	lease proto.Version // a client's lease token, which lets it load the session by a rotated ID
}

// Load returns the session with the given ID. It returns ErrNotFound if the session does not exist or has expired, or a
// store error.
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
	entry, err := m.get(ctx, key, record.Want{Level: opts.Level, After: opts.After, Arrived: now})
	if err != nil {
		return nil, err
	}
	if lease := entry.Value.Lease; !entry.Value.readable(now) && (lease == nil || lease.Token != opts.lease) {
		return nil, ErrNotFound
	}
	// A rotated ID is valid only while its successor exists, or the old secret would reveal the user after a logout.
	if _, err := m.followRotations(ctx, entry, opts.Level); err != nil {
		return nil, err
	}
	if !opts.Passive {
		m.touch(entry, now)
	}
	s.state = view(id, entry).state
	if m.settings.WriteBehind {
		m.writeBehind.overlay(s, queued)
	}
	return s, nil
}

// get returns a revision that satisfies want, or ErrNotFound. It deletes a session that has expired or was revoked.
func (m *Manager) get(ctx context.Context, key proto.Key, want record.Want) (live *storedRevision, err error) {
	var unpublished proto.Notification // the event of an ambiguous delete
	err = record.Retry(ctx, func(level record.Level) error {
		if level == record.Latest {
			want = record.Want{Level: Latest, Arrived: m.records.Now()}
		}
		entry, revoked, err := m.getWithUser(ctx, key, want)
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

// getWithUser returns a session's record and whether its user has revoked it. Even a cache entry that may not be served
// names the user, which is fixed for each ID. Both records are then read concurrently, in one round trip.
func (m *Manager) getWithUser(
	ctx context.Context, key proto.Key, want record.Want,
) (entry *storedRevision, revoked bool, err error) {
	cached, hit := m.table.Lookup(key, want)
	switch {
	case hit:
		entry = cached
	case cached == nil || cached.Value.User == "":
		entry, err = m.table.Get(ctx, key, want)
	default:
		entry, revoked, err = m.getConcurrently(ctx, cached.Value, want)
		if err == nil && entry.Value.User == cached.Value.User && entry.Value.UserEpoch == cached.Value.UserEpoch {
			return entry, revoked, nil
		}
	}
	if err != nil {
		return nil, false, err
	}
	revoked, err = m.Users().revoked(ctx, entry.Value, want)
	return entry, revoked, err
}

// getConcurrently rereads a session while it checks whether its user has revoked the revision known.
func (m *Manager) getConcurrently(
	ctx context.Context, known *revision, want record.Want,
) (entry *storedRevision, revoked bool, err error) {
	var userErr error
	var reading sync.WaitGroup
	reading.Go(func() { revoked, userErr = m.Users().revoked(tracing.WithoutWaits(ctx), known, want) })
	entry, err = m.table.Get(ctx, known.key, want)
	defer tracing.WaitFor(ctx, tracing.Store).End()
	reading.Wait()
	return entry, revoked, cmp.Or(err, userErr)
}

// read is like get for a reader without a version token.
func (m *Manager) read(ctx context.Context, key proto.Key, level Level) (*storedRevision, error) {
	return m.get(ctx, key, record.Want{Level: level, Arrived: m.records.Now()})
}

// newest returns the latest revision of a previously loaded session, following any rotations. It returns ErrGone if the
// session has expired or was deleted.
func (m *Manager) newest(ctx context.Context, key proto.Key) (*storedRevision, error) {
	entry, err := m.read(ctx, key, Latest)
	if err == nil {
		entry, err = m.followRotations(ctx, entry, Latest)
	}
	return entry, goneIfNotFound(err)
}

// followRotations returns the record under the session's current ID, which is entry itself unless it was rotated.
func (m *Manager) followRotations(
	ctx context.Context, entry *storedRevision, level Level,
) (_ *storedRevision, err error) {
	for err == nil && entry.Value.Successor != nil {
		entry, err = m.read(ctx, m.key(entry.Value.Successor.ID), level)
	}
	return entry, err
}
