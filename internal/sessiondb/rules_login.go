package sessiondb

import (
	"cmp"
	"slices"
	"time"

	"klatch/proto"
)

// This file holds the rules for transitions.

// transition is a request that gives a session an ID or a user: a creation, a rotation or a login. It commits the
// session, the record of its old ID and the user's list in one transaction.
type transition struct {
	request
	creation bool // for Commit
	inPlace  bool // for SetUser

	key   proto.Key // of the resulting session
	nonce uint64    // random
}

// oldID returns the ID in the request's cookie, or "" if it has none.
func (t *transition) oldID() string {
	if t.view.base == nil {
		return t.view.draft.Replaces
	}
	return t.view.id
}

// isCurrent reports whether the request's session still has the ID by which it was loaded.
func (t *transition) isCurrent(old chain) bool {
	return t.view.base != nil && old != nil && old[0].Value.End == nil
}

// userNames returns the user that the session is to have, and the one whose list it must leave. Either may be empty.
func (t *transition) userNames(old chain) (user, previous string) {
	inherited := t.view.record.User
	if t.view.base != nil && len(old) > 0 {
		inherited = old[0].Value.User
	}
	if !t.Unbind {
		user = cmp.Or(t.User, inherited)
	}
	if t.isCurrent(old) && (t.inPlace || t.Unbind) && inherited != user {
		previous = inherited
	}
	return user, previous
}

// isOwn reports whether an entry on a user's list is that of the request's session, under its old or its new ID.
func (t *transition) isOwn(s proto.UserSession) bool { return s.ID == t.oldID() || s.ID == t.key.ID }

// othersOf returns the user's other sessions.
func (t *transition) othersOf(user *proto.User) []proto.UserSession {
	return slices.DeleteFunc(slices.Clone(user.Sessions), t.isOwn)
}

// transition gives a session its new ID or user, and applies the request's changes.
func (r rules) transition(read snapshot, t *transition) (plan, error) {
	old := read.chain
	current := t.isCurrent(old)
	switch {
	case read.taken != nil:
		return r.repeatTransition(read, t)
	case t.inPlace && current && hasSaved(old[0].Value.Session, t.ID):
		if old[0].Value.User != t.User { // the retry must not gain access to the next user's session
			return plan{}, ErrGone
		}
		p := plan{unchanged: old[0], repeated: true}
		r.confirm(&p, t.key)
		return p, nil
	}
	if err := t.checkOrigin(read); err != nil {
		return plan{}, err
	}
	next, startsOver, err := inherit(read, t)
	if err != nil {
		return plan{}, err
	}
	if startsOver {
		next = r.startOver(next, t.nonce)
	}
	made, err := t.editOf(next)
	hasRead := t.Change == nil || t.Seen != nil // otherwise nothing says what the login has seen
	if err == nil && current && !startsOver && hasRead {
		err = r.checkStrict(&t.request, made, next)
	}
	if err != nil {
		return plan{}, err
	}
	if startsOver && t.User == "" && !made.cleared && t.view.accessTo(old[0].Value) != mayRead {
		return plan{}, old[0].Value.gone() // the user is among the values, which are gone
	}
	if current && read.starved && t.lock.token == 0 {
		return plan{}, ErrLocked // take the lock, since a login is slower than the saves that it competes with
	}

	p := plan{startsOver: startsOver, logsOut: t.logsOut() && current && !startsOver && old[0].Value.User != ""}
	var base *storedRevision
	if t.inPlace {
		base = old[0]
		rememberSave(next, t.ID)
	} else {
		r.issue(next, old, t, startsOver)
		if startsOver || t.view.base == nil { // neither a secret nor a value passes from one epoch to the next
			next.TenantEpoch = read.epoch
		}
	}
	var inherited proto.Attributes
	if t.view.base != nil { // those of a draft have passed no check
		inherited = next.Attributes
	}
	r.revise(next, made, t)
	if p.logsOut {
		r.fitLogout(next, inherited)
	}
	if err := cmp.Or(checkAttributes(next.Attributes), r.list(&p, next, read, t)); err != nil {
		return plan{}, err
	}
	if err := r.fit(next, inherited, !t.creation); err != nil {
		return plan{}, err
	}
	r.put(&p, r.newWrite(t.key, base, next, r.stampChange(t.key, next, base == nil)))

	if t.inPlace {
		r.confirm(&p, t.key)
	} else if len(old) > 0 {
		r.retire(&p, old, next, t)
	}
	if previous := read.previousUser; previous != nil {
		if user := unlist(previous.Value, t.view.id); user != nil {
			_, name := t.userNames(old)
			p.users = append(p.users, userWrite{userKey(t.key.Tenant, name), previous, user})
		}
	}
	return p, nil
}

