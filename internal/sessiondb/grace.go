package sessiondb

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// This file holds the rules for requests that overlap the end of a session ID. Loads, saves, locks, logins and logouts
// all apply them, whatever the entry point.
//
// A rotation turns the record of the old ID into an alias: it keeps the state from before the login, and names its
// successor. The old secret may come from a session fixation attack, so its requests only ever see the alias. But
// browsers send requests concurrently with a login, so those that began before it can still save. Such a save counts as
// if it had preceded the login: one transaction applies it to the alias and to all successors, unless one of them has
// written the same attribute.

const (
	// rotateGrace is how long the old ID can be used after a rotation.
	rotateGrace = 10 * time.Second
	// maxGraceNames limits the names in a proto.Grace. Beyond it, all attributes count as written.
	maxGraceNames = 1000
)

// access is what a request may do with a session ID.
type access uint8

const (
	mayRead access = iota // the request began after the ID had ended
	maySave               // it began before
	mayBind               // it issued the secret, so no attacker can have planted that
)

// Begin returns the present as a value for [LoadOptions.Began]. It comes from the hybrid clock, which orders it after
// the logins that this node has confirmed.
func (m *Manager) Begin(now time.Time) proto.Version { return m.records.Clock.Read(now) }

// accessTo returns the access of a request that began at the given time, or that presents the proof of an earlier read.
func accessTo(r *revision, began proto.Version, proof string) access {
	if proof == "" && (r.End == nil || began < r.End.At) {
		return maySave
	}
	for _, a := range []access{maySave, mayBind} {
		if subtle.ConstantTimeCompare([]byte(proof), []byte(a.proof(r.Nonce))) == 1 {
			return a
		}
	}
	return mayRead
}

// forgotten reports whether a request overlaps neither the life of the ID nor the login that has replaced it. Only such
// a request may start a new session.
func forgotten(r *revision, a access, began proto.Version) bool {
	return r.End != nil && a == mayRead && !began.Time().Before(r.End.Until)
}

// accessTo returns the view's access to a later revision of its record.
func (s *Session) accessTo(r *revision) access {
	if s.record.Nonce != r.Nonce {
		return mayRead
	}
	return s.access
}

// Proof returns a value with which a later call for the same request gets this view's access; see [LoadOptions.Proof].
// It is empty if the view is read-only. It cannot be derived from the cookie.
func (s *Session) Proof() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.access == mayRead {
		return ""
	}
	return s.access.proof(s.record.Nonce)
}

func (a access) proof(nonce uint64) string {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte{byte(a)}, nonce))
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

func newNonce() uint64 {
	var raw [8]byte
	rand.Read(raw[:]) // never fails
	return binary.BigEndian.Uint64(raw[:])
}

// chain is the record of an ID, followed by its successors.
type chain []*storedRevision

func (c chain) last() *storedRevision { return c[len(c)-1] }

// live reports whether the session goes on under the last ID, and nobody has logged out with an earlier one.
func (c chain) live() bool {
	return c.last().Value.End == nil && !slices.ContainsFunc(c, func(r *storedRevision) bool {
		return r.Value.isTombstone()
	})
}

// follow returns the chain that starts at entry. It stops before a successor that grants no grace period.
func (m *Manager) follow(ctx context.Context, entry *storedRevision, level Level) (chain, error) {
	records := chain{entry}
	for records.last().Value.replaced() {
		next, err := m.fetch(ctx, m.key(records.last().Value.End.Successor), m.want(level))
		if errors.Is(err, ErrNotFound) || err == nil && next.Value.Grace == nil {
			break
		}
		if err != nil {
			return nil, err
		}
		records = append(records, next)
	}
	return records, nil
}

// writable returns the records that a save to entry must change. The last one holds the lock. It returns ErrGone or
// ErrReplaced if the request can no longer save.
func (m *Manager) writable(ctx context.Context, entry *storedRevision, a access) (chain, error) {
	if a == mayRead || entry.Value.End != nil && entry.Value.Expired(m.records.Now()) {
		return nil, entry.Value.gone()
	}
	records, err := m.follow(ctx, entry, Latest)
	if err == nil && !records.live() {
		return nil, entry.Value.gone()
	}
	return records, err
}

// checkPrecedes returns an error unless e can count as made before the rotations in records.
func (e edit) checkPrecedes(records chain) error {
	for _, successor := range records[1:] {
		if e.timeouts.applyTo(records[0].Value.Clone()) {
			return ErrReplaced
		}
		grace := successor.Value.Grace
		for name, made := range e.changes {
			added := slices.Contains(grace.Added, name) && made.kind != addNumber // additions commute
			if grace.Cleared || added || slices.Contains(grace.Written, name) {
				return &ConflictError{Current: records[0].Value.Changed, Attribute: name}
			}
		}
	}
	return nil
}

// graceOpen reports whether requests with the previous ID can still change any attribute of the record.
func graceOpen(record *proto.Session, now time.Time) bool {
	return record.Grace != nil && !record.Grace.Cleared && now.Before(record.Grace.Until)
}

// protect keeps requests with the previous ID from changing the attributes in e. It reports whether that needs a write.
func (e edit) protect(record *proto.Session, now time.Time) (changed bool) {
	old := record.Grace
	if old == nil || old.Cleared {
		return false
	}
	open := graceOpen(record, now)
	grace := *old
	for name, made := range e.changes {
		names := &grace.Written
		if made.kind == addNumber {
			names = &grace.Added
		}
		if len(name) <= maxAttributeName && len(*names) <= maxGraceNames && !slices.Contains(*names, name) {
			*names = append(slices.Clip(*names), name)
			changed = true
		}
	}
	if !open || e.cleared || len(grace.Written)+len(grace.Added) > maxGraceNames {
		grace = proto.Grace{Cleared: true}
		changed = open
	}
	record.Grace = &grace
	return changed
}

// CheckNotReplaced returns ErrReplaced if a login has replaced an ID for which the request found no session. The cookie
// of a new session would overwrite that of the login. began is as in LoadOptions.
func (m *Manager) CheckNotReplaced(ctx context.Context, id string, began proto.Version) error {
	if _, err := m.Load(ctx, id, LoadOptions{Passive: true, Began: began}); errors.Is(err, ErrReplaced) {
		return ErrReplaced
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
	entry, ok := m.table.Peek(base.Value.key)
	if !ok || entry.Value.Version < known.Version || m.outdated(entry) {
		want := m.want(record.Session)
		want.After = known.Changed
		var err error
		if entry, err = m.fetch(ctx, base.Value.key, want); err != nil {
			return errors.Is(err, ErrNotFound)
		}
	}
	return entry.Value.End != nil || entry.Value.Nonce != known.Nonce
}
