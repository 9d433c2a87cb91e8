package archive

import (
	"context"
	"fmt"
	"slices"
	"time"

	"klatch/internal/cli/bulk"
	"klatch/internal/membership/identity"
	"klatch/proto"
	"klatch/store"
)

// This file keeps the logouts of the store that a restore replaces.
//
// A tombstone lasts for about a minute, so nearly every logout shows only in that the store lacks a session of the
// backup. But so does every loss. The histories tell the two apart: a session has ended if the store has once had it.
//
// An interrupted restore destroys some of this evidence. So before any other record changes, each session that has
// ended is deleted or, if its absence would prove nothing, gets a lasting tombstone. A second run then reaches the same
// result.

// tombstoneTTL is how long a restore's tombstone lasts. An interrupted restore must be finished within that time.
const tombstoneTTL = 7 * 24 * time.Hour

// basisKey is the record that holds the basis of the latest restore.
var basisKey = proto.NodeKey(idKey.Tenant, "#restore")

// basis says which sessions of a backup a store has had. A second run takes it over from an interrupted restore,
// because the store has a part of the backup by then.
type basis struct {
	History history  `json:"backups"`
	Removed []string `json:"removed,omitempty"` // the tenants whose sessions were deleted with them, not logged out
}

// logouts are the sessions of a backup that have ended in the store since.
type logouts struct {
	basis basis
	ended map[proto.Key]ending

	count      int  // the ended sessions that would have been served
	unverified int  // the other such sessions, if the store cannot tell whether they have ended
	related    bool // the store has had records of the backup
}

// ending is how a restore keeps a session from coming back.
type ending uint8

const (
	leaveOut ending = iota + 1 // the store lacks the session
	remove                     // the store still has a record of it
	bury                       // it needs a tombstone
)

// findLogouts compares the sessions of a backup with a store that no node can write, and notes the basis there.
func (r Restorer) findLogouts(ctx context.Context, to *target, content contents) (logouts, error) {
	found := logouts{ended: map[proto.Key]ending{}}
	interrupted := to.id.Mark() == identity.Partial
	if (r.Replace || interrupted) && !r.UndoLogouts {
		now, err := survey(ctx, to, r.Keys, content)
		if err != nil {
			return found, err
		}
		if interrupted {
			found.basis, err = readNote[basis](ctx, to, basisKey)
			found.basis.History = found.basis.History.shared(content.header.all())
		} else {
			found.basis, err = now.basis(ctx, to, content)
		}
		if err != nil {
			return found, err
		}
		found.judge(now, content)
	}
	return found, to.writeNote(ctx, basisKey, found.basis)
}

// basis returns the basis for a store that no restore has changed yet.
func (s *replaced) basis(ctx context.Context, to *target, content contents) (basis, error) {
	own, err := readNote[history](ctx, to, historyKey)
	if err != nil {
		return basis{}, err
	}
	backup := content.header
	b := basis{History: own.shared(backup.all())}
	// The backup is that of an older release, or was taken from a full store, or too many backups have followed it.
	unlisted := !backup.History.has(backup.Taken) && (len(own) == 0 || own[0] > backup.Taken.UnixNano())
	forgotten := len(own) == maxHistory && own[1] > backup.Taken.UnixNano()
	if (unlisted || forgotten) && s.continues(content) {
		b.History = b.History.with(backup.Taken)
	}
	for tenant := range content.tenants {
		if !s.hasTenant(tenant) {
			b.Removed = append(b.Removed, tenant)
		}
	}
	return b, nil
}

// judge finds the sessions that have ended.
func (l *logouts) judge(now *replaced, content contents) {
	until := l.basis.History.last()
	hadAll := l.basis.History.has(content.header.Taken)
	l.related = !until.IsZero()
	removed := map[string]bool{}
	for _, tenant := range l.basis.Removed {
		removed[tenant] = true
	}
	for key, session := range content.sessions {
		had := (hadAll || session.storedSince.Before(until)) && !removed[key.Tenant]
		stored, present := now.sessions[key]
		ended := stored.supersedes(session) || (l.related && now.revokes(key.Tenant, session, had))
		switch {
		case had && !present:
			l.ended[key] = leaveOut
		case had && ended:
			l.ended[key] = remove
		case ended:
			l.ended[key] = bury
		case !session.expired && (!present || now.hidesLogoutOf(key, session)):
			l.unverified++
		}
		if l.ended[key] != 0 && !session.expired {
			l.count++
		}
	}
}

// endSessions makes the first changes of a restore; see the top of this file.
func (r Restorer) endSessions(ctx context.Context, to *target, content contents, l logouts, v *versions) error {
	w := bulk.NewWriters(to.pinned(ctx))
	for key, how := range l.ended {
		if how == leaveOut {
			continue
		}
		write := func(ctx context.Context) error { return bulk.Remove(ctx, to, key, store.Any) }
		if how == bury {
			value := r.Keys.Encrypt(key, v.tombstone(key, content.sessions[key]))
			one := bulk.Record{Key: key, Value: value, Expires: time.Now().Add(tombstoneTTL)}
			write = func(ctx context.Context) error { return bulk.Put(ctx, to, one, store.Any) }
		}
		retried := func(ctx context.Context) error { return identity.Retry(ctx, func() error { return write(ctx) }) }
		if w.Run(retried) != nil {
			break
		}
	}
	return w.Wait()
}

// tombstone returns the record that ends a session of the backup.
func (v *versions) tombstone(key proto.Key, s backupSession) []byte {
	ended := proto.Session{Created: time.UnixMilli(s.created), LastAccess: time.Now()}
	ended.Stamp(v.next(key, s.version), v.writer)
	ended.Changed = ended.Version
	ended.End = &proto.End{At: proto.VersionAt(ended.LastAccess), Deleted: true}
	return ended.Encode()
}

// unlist removes the sessions that have ended from a user's record. It returns other records as they are.
func (l logouts) unlist(key proto.Key, value []byte) []byte {
	if key.Kind != proto.KindUser || len(l.ended) == 0 {
		return value
	}
	user, err := proto.DecodeUser(value)
	if err != nil {
		return value
	}
	user.Sessions = slices.DeleteFunc(user.Sessions, func(s proto.UserSession) bool {
		return l.ended[proto.Key{Tenant: key.Tenant, Kind: proto.KindSession, ID: s.ID}] != 0
	})
	return user.Encode()
}

// report tells the operator what has become of the logouts since the backup.
func (r Restorer) report(l logouts, content contents) {
	if l.count > 0 {
		r.Say(fmt.Sprintf("%d sessions of the backup have ended since, and stay logged out; "+
			"if they were ended or deleted by mistake, restore again with --undo-logouts", l.count))
	}
	switch {
	case len(content.sessions) == 0:
	case r.UndoLogouts:
		r.Say("warning: users who have logged out since the backup are logged in again")
	case !l.related:
		r.Say("warning: this store has no record of the logouts since the backup, so those users are logged in again")
	case l.unverified > 0:
		r.Say(fmt.Sprintf("warning: %d sessions are restored that this store has lost, has never had, or cannot "+
			"read; users who have logged out of them since the backup are logged in again", l.unverified))
	case l.count == 0:
		r.Say("no session of the backup has been logged out since")
	}
}
