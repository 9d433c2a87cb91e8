package sessiondb

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/turn"
	"klatch/proto"
	"klatch/store"
)

// userTable reads and writes the user records of all tenants on one node. It is safe for concurrent use.
type userTable struct {
	records *record.Engine
	table   record.Handle[*userRecord]
	corrupt atomic.Uint64 // reads of undecodable records

	turns      *turn.Queues // all logins of a user write the same record
	unlistings unlistings
}

// newUserTable returns a table that calls changed when a peer has written a record, which may have revoked sessions.
func newUserTable(records *record.Engine, replicates func(proto.Key) bool, changed func(proto.Key)) *userTable {
	t := &userTable{records: records, turns: turn.New(records.Writer, records.Publish)}
	t.table = record.NewTable(records, record.Kind[*userRecord]{
		ID: proto.KindUser, Decode: decodeUser,
		Corrupt: func(error) (*userRecord, error) {
			t.corrupt.Add(1)
			return lostUser(), nil
		},
		Weigh:      func(u *userRecord) int { return int(u.stored) },
		Replicable: func(key proto.Key, _ *userRecord) bool { return replicates(key) },
		OnNotification: func(from proto.Sender, notification proto.Notification) {
			switch n := notification.(type) {
			case proto.Invalidate:
				changed(n.Key)
			case proto.NextWriter:
				t.turns.Receive(from, n)
			}
		},
	})
	return t
}

func userKey(tenant, name string) proto.Key { return proto.NewKey(tenant, proto.KindUser, name) }

// userRecord is a decoded user record. It is shared between requests and immutable. A node caches one for nearly every
// session, so it is a single small allocation, without its key.
type userRecord struct {
	proto.User
	stored int32 // bytes of key and value in the store; never 0, which the quota takes for a tombstone
	lost   bool  // the record is missing or corrupt, until a login replaces it
}

// storedUser is a user record together with its CAS in the store.
type storedUser = record.Entry[*userRecord]

func newUserRecord(key proto.Key, user *proto.User, encoded []byte) *userRecord {
	return &userRecord{User: *user, stored: int32(len(key.Tenant) + len(key.ID) + len(encoded))}
}

func lostUser() *userRecord { return &userRecord{stored: 1, lost: true} }

func decodeUser(key proto.Key, data []byte) (*userRecord, error) {
	user, err := proto.DecodeUser(data)
	if err != nil {
		return nil, err
	}
	return newUserRecord(key, user, data), nil
}

// Versions implements record.Value.
func (u *userRecord) Versions() (version, changed proto.Version) { return u.Version, u.Version }

// Size implements record.Value.
func (u *userRecord) Size() int {
	// TestLoggedInSessionMemory compares the result with the heap.
	const structs, perSession, perRevocation = 96, 96, 32
	size := structs + perSession*cap(u.Sessions)
	for _, s := range u.Sessions {
		size += len(s.ID) + len(s.Label) + len(s.Application)
	}
	for _, r := range u.Revocations {
		size += perRevocation + len(r.Application)
	}
	return size
}

// Expired implements record.Value. A record needs no exact deadline, because its sessions have their own.
func (u *userRecord) Expired(time.Time) bool { return false }

// get returns a user's record. For one that is missing or corrupt, it returns a placeholder with lost set.
func (t *userTable) get(ctx context.Context, key proto.Key, want record.Want) (*storedUser, error) {
	entry, err := t.table.Get(ctx, key, want)
	if errors.Is(err, store.ErrNotFound) {
		return &storedUser{Value: lostUser(), CAS: store.Absent}, nil
	}
	return entry, err
}

// revoker returns the record of a session's user if that has revoked the session, and otherwise nil.
func (t *userTable) revoker(ctx context.Context, r *revision, want record.Want) (*userRecord, error) {
	if r.User == "" || !r.isLive() { // an alias needs no check, because it is usable only while its successor is
		return nil, nil
	}
	user, err := t.get(ctx, r.userKey(), record.Want{Level: want.Level, Arrived: want.Arrived})
	switch {
	case err != nil || !user.Value.revokesSession(r.Session):
		return nil, err
	case want.Level != Latest: // the cached record may be older than the session's login, so ask the store
		return t.revoker(ctx, r, record.Want{Level: Latest})
	}
	return user.Value, nil
}

// stage adds writes to a transaction.
func (t *userTable) stage(tx *record.Txn, writes []userWrite) {
	for _, w := range writes {
		write := t.newWrite(w.key, w.next)
		write.Base = w.base
		record.Stage(tx, t.table, *write)
	}
}

// update replaces a user's record, if there is one, with the result of change, unless that is nil. change must be
// idempotent, because it may be called again after its result was applied. update returns the record's version.
// own is the caller's turn on the record.
func (t *userTable) update(
	ctx context.Context, key proto.Key, own *turn.Turn, change func(*userRecord) *proto.User,
) (proto.Version, error) {
	sent := false
	saved, err := record.Update(ctx, t.table, key, func(old *userRecord) (*record.Write[*userRecord], error) {
		if old == nil {
			return nil, nil
		}
		if next := change(old); next != nil {
			if sent {
				own.Conflicted()
			}
			sent = true
			return t.newWrite(key, next), nil
		}
		return nil, nil
	})
	if saved == nil {
		return 0, err
	}
	return saved.Version, err
}

// erase deletes a user's record, which works even if the store is full.
func (t *userTable) erase(ctx context.Context, key proto.Key) error {
	err := t.table.Delete(ctx, key, store.Any, nil)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	return err
}

// newWrite gives next its version and returns its write, without Base.
func (t *userTable) newWrite(key proto.Key, next *proto.User) *record.Write[*userRecord] {
	next.Version = t.records.Clock.Next(next.Version)
	ttl := store.Forever
	if deadline, ok := userDeadline(next); ok {
		ttl = t.records.Retention(deadline, next.Version)
	}
	encoded := next.Encode()
	return &record.Write[*userRecord]{Key: key, Value: newUserRecord(key, next, encoded), Encoded: encoded, TTL: ttl}
}
