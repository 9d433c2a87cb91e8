package table

import (
	"context"

	"klatch/internal/record"
	"klatch/internal/sessiondb/journal"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// This file keeps the journal of logouts; see package replay. A node checks each session and epoch that it reads from
// the store against its journal, so it serves no session that has come back, even before it knows of the rollback.

const (
	// cacheBytesPerLogout sizes the journal by the near cache. A logout takes about 200 bytes.
	cacheBytesPerLogout = 4 << 10
	minLogouts          = 1000
)

func newJournal(records *record.Engine) *journal.Journal {
	return journal.New(max(int(records.MaxBytes/cacheBytesPerLogout), minLogouts), records.Now)
}

// Announce adds a logout that the store has acknowledged to the journals of all nodes.
func (t *Sessions) Announce(logout proto.Logout) {
	t.Logouts.Add(logout)
	t.records.Publish(logout)
}

func (t *Sessions) AnnounceEnd(last *rules.Revision) {
	t.Announce(journal.OfSession(last.Key, last.Session))
}

// AnnounceRevocation announces that next has replaced old, or that old was deleted if next is nil. It does nothing if
// old is nil.
func (t *Sessions) AnnounceRevocation(key proto.Key, old *rules.User, next *proto.User) {
	if old == nil || old.Lost {
		return
	}
	logout := proto.Logout{Key: key, Login: old.Epoch, At: proto.VersionAt(t.Rules().Now)}
	if next != nil {
		revocations := (&rules.User{User: *next}).LiveRevocations()
		logout.Application = revocations[len(revocations)-1].Application
	}
	t.Announce(logout)
}

// announcePlan announces the logouts of a plan that has succeeded. A new ID or another user is a logout too, because
// the old cookie must not get its former role back.
func (t *Sessions) announcePlan(p rules.Plan, read rules.Fetched) {
	for _, w := range p.Sessions {
		if w.Base.Value != nil && w.Base.Value.IsLive() && (!w.Value.IsLive() || w.Value.Nonce != w.Base.Value.Nonce) {
			t.AnnounceEnd(w.Base.Value)
		}
	}
	for _, w := range p.Users {
		if old := w.Base.Value; !old.Lost && w.Next.Epoch != old.Epoch {
			t.AnnounceRevocation(w.Key, old, w.Next)
		}
	}
	if p.Repeated { // the earlier attempt may not have learned its outcome
		for _, entry := range read.Chain {
			if !entry.Value.IsLive() {
				t.AnnounceEnd(entry.Value)
			}
		}
	}
}

// DecodeChecked is like Decode, and marks a session that has been logged out.
func (t *Sessions) DecodeChecked(key proto.Key, data []byte) (*rules.Revision, error) {
	r, err := Decode(key, data)
	if err == nil {
		r.LoggedOut = t.Logouts.Ends(key, r.Session)
	}
	return r, err
}

// endAgain ends a session that DecodeChecked has marked, and that nothing in the store revokes. level is that of the
// read. Without a rollback, the read has merely overlapped the logout, and the next attempt shows that.
func (t *Sessions) endAgain(ctx context.Context, entry *Entry, level record.Level) (*Entry, error) {
	if level != record.Latest {
		return nil, record.ErrStale
	}
	// The user's record may have been read just before the revocation that has marked the session.
	revoker, err := t.Users.Revoker(ctx, entry.Value, t.Want(record.Latest))
	if err != nil {
		return nil, err
	}
	if revoker != nil {
		return t.reap(ctx, entry, revoker, entry.Value.TenantEpoch)
	}
	ended, err := t.reap(ctx, entry, nil, proto.MaxVersion) // as if the session's epoch had ended just now
	if err == nil {
		t.Repeated.Add(1)
	}
	return ended, err
}

// decodeChecked is like decodeEpoch, and adds a recent epoch to the journal. A node that has started since the logout
// would otherwise go back to the old epoch with the store, and its new sessions would end with the replay.
func (t *Epochs) decodeChecked(key proto.Key, data []byte) (*Epoch, error) {
	epoch, err := decodeEpoch(key, data)
	if err == nil && t.records.Now().Sub(epoch.Version.Time()).Abs() < journal.Span {
		t.logouts.Add(proto.Logout{Key: key, At: epoch.Version})
	}
	return epoch, err
}

// current returns the epoch of a tenant whose record has the epoch stored.
func (t *Epochs) current(tenant string, stored proto.Version) proto.Version {
	return max(stored, t.logouts.Epoch(tenant))
}
