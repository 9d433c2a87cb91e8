package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/internal/sessiondb/journal"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
	"klatch/store"
)

// This file keeps logouts final if the store goes back in time.
//
// Every logout goes into the journals of all nodes. A node checks each session and epoch that it reads from the store
// against its journal, so it serves no session that has come back, even before it knows of the rollback. Once it knows,
// it reads all records that the journal names. That ends the sessions for good, and for the nodes that lack the logout.

const (
	// cacheBytesPerLogout sizes the journal by the near cache. A logout takes about 200 bytes.
	cacheBytesPerLogout = 4 << 10
	minLogouts          = 1000
	// replayBatch is the number of records that a replay reads at once.
	replayBatch = 64
)

func newJournal(records *record.Engine) *journal.Journal {
	return journal.New(max(int(records.MaxBytes/cacheBytesPerLogout), minLogouts), records.Now)
}

// Logouts returns the node's journal, which covers all tenants.
func (m *Manager) Logouts() *journal.Journal { return m.sessions.logouts }

// Revokes reports whether the record of a user revokes an application's session that logged in under epoch.
func Revokes(user *proto.User, application string, epoch uint64) bool {
	return (&rules.User{User: *user}).Revokes(application, epoch)
}

// announce adds a logout that the store has acknowledged to the journals of all nodes.
func (t *sessionTable) announce(logout proto.Logout) {
	t.logouts.Add(logout)
	t.records.Publish(logout)
}

// ReceiveLogout adds a peer's logout to the journal, and does not block. Gossip alone must not end a session. The
// logout of one session proves itself, because gossip does not show its nonce. Any other counts once the store has it.
func (m *Manager) ReceiveLogout(logout proto.Logout) {
	t := m.sessions
	if logout.Key.Kind == proto.KindSession {
		t.logouts.Add(logout)
		return
	}
	logout.At = min(logout.At, proto.VersionAt(t.rules().Now))
	t.cleanups.try(cleanupTimeout, func(ctx context.Context) { // on failure, the peer still has the logout
		ctx = ForLogout(ctx)
		switch logout.Key.Kind {
		case proto.KindEpoch:
			_, _ = t.epochs.read(ctx, logout.Key.Tenant, Latest) // see epochTable.decodeChecked
		case proto.KindUser:
			if user, err := t.users.get(ctx, logout.Key, t.want(Latest)); err == nil && user.Value.Shows(logout) {
				t.logouts.Add(logout)
			}
		}
	})
}

func (t *sessionTable) announceEnd(last *rules.Revision) {
	t.announce(journal.OfSession(last.Key, last.Session))
}

// announceRevocation announces that next has replaced old, or that old was deleted if next is nil. It does nothing if
// old is nil.
func (t *sessionTable) announceRevocation(key proto.Key, old *rules.User, next *proto.User) {
	if old == nil || old.Lost {
		return
	}
	logout := proto.Logout{Key: key, Login: old.Epoch, At: proto.VersionAt(t.rules().Now)}
	if next != nil {
		revocations := (&rules.User{User: *next}).LiveRevocations()
		logout.Application = revocations[len(revocations)-1].Application
	}
	t.announce(logout)
}

// decodeChecked is like decode, and marks a session that has been logged out.
func (t *sessionTable) decodeChecked(key proto.Key, data []byte) (*rules.Revision, error) {
	r, err := decode(key, data)
	if err == nil {
		r.LoggedOut = t.logouts.Ends(key, r.Session)
	}
	return r, err
}

// endAgain ends a session that decodeChecked has marked, and that nothing in the store revokes. level is that of the
// read. Without a rollback, the read has merely overlapped the logout, and the next attempt shows that.
func (t *sessionTable) endAgain(ctx context.Context, entry *storedRevision, level Level) (*storedRevision, error) {
	if level != Latest {
		return nil, record.ErrStale
	}
	// The user's record may have been read just before the revocation that has marked the session.
	revoker, err := t.users.revoker(ctx, entry.Value, t.want(Latest))
	if err != nil {
		return nil, err
	}
	if revoker != nil {
		return t.reap(ctx, entry, revoker, entry.Value.TenantEpoch)
	}
	ended, err := t.reap(ctx, entry, nil, proto.MaxVersion) // as if the session's epoch had ended just now
	if err == nil {
		t.repeated.Add(1)
	}
	return ended, err
}

