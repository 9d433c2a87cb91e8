package sessiondb

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// This file decides what a transition writes. Its first attempt starts from the revision that the request has loaded,
// so a login takes two round trips: the read of the user, and the transaction.

// prepare stages one attempt of the transition.
func (t *transition) prepare(ctx context.Context, tx *txn, lease heldLease) error {
	barrier := store.NewBarrier(t.m.records.Store)
	old, err := t.readOld(ctx, tx.Level)
	if err != nil {
		return err
	}
	if tx.Level == Latest && !t.inPlace {
		if err := t.findExisting(ctx, old); !errors.Is(err, ErrNotFound) {
			return err
		}
	}
	if t.inPlace && t.isCurrent(old) && hasSaved(old[0].Value.Session, t.Request) {
		if tx.Level != Latest {
			return record.ErrStale
		}
		t.existing = old[0]
		t.invalidate(t.key)
		return record.AwaitDurable(ctx, barrier)
	}
	next, err := t.inherit(old, lease)
	if err != nil {
		return err
	}
	current := t.isCurrent(old)
	if current && tx.starved() && lease.token == 0 {
		return ErrLocked // take the lock, since a login is slower than the saves that it competes with
	}
	var origin uint64
	if old != nil {
		origin = old[0].Value.Parent
	}
	if t.inPlace {
		rememberSave(next, t.Request)
	} else {
		t.issue(next, old)
	}
	if err := t.revise(next); err != nil {
		return err
	}
	if err := t.list(ctx, tx, next, origin); err != nil {
		return err
	}
	var base *storedRevision
	if t.inPlace {
		base = old[0]
	}
	write := t.m.newWrite(t.key, base, next, t.m.stampChange(t.key, next, base == nil))
	if err := t.m.checkSize(len(write.Encoded)); err != nil {
		return err
	}
	tx.stage(write)
	if t.inPlace {
		t.invalidate(t.key)
	} else if old != nil {
		t.retire(tx, old, next)
	}
	if t.inPlace && t.startsOver {
		tx.Require(t.m.endNotice(base, t.m.Now())...)
	}
	if current && (t.inPlace || t.Unbind) {
		if err := t.unlistPrevious(ctx, tx, old[0].Value.User); err != nil {
			return err
		}
	}
	return tx.applyOnce(ctx, t.view.access)
}

// oldID returns the ID in the request's cookie, or "" if it has none.
func (t *transition) oldID() string {
	if t.view.base == nil {
		return t.view.draft.Replaces
	}
	return t.view.id
}

