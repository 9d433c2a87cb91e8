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
	creation bool // the first Commit of a new session
	inPlace  bool // SetUser: the user changes, and the ID stays

	caller Application

	key   proto.Key // the key of the resulting session
	nonce uint64    // the session's next Nonce, drawn in advance because the rules use no randomness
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
	return t.view.base != nil && old != nil && old[0].Value.isLive()
}

// keepsFirstIdle reports whether t only starts a session. The adapters for scs and gorilla do that with a rotation.
func (t *transition) keepsFirstIdle() bool {
	return t.creation || (t.view.base == nil && t.view.draft.FirstVisit)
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

// switchesUser reports whether the request logs in on a session that it has seen with another user.
func (t *transition) switchesUser(old chain) bool {
	if t.User == "" {
		return false
	}
	if len(old) > 0 && old[0].Value.User != "" {
		return old[0].Value.User != t.User
	}
	if seen := t.view.record.User; seen != "" && seen != t.User { // the origin keeps only the request's first user
		return true
	}
	return !t.view.origin.hasUser("") && !t.view.origin.hasUser(t.User) // most tombstones have no user
}

// isOwn reports whether an entry on a user's list is that of the request's session, under its old or its new ID.
// The cookie of another application names no session of this one.
func (t *transition) isOwn(s proto.UserSession) bool {
	return s.ID == t.key.ID || (s.ID == t.oldID() && t.caller.lists(s))
}

// othersOf returns the user's other sessions.
func (t *transition) othersOf(user *proto.User) []proto.UserSession {
	return slices.DeleteFunc(slices.Clone(user.Sessions), t.isOwn)
}

// forTransition returns the rules for t. A caller that names no application leaves the session in the one that it has.
func (r rules) forTransition(read fetched, t *transition) rules {
	if r.application.name != "" || t.creation || len(read.chain) == 0 {
		return r
	}
	if name := read.chain[0].Value.Application.String(); name != "" {
		r.application = Application{name: name, unnamed: true}
	}
	return r
}

// transition gives a session its new ID or user, and applies the request's changes.
func (r rules) transition(read fetched, t *transition) (plan, error) {
	r = r.forTransition(read, t)
	old := read.chain
	current := t.isCurrent(old)
	switch {
	case read.taken != nil:
		return r.repeatTransition(read, t)
	case t.inPlace && current && hasSaved(old[0].Value.Session, t.ID):
		// This is a retry. If the user has changed again since the first attempt, success would give the request access
		// to that other user's session.
		if old[0].Value.User != t.User {
			return plan{}, ErrGone
		}
		p := plan{unchanged: old[0], repeated: true}
		r.confirm(&p, t.key)
		return p, nil
	}
	if err := t.checkOrigin(read, r.application.name); err != nil {
		return plan{}, err
	}
	repeats, err := r.repetitionOf(old, t)
	if err != nil {
		return plan{}, err
	}
	if repeats == supersedes {
		read.dead = append(slices.Clip(read.dead), old.last().Value.key.ID)
	}
	next, startsOver, err := inherit(read, t, repeats)
	if err != nil {
		return plan{}, err
	}
	if startsOver {
		next = r.startOver(next, t.nonce)
	}
	made, err := t.editOf(next)
	if err != nil {
		return plan{}, err
	}
	if startsOver && t.User == "" && !made.cleared && t.view.accessTo(old[0].Value) != mayRead {
		// An application that names no user keeps the user in the attributes. This request counts on the ones that it
		// has read, but they have ended with the session.
		return plan{}, old[0].Value.gone()
	}
	v, err := r.validateTransition(t, made, old, next, startsOver)
	if err != nil {
		return plan{}, err
	}
	if current && read.starved && t.lock.token == 0 {
		// A login is slower than the saves that it competes with, and could lose to them forever. ErrLocked makes
		// commitOrWait take the session's lock, and a logout end the session.
		return plan{}, ErrLocked
	}

	p := plan{startsOver: startsOver, logsOut: t.logsOut() && current && !startsOver && old[0].Value.User != ""}
	var base *storedRevision
	if t.inPlace {
		base = old[0]
		rememberSave(next, t.ID)
	} else {
		r.issue(next, old, t, startsOver)
		// Only a session that inherits nothing joins the current epoch. Any other keeps the old session's epoch, so
		// that a concurrent LogoutAll ends it too.
		if startsOver || t.view.base == nil {
			next.TenantEpoch = read.epoch
		}
	}
	var inherited proto.Attributes
	// fit tolerates stored attributes that already exceed the size limit. The attributes of an unsaved session have
	// never been checked against the limit, so they must count as new.
	if t.view.base != nil {
		inherited = next.Attributes
	}
	r.revise(next, v.edit, t)
	if p.logsOut {
		r.fitLogout(next, inherited)
	}
	if err := cmp.Or(checkAttributes(next.Attributes), r.list(&p, next, read, t)); err != nil {
		return plan{}, err
	}
	if err := r.fit(next, inherited, !t.creation); err != nil {
		return plan{}, err
	}
	event := r.stampChange(t.key, next, base == nil)
	r.noteLockedChange(&t.request, next, inherited)
	r.put(&p, r.newWrite(t.key, base, next, event))
	v.note(next.Changed, next.Changed)
	p.verdict = v

	if t.inPlace {
		r.confirm(&p, t.key)
	} else if len(old) > 0 {
		r.retire(&p, old, next, t, repeats)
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
func (r rules) repeatTransition(read fetched, t *transition) (plan, error) {
	taken := read.taken.Value
	if !taken.isLive() {
		return plan{}, ErrEnded
	}
	if t.ID == "" || taken.Request != digest(t.oldID()+t.ID) {
		return plan{}, ErrExists
	}
	p := plan{unchanged: read.taken, repeated: true}
	p.startsOver = len(read.chain) > 0 && read.chain[0].Value.isTombstone()
	if t.oldID() != "" { // the earlier attempt may have failed before it published its invalidations
		r.confirm(&p, sessionKey(t.key.Tenant, t.oldID()))
	}
	if taken.listened() && taken.RemindedUntil != 0 { // it may also have failed before its reminder was durable
		p.reminders = append(p.reminders, r.reminderOf(taken))
	}
	if t.LogoutOthers {
		r.confirm(&p, taken.userKey())
	}
	return p, nil
}

// inherit decides what the resulting session takes over from the old one. It returns a clone of the record to continue
// from, or an error that refuses the transition. If startsOver is set, the caller must drop that record's content.
//
// checkOrigin has already refused the logins that would undo another request's logout.
func inherit(read fetched, t *transition, repeats repetition) (next *proto.Session, startsOver bool, err error) {
	view, old := &t.view, read.chain
	// A login with a new ID can do without a live session, because the application has authenticated the user. A mere
	// rotation or a change in place has nothing to go on but the old session.
	isLogin := t.authenticates() && !t.inPlace
	switch {
	case view.base == nil && !t.inPlace && (isLogin || t.creation || t.oldID() == ""):
		// The request has started a session and not saved it yet, so the view is all there is. This excludes a mere
		// rotation of a cookie that has no session: success would tell the caller that its session still exists.
		return view.record.Clone(), false, nil
	case len(old) == 0 && isLogin && t.User != "":
		// The request has loaded a session, but the store no longer has even a tombstone of it. The attributes are
		// lost, but the login names its user and does not need them. If the request had read that same user from the
		// session, checkOrigin has refused it, because the session may have ended by a logout.
		return &proto.Session{}, true, nil
	case len(old) == 0 || view.base == nil:
		// There is no stored session to rotate or to change in place. An unnamed login fails too, because its user may
		// have been in the lost attributes.
		return nil, false, ErrGone
	}
	own := old[0].Value
	// A request is early if it began before the ID ended, and no other request has changed the user in place since.
	early := view.accessTo(own) != mayRead
	// What the tombstone of a revoked session keeps must not outlast a LogoutAll.
	revoked := own.isRevoked() && own.TenantEpoch == read.epoch
	// A login form that keeps the secret was submitted twice, and the other request has already set the same user.
	submittedTwice := t.KeepSecret && t.User == own.User
	// After an automatic login, a request that has seen an empty session must not copy the guest's values.
	sawNothing := view.hidden && own.isAlias() && own.End.Repeat != nil
	next = own.Clone()
	switch {
	case !isLogin && (!own.isLive() || !early && !submittedTwice):
		// If the ID has ended, going on would undo a logout, or turn an old cookie into a lasting one. If the user has
		// changed in place, the request would act on a login that it has never seen. A double submit is exempt from the
		// latter, because it asks for the user that the session already has.
		return nil, false, own.gone()
	case t.inPlace && own.User != "" && cmp.Or(read.previousUser, read.user).Value.revokesSession(own.Session):
		// The user has logged out everywhere, which writes only the user's record, so this session has no tombstone
		// yet. Setting or removing its user would make the revoked secret valid again, for a thief too.
		// The record of own.User is read.previousUser if the user changes, and otherwise read.user.
		return nil, false, ErrGone
	case t.inPlace && t.User != "" && view.access != mayBind && !t.KeepSecret:
		// The secret came from a cookie, which an attacker may have planted (session fixation). Binding a user to it
		// would log the attacker in too.
		return nil, false, ErrNotFresh
	case own.isLive():
		// The usual case: the session is live, and continues. Like a save, the request must respect IfMatch and the
		// lock.
		if err := cmp.Or(checkVersion(next, t.IfMatch), checkLease(next, t.lock, read)); err != nil {
			return nil, false, err
		}
	case old.live() && (early && !sawNothing || repeats != separate), revoked && early && t.logsInAs(own.User):
		// The ID has ended, but its record still has attributes that this login may keep.
		//
		// Either the record is an alias, and the form was submitted twice. The login continues from the alias and never
		// from the successor, because the old cookie may be an attacker's.
		//
		// Or the session was revoked during the request: Ann changes her password, and that request revokes all her
		// sessions and logs her in again.
		next.End = nil
		next.Notice = nil
		next.DeletedBy = 0
		if repeats == supersedes { // so that the first login's token ends once this login gets its own
			next.Remember = old.last().Value.Remember
		}
	default:
		// The session was logged out, has expired, or was revoked and the case above does not apply. Or the ID is an
		// alias, and the request is late, or the successor has ended or grants it no access. The user may log in, but
		// inherits nothing.
		return next, true, nil
	}
	// Bob logs in on a browser that still has Ann's session, and must not get her attributes. A change in place keeps
	// them, because the framework that asks for it decides by itself what to clear.
	otherUser := own.User != "" && t.User != "" && t.User != own.User
	return next, otherUser && !t.inPlace, nil
}

// startOver returns an empty record that keeps only the lock, the versions and the list of recent writes of old.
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
		// Requests with the old ID can save nothing, but their logout must still find the new session.
		next.Grace = &proto.Grace{Cleared: true}
	case t.repeatsLogin(old):
		next.Grace = old.last().Value.Grace
	case startsOver, t.LogoutOthers, t.view.base == nil:
		// No grace period: the new session does not continue the old one, or the old cookie is to be logged out.
	case t.isCurrent(old):
		next.Grace = &proto.Grace{Until: r.now.Add(rotateGrace)}
	}
}

// revise applies the request's changes and the login to next.
func (r rules) revise(next *proto.Session, made edit, t *transition) {
	next.LastAccess = later(next.LastAccess, r.now)
	if !t.keepsFirstIdle() {
		next.FirstIdle = 0
	}
	if t.authenticates() {
		next.LoginAge = max(r.now.Sub(next.Created), 0).Truncate(time.Millisecond)
	}
	if (t.Unbind || t.inPlace) && next.User != t.User {
		r.changeUser(next, t)
	}
	// A request that clears the session deletes only the attributes that it has seen. Also drop those that were saved
	// since, perhaps by an attacker who has the old secret.
	if made.cleared {
		next.Attributes = proto.Attributes{}
	}
	made.applyTo(next)
	made.protect(next, r.now)
}

// changeUser gives next another user, or none. The new nonce keeps requests that have read the session earlier from
// saving. Otherwise a slow request could save "the second factor is verified" into the next user's session.
func (r rules) changeUser(next *proto.Session, t *transition) {
	switch {
	case next.User != "":
		// The previous user is logged out, so the ID from before the last rotation loses its access too.
		next.Grace = nil
	case next.Grace != nil && t.view.access != mayBind:
		// Requests with the ID from before the last rotation may no longer change attributes. But if this request has
		// made that rotation itself (mayBind), both steps are one login, and its grace period stays.
		next.Grace = &proto.Grace{Cleared: true}
	}
	next.User = t.User
	next.Remember = nil
	unbound := moment(r.clock.Next(next.Unbound), r.shared)
	if !inFuture(next.Unbound, r.shared) {
		unbound = max(unbound, next.Unbound+1) // see origin.predatesUserOf
	}
	next.Unbound = unbound
	next.Nonce = t.nonce
}

// list binds next to its user, if it has one, and puts it on the user's list in place of its old ID.
func (r rules) list(p *plan, next *proto.Session, read fetched, t *transition) (err error) {
	next.User = cmp.Or(t.User, next.User)
	if next.User == "" {
		next.Application = proto.NameOf(r.application.name)
		return nil
	}
	known := read.user.Value
	if !t.logsInAs(next.User) && t.view.base != nil && known.revokesSession(next) {
		return ErrGone
	}
	// This comes only now, because the application decides which revocations have ended the old session.
	next.Application = proto.NameOf(r.application.name)
	own := listingOf(t.key.ID, next, r.now)
	own.Label = t.Label
	own.Parent = next.Parent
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
		user = r.revoke(known, r.application.name, origin{})
		user.Sessions = append(slices.DeleteFunc(user.Sessions, t.isOwn), own)
	case i >= 0 && !t.authenticates():
		user.Sessions[i] = own
	default:
		// Ann logs in from cookie A, but the response is lost. The login form then replaces A with a new session B,
		// from which she logs in again. Give both logins the same parent, so that overLimit evicts the lost one first.
		for i, s := range p.others {
			if len(read.chain) > 0 && s.Parent != 0 && s.Parent == read.chain[0].Value.Parent {
				p.others[i].Parent = own.Parent
			}
		}
		user.Sessions = append(without(slices.Clone(p.others), read.dead...), own)
		p.unlisted = read.dead
		if p.eviction, err = r.overLimit(r.counted(user.Sessions)); err != nil {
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
func (r rules) retire(p *plan, old chain, next *proto.Session, t *transition, repeats repetition) {
	entry := old[0]
	own := entry.Value
	end := &proto.End{At: moment(r.clock.Next(0), r.shared), Successor: t.key.ID, Until: r.now.Add(rotateGrace)}
	retired := r.nextRecord(entry)
	retired.End = end
	retired.Lease = nil
	// Without a grace period, no request can read the alias's attributes. A logout is exempt from quotas, so keeping
	// them would let repeated logouts fill the store.
	if p.logsOut && next.Grace == nil {
		retired.Attributes = proto.Attributes{}
	}
	if t.Unnamed && t.isCurrent(old) && next.Grace != nil && next.Grace.Cleared {
		// A new ID with no user name and cleared attributes may be a framework's logout. Requests in flight must then
		// not get the attributes, which may say that the user is logged in.
		retired.Attributes = proto.Attributes{}
	}
	if len(old) > 1 {
		p.lockedID = old.last().Value.key.ID
	}
	switch {
	case t.isCurrent(old) && p.startsOver, t.creation && own.isLive():
		// The new session does not continue the old one, as when another user logs in. The old session ends.
		end.Deleted = true
		tombstone := r.tombstone(own)
		tombstone.End = end
		if own.User != next.User {
			tombstone.DeletedBy = t.view.origin.deleter()
		}
		r.end(p, entry, tombstone, proto.Destroyed)
	case t.isCurrent(old):
		end.Repeat = t.repeatOf(own, next)
		event := eventOf(own.key, own.Session, proto.Rotated)
		event.Version = retired.Version
		r.put(p, r.newWrite(own.key, entry, retired, event))
	case next.Grace != nil && own.isAlias():
		// A repeated login takes over the alias, without extending the grace period; see issue.
		if repeats == supersedes {
			r.undoLogin(p, old.last(), *end)
		}
		end.Repeat = repeats.after(own.End.Repeat, next)
		end.At, end.Until = own.End.At, own.End.Until
		r.put(p, r.newWrite(own.key, entry, retired))
	case own.isTombstone() && !own.replaced():
		// This is the first login since the session ended. The record stays a tombstone, and gains a successor.
		end.At = own.End.At
		end.Deleted = true
		if next.Grace != nil { // the request's own logout was only the first step of this login; see resumes
			retired.DeletedBy = resumed
		}
		r.put(p, r.newWrite(own.key, entry, retired))
	case p.startsOver && old.live() && t.switchesUser(old):
		// Another user logs in from an alias, which logs the previous user out. As in delete, a request that began
		// before the rotation ends the successor, and a later one only the alias.
		if t.view.accessTo(own) != mayRead {
			entry = old.last()
		}
		r.end(p, entry, r.logoutTombstone(entry.Value, t.view.origin), proto.Destroyed)
	default:
		return
	}
	r.confirm(p, entry.Value.key)
}