// RepeatedLogouts returns the number of logouts that this node has had to repeat. Each proves a rollback.
func (m *Manager) RepeatedLogouts() uint64 { return m.sessions.repeated.Load() }

// decodeChecked is like decodeEpoch, and adds a recent epoch to the journal. A node that has started since the logout
// would otherwise go back to the old epoch with the store, and its new sessions would end with the replay.
func (t *epochTable) decodeChecked(key proto.Key, data []byte) (*epochRecord, error) {
	epoch, err := decodeEpoch(key, data)
	if err == nil && t.records.Now().Sub(epoch.Version.Time()).Abs() < journal.Span {
		t.logouts.Add(proto.Logout{Key: key, At: epoch.Version})
	}
	return epoch, err
}

// current returns the epoch of a tenant whose record has the epoch stored.
func (t *epochTable) current(tenant string, stored proto.Version) proto.Version {
	return max(stored, t.logouts.Epoch(tenant))
}

// ReplayLogouts repeats the logouts in the journal that the store has lost, for all tenants. It is idempotent, and any
// number of nodes may run it at once. After an error, some logouts may remain to be repeated.
func (m *Manager) ReplayLogouts(ctx context.Context) (err error) {
	ctx = store.WithoutSnapshot(ForLogout(ctx))
	for batch := range slices.Chunk(m.sessions.logouts.All(), replayBatch) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		err = cmp.Or(err, m.replay(ctx, batch)) // the other batches may be on shards that work
	}
	return err
}

func (m *Manager) replay(ctx context.Context, batch []proto.Logout) error {
	ctx, cancel := context.WithTimeout(ctx, clearTimeout)
	defer cancel()
	var keys []proto.Key
	for _, logout := range batch {
		if !slices.Contains(keys, logout.Key) {
			keys = append(keys, logout.Key)
		}
	}
	records, err := m.records.Store.GetMany(ctx, keys)
	if err != nil {
		return err
	}
	var writes errgroup.Group
	writes.SetLimit(sweepWorkers)
	for _, logout := range batch {
		if logout.Key.Kind == proto.KindEpoch {
			writes.Go(func() error { return m.of(logout.Key).repeatLogoutAll(ctx, logout.At) })
			continue
		}
		for _, key := range m.sessions.revived(logout, records[slices.Index(keys, logout.Key)].Value) {
			writes.Go(func() error {
				_, err := m.sessions.fetch(ctx, key, m.sessions.want(Latest)) // which ends the session
				if errors.Is(err, rules.ErrNotFound) || errors.Is(err, rules.ErrCorrupt) {
					return nil
				}
				return err
			})
		}
	}
	return writes.Wait()
}

// revived returns the sessions that a logout may have to end again. stored is the record that the logout names.
func (t *sessionTable) revived(logout proto.Logout, stored []byte) (keys []proto.Key) {
	if logout.Key.Kind == proto.KindSession {
		if r, err := t.decodeChecked(logout.Key, stored); err == nil && r.LoggedOut {
			keys = append(keys, logout.Key)
		}
		return keys
	}
	user, err := proto.DecodeUser(stored)
	if err != nil { // a record that is missing or corrupt revokes all sessions
		return nil
	}
	// Another revocation would also end the sessions that have logged in since.
	for _, listed := range user.Sessions {
		if journal.Reaches(logout, listed.Application, listed.Bound) {
			keys = append(keys, rules.SessionKey(logout.Key.Tenant, listed.ID))
		}
	}
	return keys
}

// repeatLogoutAll gives the tenant the same epoch again, so that the sessions that have begun in it stay valid.
func (m *Manager) repeatLogoutAll(ctx context.Context, epoch proto.Version) error {
	var lost bool
	change := func(old *epochRecord) (*record.Write[*epochRecord], error) {
		var next proto.TenantEpoch
		if old != nil {
			next = proto.TenantEpoch(*old)
		}
		lost = next.Version < epoch
		if !lost {
			return nil, nil
		}
		next.Version = epoch
		value := epochRecord(next)
		return &record.Write[*epochRecord]{Value: &value, Encoded: next.Encode(), TTL: store.Forever}, nil
	}
	if _, err := record.Update(ctx, m.sessions.epochs.table, proto.TenantEpochKey(m.tenant), change); err != nil {
		return err
	}
	if !lost {
		return nil
	}
	m.sessions.repeated.Add(1)
	m.sessions.cleanups.Go(func() {
		_, _ = m.sweepIfNeeded(m.sessions.watches.closing) // it only frees space
	})
	return nil
}
