package table

import (
	"context"
	"errors"
	"sync/atomic"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table/writequeue"
	"klatch/proto"
	"klatch/store"
)

// Users reads and writes the user records of all tenants on one node. It is safe for concurrent use.
type Users struct {
	records *record.Engine
	Handle  record.Handle[*rules.User]
	corrupt atomic.Uint64 // reads of undecodable records

	Writers    *writequeue.Queues // all logins of a user write the same record
	Unlistings unlistings
}

// newUserTable returns a table that calls changed when a peer has written a record, which may have revoked sessions.
func newUserTable(records *record.Engine, replicates func(proto.Key) bool, changed func(proto.Key)) *Users {
	t := &Users{records: records, Writers: writequeue.New(records.Writer, records.Publish)}
	t.Handle = record.NewTable(records, record.Kind[*rules.User]{
		ID: proto.KindUser, Decode: decodeUser,
		Corrupt: func(error) (*rules.User, error) {
			t.corrupt.Add(1)
			return rules.LostUser(), nil
		},
		Weigh:      func(u *rules.User) int { return int(u.Bytes) },
		Replicable: func(key proto.Key, _ *rules.User) bool { return replicates(key) },
		OnNotification: func(from proto.Sender, notification proto.Notification) {
			switch n := notification.(type) {
			case proto.Invalidate:
				changed(n.Key)
			case proto.NextWriter:
				t.Writers.Receive(from, n)
			}
		},
	})
	return t
}

func decodeUser(key proto.Key, data []byte) (*rules.User, error) {
	user, err := proto.DecodeUser(data)
	if err != nil {
		return nil, err
	}
	return rules.NewUser(key, user, data), nil
}

// Get returns a user's record. For one that is missing or corrupt, it returns a placeholder with lost set.
func (t *Users) Get(ctx context.Context, key proto.Key, want record.Want) (*storedUser, error) {
	entry, err := t.Handle.Get(ctx, key, want)
	if errors.Is(err, store.ErrNotFound) {
		return &storedUser{Value: rules.LostUser(), CAS: store.Absent}, nil
	}
	return entry, err
}

// Revoker returns the record of a session's user if that has revoked the session, and otherwise nil.
func (t *Users) Revoker(ctx context.Context, r *rules.Revision, want record.Want) (*rules.User, error) {
	if r.User == "" || !r.IsLive() { // an alias needs no check, because it is usable only while its successor is
		return nil, nil
	}
	user, err := t.Get(ctx, r.UserKey(), record.Want{Level: want.Level, Arrived: want.Arrived})
	switch {
	case err != nil || !user.Value.RevokesSession(r.Session):
		return nil, err
	case want.Level != record.Latest: // the cached record may be older than the session's login, so ask the store
		return t.Revoker(ctx, r, record.Want{Level: record.Latest})
	}
	return user.Value, nil
}

// stage adds writes to a transaction.
func (t *Users) stage(tx *record.Txn, writes []rules.UserWrite) {
	for _, w := range writes {
		write := t.newWrite(w.Key, w.Next)
		write.Base = userEntryOf(w.Base)
		record.Stage(tx, t.Handle, *write)
	}
}

// Update replaces a user's record, if there is one, with the result of change, unless that is nil. change must be
// idempotent, because it may be called again after its result was applied. update returns the record's version.
// own is the caller's place in the record's queue.
func (t *Users) Update(
	ctx context.Context, key proto.Key, own *writequeue.Place, change func(*rules.User) *proto.User,
) (proto.Version, error) {
	sent := false
	saved, err := record.Update(ctx, t.Handle, key, func(old *rules.User) (*record.Write[*rules.User], error) {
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

// Erase deletes a user's record, which works even if the store is full.
func (t *Users) Erase(ctx context.Context, key proto.Key) error {
	err := t.Handle.Delete(ctx, key, store.Any, nil)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	return err
}

// newWrite gives next its version and returns its write, without Base.
func (t *Users) newWrite(key proto.Key, next *proto.User) *record.Write[*rules.User] {
	next.Version = t.records.Clock.Next(next.Version)
	ttl := store.Forever
	if deadline, ok := rules.UserDeadline(next); ok {
		ttl = t.records.Retention(deadline, next.Version)
	}
	encoded := next.Encode()
	return &record.Write[*rules.User]{Key: key, Value: rules.NewUser(key, next, encoded), Encoded: encoded, TTL: ttl}
}