// repeatTransition decides a transition whose new ID is taken. It succeeds if an earlier attempt of the same request
// has taken it.
func (r rules) repeatTransition(read snapshot, t *transition) (plan, error) {
	taken := read.taken.Value
	if t.ID == "" || taken.End != nil || taken.Request != digest(t.oldID()+t.ID) {
		return plan{}, ErrExists
	}
	p := plan{unchanged: read.taken, repeated: true}
	p.startsOver = len(read.chain) > 0 && read.chain[0].Value.isTombstone()
	if t.oldID() != "" { // that attempt may have failed before it published its invalidations
		r.confirm(&p, sessionKey(t.key.Tenant, t.oldID()))
	}
	if taken.listened() && taken.RemindedUntil != 0 { // or before its reminder was durable
		p.reminders = append(p.reminders, r.reminderOf(taken))
	}
	if t.LogoutOthers {
		r.confirm(&p, taken.userKey())
	}
	return p, nil
}

// inherit returns a clone of the record from which the session continues, or an error if the request is too late. If
// startsOver is set, the content of that record must not carry over.
func inherit(read snapshot, t *transition) (next *proto.Session, startsOver bool, err error) {
	view, old := &t.view, read.chain
	isLogin := t.authenticates() && !t.inPlace
	switch {
	case view.base == nil && !t.inPlace && (isLogin || t.creation || t.oldID() == ""):
		return view.record.Clone(), false, nil
	case len(old) == 0 && isLogin && t.User != "":
		return &proto.Session{}, true, nil
	case len(old) == 0 || view.base == nil:
		return nil, false, ErrGone
	}
	own := old[0].Value
	early := view.accessTo(own) != mayRead
	revoked := own.isTombstone() && own.User != "" && own.TenantEpoch == read.epoch
	submittedTwice := t.KeepSecret && t.User == own.User
	next = own.Clone()
	switch {
	case !isLogin && (own.End != nil || !early && !submittedTwice):
		return nil, false, own.gone()
	case t.inPlace && own.User != "" && cmp.Or(read.previousUser, read.user).Value.revokes(own.UserEpoch):
		return nil, false, ErrGone // a revoked secret never comes back
	case t.inPlace && t.User != "" && view.access != mayBind && !t.KeepSecret:
		return nil, false, ErrNotFresh
	case own.End == nil:
		if err := cmp.Or(checkVersion(next, t.IfMatch), checkLease(next, t.lock, read)); err != nil {
			return nil, false, err
		}
	case old.live(), revoked && early && t.logsInAs(own.User):
		next.End = nil
		next.Notice = nil
		next.DeletedBy = 0
	default:
		return next, true, nil
	}
	otherUser := own.User != "" && t.User != "" && t.User != own.User
	return next, otherUser && !t.inPlace, nil
}

// startOver returns an empty record that has only the lock and the history of old.
func (r rules) startOver(old *proto.Session, nonce uint64) *proto.Session {
	next := r.blankRecord(nonce)
	next.Version, next.Changed = old.Version, old.Changed
	next.Writes = old.Writes
	next.Lease = old.Lease
	return next
}

