package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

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
	// Began is when the request began; see [Manager.Begin]. Default: now.
	Began proto.Version
	// Proof is the result of [Session.Proof] for the request's earlier read, if any. It takes the place of Began.
	Proof string
}

// Load returns the session with the given ID. It returns ErrNotFound if the session does not exist or has ended, or a
// store error. ErrNotFound comes with ErrReplaced if a new session would displace the cookie of a recent login.
func (m *Manager) Load(ctx context.Context, id string, opts LoadOptions) (*Session, error) {
	s, err := m.loadInto(ctx, new(Session), id, opts)
	switch {
	case err != nil || !s.hidden:
		return s, err
	case s.base.Value.replaced():
		return nil, fmt.Errorf("%w: %w", ErrNotFound, ErrReplaced)
	}
	return nil, ErrNotFound
}

// loadInto is like Load, but fills and returns s, which must be empty. It returns ErrNotFound only if the request may
// start a new session, and otherwise a hidden view.
func (m *Manager) loadInto(ctx context.Context, s *Session, id string, opts LoadOptions) (*Session, error) {
	if !ValidID(id) {
		return nil, ErrNotFound
	}
	ctx, span := tracing.Start(ctx, "load session")
	defer span.End()
	key := m.key(id)
	now := m.records.Now()
	began := cmp.Or(opts.Began, m.Begin(now))
	entry, err := m.fetch(ctx, key, record.Want{Level: opts.Level, After: opts.After, Arrived: now})
	if err != nil {
		return nil, err
	}
	access := accessTo(entry.Value, began, opts.Proof)
	if forgotten(entry.Value, access, began) {
		return nil, ErrNotFound
	}
	live := true
	if entry.Value.End != nil {
		records, err := m.follow(ctx, entry, opts.Level)
		if err != nil {
			return nil, err
		}
		live = records.live()
	}
	if !opts.Passive {
		m.touch(entry, now)
	}
	s.state = view(entry).state
	s.access = access
	if !live {
		s.Hide()
	}
	return s, nil
}

// fetch returns a revision that satisfies want, which may be an alias or a tombstone, or ErrNotFound. It ends a session
// that has expired or was revoked.
func (m *Manager) fetch(ctx context.Context, key proto.Key, want record.Want) (entry *storedRevision, err error) {
	err = record.Retry(ctx, func(level record.Level) (err error) {
		if level == Latest {
			want = m.want(Latest)
		}
		var revoked bool
		entry, revoked, err = m.getWithUser(ctx, key, want)
		if errors.Is(err, store.ErrNotFound) {
			return ErrNotFound
		}
		if err == nil && entry.Value.End == nil && (revoked || entry.Value.Expired(want.Arrived)) {
			entry, err = m.reap(ctx, entry, revoked)
		}
		return err
	})
	return entry, err
}

// getWithUser returns a session's record and whether its user has revoked it. Even a cache entry that may not be served
// names the user, which rarely changes. Both records are then read concurrently, in one round trip.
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
	reading.Go(func() { revoked, userErr = m.Users().revoked(ctx, known, want) })
	entry, err = m.table.Get(ctx, known.key, want)
	reading.Wait()
	return entry, revoked, cmp.Or(err, userErr)
}

// want describes a read without a version token.
func (m *Manager) want(level Level) record.Want {
	return record.Want{Level: level, Arrived: m.records.Now()}
}

// read is like fetch, but returns ErrNotFound for a tombstone.
func (m *Manager) read(ctx context.Context, key proto.Key, level Level) (*storedRevision, error) {
	entry, err := m.fetch(ctx, key, m.want(level))
	if err == nil && entry.Value.isTombstone() {
		return nil, ErrNotFound
	}
	return entry, err
}

// outdated reports whether a write must not rely on entry, by what this node knows without a read.
func (m *Manager) outdated(entry *storedRevision) bool {
	r := entry.Value
	if r.superseded || r.End != nil || r.Expired(m.records.Now()) {
		return true
	}
	if r.User == "" {
		return false
	}
	user, cached := m.users.Peek(m.Users().key(r.User))
	return cached && user.Value.revokes(r.UserEpoch)
}