// readOld returns the chain of the old ID, or nil if there is none.
func (t *transition) readOld(ctx context.Context, level Level) (chain, error) {
	entry := t.view.base
	if t.oldID() == "" || entry == nil && !t.authenticates() {
		return nil, nil
	}
	if entry != nil && level != Latest && !t.m.outdated(entry) {
		return chain{entry}, nil
	}
	entry, err := t.m.fetch(ctx, t.m.key(t.oldID()), t.m.want(Latest))
	switch {
	case errors.Is(err, ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	case entry.Value.superseded:
		return nil, record.ErrStale
	}
	return t.m.follow(ctx, entry, Latest)
}

// findExisting returns ErrNotFound if the new ID is free, and nil if an earlier attempt of this request has taken it.
func (t *transition) findExisting(ctx context.Context, old chain) error {
	barrier := store.NewBarrier(t.m.records.Store)
	entry, err := t.m.fetch(ctx, t.key, t.m.want(Latest))
	switch {
	case errors.Is(err, ErrCorrupt):
		return ErrExists
	case err != nil:
		return err
	case t.Request == "" || entry.Value.End != nil || entry.Value.Request != digest(t.oldID()+t.Request):
		return ErrExists
	}
	t.existing = entry
	t.startsOver = old != nil && old[0].Value.isTombstone()
	if t.oldID() != "" { // that attempt may have failed before it told the peers
		t.invalidate(t.m.key(t.oldID()))
	}
	if t.LogoutOthers {
		t.invalidate(t.m.Users().key(entry.Value.User))
	}
	return record.AwaitDurable(ctx, barrier)
}

// isCurrent reports whether the request's session still has the ID by which it was loaded.
func (t *transition) isCurrent(old chain) bool {
	return t.view.base != nil && old != nil && old[0].Value.End == nil
}

// inherit returns a clone of the record from which the session continues, or an error if the request is too late.
func (t *transition) inherit(old chain, lease heldLease) (*proto.Session, error) {
	s := t.view
	isLogin := t.authenticates() && !t.inPlace
	switch {
	case s.base == nil && !t.inPlace && (isLogin || t.creation || t.oldID() == ""):
		return s.record.Clone(), nil
	case old == nil && isLogin && t.User != "":
		return t.startOver(&proto.Session{}), nil
	case old == nil || s.base == nil:
		return nil, ErrGone
	}
	r := old[0].Value
	early := s.accessTo(r) != mayRead
	revoked := r.isTombstone() && r.User != ""
	next := r.Clone()
	switch {
	case !isLogin && (r.End != nil || !early):
		return nil, r.gone()
	case t.inPlace && t.User != "" && s.access != mayBind:
		return nil, ErrNotFresh
	case r.End == nil:
		if err := cmp.Or(checkVersion(next, t.IfMatch), t.m.Locker().checkLease(r.key, next, lease)); err != nil {
			return nil, err
		}
	case old.live(), revoked && early && t.User != "":
		next.End = nil
	case early && t.User == "": // the user is among the values, which are gone
		return nil, r.gone()
	default:
		return t.startOver(next), nil
	}
	if r.User != "" && t.User != "" && t.User != r.User {
		return t.startOver(next), nil
	}
	if r.End != nil {
		return next, nil
	}
	return next, t.checkConflict(old[0])
}

// checkConflict returns an error if the request's changes conflict with those in the latest revision.
func (t *transition) checkConflict(latest *storedRevision) error {
	if t.Check != nil {
		return t.Check(view(latest))
	}
	return t.m.checkConflict(t.view, t.view.record, latest.Value.Session, CommitOptions{})
}

// startOver returns an empty record that has only the lock and the history of old.
func (t *transition) startOver(old *proto.Session) *proto.Session {
	t.startsOver = true
	next := t.m.blankRecord()
	next.Version, next.Changed = old.Version, old.Changed
	next.Writes = old.Writes
	next.Lease = old.Lease
	next.Parent, next.Request = old.Parent, old.Request
	return next
}

// issue prepares next for its new ID, and decides whether the old ID gets a grace period.
func (t *transition) issue(next *proto.Session, old chain) {
	next.Nonce = newNonce()
	next.Parent = digest(t.oldID())
	next.Saves = nil
	next.Request = 0
	if t.Request != "" {
		next.Request = digest(t.oldID() + t.Request)
	}
	next.Grace = nil
	switch {
	case t.startsOver, t.LogoutOthers, t.view.base == nil:
	case t.isCurrent(old):
		next.Grace = &proto.Grace{Until: t.m.records.Now().Add(rotateGrace)}
	case len(old) == 2 && old.live() && t.User != "" && t.User == old.last().Value.User:
		// The browser probably ends up with the cookie of the repeated login, so that takes over the grace period.
		// But another client may need the old ID to release its lock on the earlier successor.
		earlier := old.last().Value
		if lease := earlier.Lease; lease == nil || lease.Writer != 0 || lease.Token == t.Lease {
			next.Grace = earlier.Grace
		}
	}
}

// revise applies the request's changes and the login to next.
func (t *transition) revise(next *proto.Session) error {
	now := t.m.records.Now()
	next.LastAccess = later(next.LastAccess, now)
	if !t.creation {
		next.FirstIdle = 0
	}
	if t.authenticates() {
		next.LoginAge = max(now.Sub(next.Created), 0).Truncate(time.Millisecond)
	}
	if t.Unbind && next.User != "" {
		next.User = ""
		next.Unbound = t.m.records.Clock.Next(0)
		next.Nonce = newNonce()
		next.Grace = nil
	}
	made := t.view.edit
	if t.Change != nil {
		inherited := &Session{state: state{record: next}}
		if err := t.Change(inherited); err != nil {
			return err
		}
		made = inherited.edit
	}
	if made.cleared { // including what an attacker with the old secret has saved since the request's read
		next.Attributes = proto.Attributes{}
	}
	made.applyTo(next)
	made.protect(next, now)
	return checkAttributes(next.Attributes)
}

// list binds next to its user, if it has one, and puts it on the user's list in place of its old ID. origin is the
// Parent of the old ID.
func (t *transition) list(ctx context.Context, tx *txn, next *proto.Session, origin uint64) error {
	users := t.m.Users()
	name := cmp.Or(t.User, next.User)
	if name == "" {
		return nil
	}
	err := users.stage(ctx, tx, name, func(p *proto.User) (err error) {
		if t.User == "" && p.Epoch > next.UserEpoch { // only a login escapes a revocation
			return record.ErrStale
		}
		own := proto.UserSession{ID: t.key.ID, Label: t.Label, Bound: t.m.records.Now(), Parent: next.Parent}
		isOwn := func(s proto.UserSession) bool { return s.ID == t.oldID() || s.ID == own.ID }
		i := slices.IndexFunc(p.Sessions, isOwn)
		if i >= 0 {
			own.Label = cmp.Or(own.Label, p.Sessions[i].Label)
			if !t.authenticates() {
				own.Bound = p.Sessions[i].Bound
			}
		}
		t.others = slices.DeleteFunc(slices.Clone(p.Sessions), isOwn)
		switch {
		case t.LogoutOthers:
			users.revoke(p)
			p.Sessions = []proto.UserSession{own}
		case i >= 0 && !t.authenticates():
			p.Sessions[i] = own
		default:
			// After a lost response, the login form may have started a session. This still repeats that login.
			for i, s := range t.others {
				if origin != 0 && s.Parent == origin {
					t.others[i].Parent = own.Parent
				}
			}
			p.Sessions, t.evicted, err = users.admit(ctx, t.others, own)
		}
		next.User, next.UserEpoch = name, p.Epoch
		return err
	})
	if t.LogoutOthers {
		t.invalidate(users.key(name))
	}
	return err
}

// unlistPrevious removes the session from the list of its previous user.
func (t *transition) unlistPrevious(ctx context.Context, tx *txn, previous string) error {
	if previous == "" || previous == t.User {
		return nil
	}
	return t.m.Users().stage(ctx, tx, previous, func(p *proto.User) error {
		p.Sessions = without(p.Sessions, t.view.id)
		return nil
	})
}

// retire makes the record of the old ID name next as its successor. Even without a grace period, that keeps requests
// with the old cookie from starting a session, whose cookie would replace the new one.
func (t *transition) retire(tx *txn, old chain, next *proto.Session) {
	m := t.m
	r := old[0].Value
	end := &proto.End{At: m.records.Clock.Next(0), Successor: t.key.ID, Until: m.records.Now().Add(rotateGrace)}
	retired := m.nextRecord(old[0])
	retired.End = end
	retired.Lease = nil
	if len(old) > 1 {
		t.lockedID = old.last().Value.key.ID
	}
	switch {
	case t.isCurrent(old) && t.startsOver, t.creation && r.End == nil:
		end.Deleted = true
		tombstone := m.tombstone(r)
		tombstone.End = end
		tx.stageEnd(old[0], tombstone, proto.Destroyed)
	case t.isCurrent(old):
		tx.stage(m.newWrite(r.key, old[0], retired, proto.Event{
			Key: r.key, Cause: proto.Rotated, Version: retired.Version, Previous: r.Changed, User: r.User,
		}))
	case next.Grace != nil: // a repeated login
		end.At, end.Until = r.End.At, r.End.Until
		tx.stage(m.newWrite(r.key, old[0], retired))
	case r.isTombstone() && !r.replaced():
		end.At = r.End.At
		end.Deleted = true
		tx.stage(m.newWrite(r.key, old[0], retired))
	case t.startsOver && old.live(): // a change of user includes a logout
		ended := old[0]
		if t.view.accessTo(r) != mayRead {
			ended = old.last()
		}
		r = ended.Value
		tx.stageEnd(ended, m.tombstone(r), proto.Destroyed)
	default:
		return
	}
	t.invalidate(r.key)
}

// invalidate has the peers confirm that they have received what the transition publishes about key.
func (t *transition) invalidate(key proto.Key) {
	t.invalidated = append(t.invalidated, proto.Invalidate{Key: key, Version: t.m.Begin(t.m.records.Now())})
}

// digest returns a short hash of text, or zero if text is empty.
func digest(text string) uint64 {
	if text == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}