// issue prepares next for its new ID, and decides whether the old ID gets a grace period.
func (r rules) issue(next *proto.Session, old chain, t *transition, startsOver bool) {
	next.Nonce = t.nonce
	next.Parent = digest(t.oldID())
	next.Saves = nil
	next.Request = 0
	if t.ID != "" {
		next.Request = digest(t.oldID() + t.ID)
	}
	next.Grace = nil
	switch {
	case t.resumes(old) && !t.LogoutOthers:
		next.Grace = &proto.Grace{Cleared: true}
	case startsOver, t.LogoutOthers, t.view.base == nil:
	case t.isCurrent(old):
		next.Grace = &proto.Grace{Until: r.now.Add(rotateGrace)}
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
func (r rules) revise(next *proto.Session, made edit, t *transition) {
	next.LastAccess = later(next.LastAccess, r.now)
	if !t.creation {
		next.FirstIdle = 0
	}
	if t.authenticates() {
		next.LoginAge = max(r.now.Sub(next.Created), 0).Truncate(time.Millisecond)
	}
	if (t.Unbind || t.inPlace) && next.User != t.User {
		r.changeUser(next, t)
	}
	if made.cleared { // including what an attacker with the old secret has saved since the request's read
		next.Attributes = proto.Attributes{}
	}
	made.applyTo(next)
	made.protect(next, r.now)
}

// changeUser gives next another user, or none, and shuts out the requests that have read the session before. Otherwise
// a slow "the second factor is verified" would reach the next user.
func (r rules) changeUser(next *proto.Session, t *transition) {
	switch {
	case next.User != "":
		next.Grace = nil
	case next.Grace != nil && t.view.access != mayBind: // otherwise this completes the login that has rotated the ID
		next.Grace = &proto.Grace{Cleared: true}
	}
	next.User = t.User
	next.Unbound = r.clock.Next(next.Unbound)
	next.Nonce = t.nonce
}

// list binds next to its user, if it has one, and puts it on the user's list in place of its old ID.
func (r rules) list(p *plan, next *proto.Session, read snapshot, t *transition) (err error) {
	next.User = cmp.Or(t.User, next.User)
	if next.User == "" {
		return nil
	}
	known := read.user.Value
	if !t.logsInAs(next.User) && t.view.base != nil && known.revokes(next.UserEpoch) {
		return ErrGone
	}
	own := proto.UserSession{ID: t.key.ID, Label: t.Label, Bound: r.now, Parent: next.Parent}
	i := slices.IndexFunc(known.Sessions, t.isOwn)
	if i >= 0 {
		own.Label = cmp.Or(own.Label, known.Sessions[i].Label)
		if !t.authenticates() {
			own.Bound = known.Sessions[i].Bound
		}
	}
	p.others = t.othersOf(&known.User)
	user := known.Clone()
	switch {
	case t.LogoutOthers || known.lost:
		user = r.revoke(known, origin{})
		user.Sessions = []proto.UserSession{own}
	case i >= 0 && !t.authenticates():
		user.Sessions[i] = own
	default:
		// After a lost response, the login form may have started a session. This still repeats that login.
		for i, s := range p.others {
			if len(read.chain) > 0 && s.Parent != 0 && s.Parent == read.chain[0].Value.Parent {
				p.others[i].Parent = own.Parent
			}
		}
		user.Sessions = append(without(slices.Clone(p.others), read.dead...), own)
		if p.evicted, err = r.overLimit(user.Sessions); err != nil {
			return err
		}
	}
	next.UserEpoch = user.Epoch
	cover(user, slices.IndexFunc(user.Sessions, t.isOwn), newRevision(t.key, next))
	name, _ := t.userNames(read.chain)
	key := userKey(t.key.Tenant, name)
	p.users = append(p.users, userWrite{key, read.user, user})
	if t.LogoutOthers {
		r.confirm(p, key)
	}
	return nil
}

// retire makes the record of the old ID name next as its successor. Even without a grace period, that keeps requests
// with the old cookie from starting a session, whose cookie would replace the new one.
func (r rules) retire(p *plan, old chain, next *proto.Session, t *transition) {
	entry := old[0]
	own := entry.Value
	end := &proto.End{At: r.clock.Next(0), Successor: t.key.ID, Until: r.now.Add(rotateGrace)}
	retired := r.nextRecord(entry)
	retired.End = end
	retired.Lease = nil
	if p.logsOut && next.Grace == nil { // no request can read them, and no quota would limit their duplicates
		retired.Attributes = proto.Attributes{}
	}
	if t.Unnamed && t.isCurrent(old) && next.Grace != nil && next.Grace.Cleared {
		retired.Attributes = proto.Attributes{} // for all that klatch knows, this is a logout
	}
	if len(old) > 1 {
		p.lockedID = old.last().Value.key.ID
	}
	switch {
	case t.isCurrent(old) && p.startsOver, t.creation && own.End == nil:
		end.Deleted = true
		tombstone := r.tombstone(own)
		tombstone.End = end
		if own.User != next.User {
			tombstone.DeletedBy = t.view.origin.deleter()
		}
		r.end(p, entry, tombstone, proto.Destroyed)
	case t.isCurrent(old):
		r.put(p, r.newWrite(own.key, entry, retired, proto.Event{
			Key: own.key, Cause: proto.Rotated, Version: retired.Version, Previous: own.Changed, User: own.User,
		}))
	case next.Grace != nil && !own.isTombstone(): // a repeated login
		end.At, end.Until = own.End.At, own.End.Until
		r.put(p, r.newWrite(own.key, entry, retired))
	case own.isTombstone() && !own.replaced():
		end.At = own.End.At
		end.Deleted = true
		if next.Grace != nil { // see resumes
			retired.DeletedBy = 0
		}
		r.put(p, r.newWrite(own.key, entry, retired))
	case p.startsOver && old.live(): // a change of user includes a logout
		if t.view.accessTo(own) != mayRead {
			entry = old.last()
		}
		r.end(p, entry, r.logoutTombstone(entry.Value, t.view.origin), proto.Destroyed)
	default:
		return
	}
	r.confirm(p, entry.Value.key)
}
