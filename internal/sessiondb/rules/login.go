package rules

import (
	"cmp"
	"slices"
	"time"

	"klatch/proto"
)

// This file holds the rules for transitions.

// Transition is a request that gives a session an ID or a user: a creation, a rotation or a login. It commits the
// session, the record of its old ID and the user's list in one transaction.
type Transition struct {
	Proposal
	Creation bool // the first Commit of a new session
	InPlace  bool // SetUser: the user changes, and the ID stays

	Caller Application

	Key   proto.Key // the key of the resulting session
	Nonce uint64    // the session's next Nonce, drawn in advance because the rules use no randomness
}

// OldID returns the ID in the request's cookie, or "" if it has none.
func (t *Transition) OldID() string {
	if t.View.IsNew() {
		return t.View.Draft.Replaces
	}
	return t.View.ID
}

// isCurrent reports whether the request's session still has the ID by which it was loaded.
func (t *Transition) isCurrent(old Chain) bool {
	return !t.View.IsNew() && old != nil && old[0].Value.IsLive()
}

// keepsFirstIdle reports whether t only starts a session. The adapters for scs and gorilla do that with a rotation.
func (t *Transition) keepsFirstIdle() bool {
	return t.Creation || (t.View.IsNew() && t.View.Draft.FirstVisit)
}

// UserNames returns the user that the session is to have, and the one whose list it must leave. Either may be empty.
func (t *Transition) UserNames(old Chain) (user, previous string) {
	inherited := t.View.Record.User
	if !t.View.IsNew() && len(old) > 0 {
		inherited = old[0].Value.User
	}
	if !t.Unbind {
		user = cmp.Or(t.User, inherited)
	}
	if t.isCurrent(old) && (t.InPlace || t.Unbind) && inherited != user {
		previous = inherited
	}
	return user, previous
}

// switchesUser reports whether the request logs in on a session that it has seen with another user.
func (t *Transition) switchesUser(old Chain) bool {
	if t.User == "" {
		return false
	}
	if len(old) > 0 && old[0].Value.User != "" {
		return old[0].Value.User != t.User
	}
	if seen := t.View.Record.User; seen != "" && seen != t.User { // the origin keeps only the request's first user
		return true
	}
	return !t.View.Origin.hasUser("") && !t.View.Origin.hasUser(t.User) // most tombstones have no user
}

// isOwn reports whether an entry on a user's list is that of the request's session, under its old or its new ID.
// The cookie of another application names no session of this one.
func (t *Transition) isOwn(s proto.UserSession) bool {
	return s.ID == t.Key.ID || (s.ID == t.OldID() && t.Caller.lists(s))
}

// othersOf returns the user's other sessions.
func (t *Transition) othersOf(user *proto.User) []proto.UserSession {
	return slices.DeleteFunc(slices.Clone(user.Sessions), t.isOwn)
}

// forTransition returns the rules for t. A caller that names no application leaves the session in the one that it has.
func (r Rules) forTransition(read Fetched, t *Transition) Rules {
	if r.Application.name != "" || t.Creation || len(read.Chain) == 0 {
		return r
	}
	if name := read.Chain[0].Value.Application.String(); name != "" {
		r.Application = Application{name: name, unnamed: true}
	}
	return r
}

// Transition gives a session its new ID or user, and applies the request's changes.
func (r Rules) Transition(read Fetched, t *Transition) (Plan, error) {
	r = r.forTransition(read, t)
	old := read.Chain
	current := t.isCurrent(old)
	switch {
	case read.Taken.Value != nil:
		return r.repeatTransition(read, t)
	case t.InPlace && current && hasSaved(old[0].Value.Session, t.ID):
		// This is a retry. If the user has changed again since the first attempt, success would give the request access
		// to that other user's session.
		if old[0].Value.User != t.User {
			return Plan{}, ErrGone
		}
		p := Plan{Unchanged: old[0], Repeated: true}
		r.confirm(&p, t.Key)
		return p, nil
	}
	if err := t.checkOrigin(read, r.Application.name); err != nil {
		return Plan{}, err
	}
	repeats, err := r.repetitionOf(old, t)
	if err != nil {
		return Plan{}, err
	}
	if repeats == supersedes {
		read.Dead = append(slices.Clip(read.Dead), old.Last().Value.Key.ID)
	}
	next, startsOver, err := inherit(read, t, repeats)
	if err != nil {
		return Plan{}, err
	}
	if startsOver {
		next = r.startOver(next, t.Nonce)
	}
	made, err := t.editOf(next)
	if err != nil {
		return Plan{}, err
	}
	if startsOver && t.User == "" && !made.cleared && t.View.AccessTo(old[0].Value) != MayRead {
		// An application that names no user keeps the user in the attributes. This request counts on the ones that it
		// has read, but they have ended with the session.
		return Plan{}, old[0].Value.Gone()
	}
	var v Verdict
	if t.continuesFirstLogin(old, repeats) {
		v, err = r.validateLateLogin(t, made, old[0].Value)
	} else {
		v, err = r.validateTransition(t, made, old, next, startsOver)
	}
	if err != nil {
		return Plan{}, err
	}
	if current && read.Starved && t.Lock.Token == 0 {
		// A login is slower than the saves that it competes with, and could lose to them forever. ErrLocked makes
		// commitOrWait take the session's lock, and a logout end the session.
		return Plan{}, ErrLocked
	}

	p := Plan{StartsOver: startsOver, LogsOut: t.LogsOut() && current && !startsOver && old[0].Value.User != ""}
	var base Stored
	switch {
	case t.repeatsLogout(old):
		// The save is not remembered, so a retry comes here again. A retry that found its first attempt would pass for
		// the request that has removed the user, which may log in again.
		base = old[0]
		p.RepeatsLogout = true
		r.advanceUnbound(next)
	case t.InPlace:
		base = old[0]
		rememberSave(next, t.ID)
	default:
		r.issue(next, old, t, startsOver)
		// Only a session that inherits nothing joins the current epoch. Any other keeps the old session's epoch, so
		// that a concurrent LogoutAll ends it too.
		if startsOver || t.View.IsNew() {
			next.TenantEpoch = read.Epoch
		}
	}
	var inherited proto.Attributes
	// fit tolerates stored attributes that already exceed the size limit. The attributes of an unsaved session have
	// never been checked against the limit, so they must count as new.
	if !t.View.IsNew() {
		inherited = next.Attributes
	}
	r.revise(next, v.edit, t)
	if p.LogsOut {
		r.fitLogout(next, inherited)
	}
	if err := cmp.Or(checkAttributes(next.Attributes), r.list(&p, next, read, t)); err != nil {
		return Plan{}, err
	}
	if err := r.fit(next, inherited, !t.Creation); err != nil {
		return Plan{}, err
	}
	event := r.stampChange(t.Key, next, !t.InPlace)
	if startsOver {
		next.Twin = r.twinOf(old, t, next, v.edit)
	}
	r.noteLockedChange(&t.Proposal, next, inherited)
	r.put(&p, r.newWrite(t.Key, base, next, event))
	v.note(next.Changed, next.Changed)
	p.Verdict = v

	if t.InPlace {
		r.confirm(&p, t.Key)
	} else if len(old) > 0 {
		r.retire(&p, old, next, t, repeats)
	}
	if previous := read.PreviousUser; previous.Value != nil {
		if user := Unlist(previous.Value, t.View.ID); user != nil {
			_, name := t.UserNames(old)
			p.Users = append(p.Users, UserWrite{UserKey(t.Key.Tenant, name), previous, user})
		}
	}
	return p, nil
}

// repeatTransition decides a transition whose new ID is taken. It succeeds if an earlier attempt of the same request
// has taken it.
func (r Rules) repeatTransition(read Fetched, t *Transition) (Plan, error) {
	taken := read.Taken.Value
	if !taken.IsLive() {
		return Plan{}, ErrEnded
	}
	if t.ID == "" || taken.Request != digest(t.OldID()+t.ID) {
		return Plan{}, ErrExists
	}
	p := Plan{Unchanged: read.Taken, Repeated: true}
	p.StartsOver = len(read.Chain) > 0 && read.Chain[0].Value.IsTombstone()
	if t.OldID() != "" { // the earlier attempt may have failed before it published its invalidations
		r.confirm(&p, SessionKey(t.Key.Tenant, t.OldID()))
	}
	if taken.HasListener() && taken.RemindedUntil != 0 { // it may also have failed before its reminder was durable
		p.Reminders = append(p.Reminders, r.reminderOf(taken))
	}
	if t.LogoutOthers {
		r.confirm(&p, taken.UserKey())
	}
	return p, nil
}

// inherit decides what the resulting session takes over from the old one. It returns a clone of the record to continue
// from, or an error that refuses the transition. If startsOver is set, the caller must drop that record's content.
//
// checkOrigin has already refused the logins that would undo another request's logout.
func inherit(read Fetched, t *Transition, repeats repetition) (next *proto.Session, startsOver bool, err error) {
	view, old := &t.View, read.Chain
	// A login with a new ID can do without a live session, because the application has authenticated the user. A mere
	// rotation or a change in place has nothing to go on but the old session.
	isLogin := t.Authenticates() && !t.InPlace
	switch {
	case view.IsNew() && !t.InPlace && (isLogin || t.Creation || t.OldID() == ""):
		// The request has started a session and not saved it yet, so the view is all there is. This excludes a mere
		// rotation of a cookie that has no session: success would tell the caller that its session still exists.
		return view.Record.Clone(), false, nil
	case len(old) == 0 && isLogin && t.User != "":
		// The request has loaded a session, but the store no longer has even a tombstone of it. The attributes are
		// lost, but the login names its user and does not need them. If the request had read that same user from the
		// session, checkOrigin has refused it, because the session may have ended by a logout.
		return &proto.Session{}, true, nil
	case len(old) == 0 || view.IsNew():
		// There is no stored session to rotate or to change in place. An unnamed login fails too, because its user may
		// have been in the lost attributes.
		return nil, false, ErrGone
	}
	own := old[0].Value
	// A request is early if it began before the ID ended, and no other request has changed the user in place since.
	early := view.AccessTo(own) != MayRead
	// What the tombstone of a revoked session keeps must not outlast a LogoutAll.
	revoked := own.IsRevoked() && own.TenantEpoch == read.Epoch
	// A login or logout that keeps the secret was submitted twice, and the other request has already changed the user.
	submittedTwice := (t.KeepSecret && t.User == own.User) || t.repeatsLogout(old)
	// After an automatic login, a request that has seen an empty session must not copy the guest's values.
	sawNothing := view.Hidden && own.isAlias() && own.End.Repeat != nil
	next = own.Clone()
	switch {
	case !isLogin && (!own.IsLive() || !early && !submittedTwice):
		// If the ID has ended, going on would undo a logout, or turn an old cookie into a lasting one. If the user has
		// changed in place, the request would act on a login that it has never seen. A double submit is exempt from the
		// latter, because it asks for the user that the session already has, or for none.
		return nil, false, own.Gone()
	case t.InPlace && own.User != "" && cmp.Or(read.PreviousUser, read.User).Value.RevokesSession(own.Session):
		// The user has logged out everywhere, which writes only the user's record, so this session has no tombstone
		// yet. Setting or removing its user would make the revoked secret valid again, for a thief too.
		// The record of own.User is read.PreviousUser if the user changes, and otherwise read.User.
		return nil, false, ErrGone
	case t.InPlace && t.User != "" && view.Access != MayBind && !t.KeepSecret:
		// The secret came from a cookie, which an attacker may have planted (session fixation). Binding a user to it
		// would log the attacker in too.
		return nil, false, ErrNotFresh
	case own.IsLive():
		// The usual case: the session is live, and continues. Like a save, the request must respect IfMatch and the
		// lock.
		if err := cmp.Or(checkVersion(next, t.IfMatch), checkLease(next, t.Lock, read)); err != nil {
			return nil, false, err
		}
	case old.IsLive() && (early && !sawNothing || repeats != separate), revoked && early && t.logsInAs(own.User):
		// The ID has ended, but its record still has attributes that this login may keep.
		//
		// Either the record is an alias, and the form was submitted twice. The login continues from the alias, and gets
		// nothing that a request with the successor's cookie has saved, because the old cookie may be an attacker's.
		//
		// Or the session was revoked during the request: Ann changes her password, and that request revokes all her
		// sessions and logs her in again.
		next.End = nil
		next.Notice = nil
		next.DeletedBy = 0
		if repeats == supersedes { // so that the first login's token ends once this login gets its own
			next.Remember = old.Last().Value.Remember
		}
		if t.continuesFirstLogin(old, repeats) {
			next.Attributes = old.Last().Value.Attributes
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
	return next, otherUser && !t.InPlace, nil
}

// startOver returns an empty record that keeps only the lock, the versions and the list of recent writes of old.
func (r Rules) startOver(old *proto.Session, nonce uint64) *proto.Session {
	next := r.blankRecord(nonce)
	next.Version, next.Changed = old.Version, old.Changed
	next.Writes = old.Writes
	next.Lease = old.Lease
	return next
}

// issue prepares next for its new ID, and decides whether the old ID gets a grace period.
func (r Rules) issue(next *proto.Session, old Chain, t *Transition, startsOver bool) {
	next.Nonce = t.Nonce
	next.Parent = digest(t.OldID())
	next.Saves = nil
	next.Request = 0
	if t.ID != "" {
		next.Request = digest(t.OldID() + t.ID)
	}
	next.Grace = nil
	switch {
	case t.resumes(old) && !t.LogoutOthers:
		// Requests with the old ID can save nothing, but their logout must still find the new session.
		next.Grace = &proto.Grace{Cleared: true}
	case t.repeatsLogin(old):
		next.Grace = old.Last().Value.Grace
	case startsOver, t.LogoutOthers, t.View.IsNew():
		// No grace period: the new session does not continue the old one, or the old cookie is to be logged out.
	case t.isCurrent(old):
		next.Grace = &proto.Grace{Until: r.Now.Add(rotateGrace)}
	}
}

// revise applies the request's changes and the login to next.
func (r Rules) revise(next *proto.Session, made edit, t *Transition) {
	next.LastAccess = Later(next.LastAccess, r.Now)
	if !t.keepsFirstIdle() {
		next.FirstIdle = 0
	}
	if t.Authenticates() {
		next.LoginAge = max(r.Now.Sub(next.Created), 0).Truncate(time.Millisecond)
	}
	if (t.Unbind || t.InPlace) && next.User != t.User {
		r.changeUser(next, t)
	}
	// A request that clears the session deletes only the attributes that it has seen. Also drop those that were saved
	// since, perhaps by an attacker who has the old secret.
	if made.cleared {
		next.Attributes = proto.Attributes{}
	}
	made.applyTo(next)
	made.protect(next, r.Now)
}

// changeUser gives next another user, or none. The new nonce keeps requests that have read the session earlier from
// saving. Otherwise a slow request could save "the second factor is verified" into the next user's session.
func (r Rules) changeUser(next *proto.Session, t *Transition) {
	switch {
	case next.User != "":
		// The previous user is logged out, so the ID from before the last rotation loses its access too.
		next.Grace = nil
	case next.Grace != nil && t.View.Access != MayBind:
		// Requests with the ID from before the last rotation may no longer change attributes. But if this request has
		// made that rotation itself (MayBind), both steps are one login, and its grace period stays.
		next.Grace = &proto.Grace{Cleared: true}
	}
	next.User = t.User
	next.Remember = nil
	next.Nonce = t.Nonce
	r.advanceUnbound(next)
}

// advanceUnbound keeps the requests that have read next from logging in; see checkOrigin.
func (r Common) advanceUnbound(next *proto.Session) {
	unbound := Moment(r.Clock.Next(next.Unbound), r.Shared)
	if !InFuture(next.Unbound, r.Shared) {
		unbound = max(unbound, next.Unbound+1) // see origin.predatesUserOf
	}
	next.Unbound = unbound
}

// list binds next to its user, if it has one, and puts it on the user's list in place of its old ID.
func (r Rules) list(p *Plan, next *proto.Session, read Fetched, t *Transition) (err error) {
	next.User = cmp.Or(t.User, next.User)
	if next.User == "" {
		next.Application = proto.NameOf(r.Application.name)
		return nil
	}
	known := read.User.Value
	if !t.logsInAs(next.User) && !t.View.IsNew() && known.RevokesSession(next) {
		return ErrGone
	}
	// This comes only now, because the application decides which revocations have ended the old session.
	next.Application = proto.NameOf(r.Application.name)
	own := listingOf(t.Key.ID, next, r.Now)
	own.Label = t.Label
	own.Parent = next.Parent
	i := slices.IndexFunc(known.Sessions, t.isOwn)
	if i >= 0 {
		own.Label = cmp.Or(own.Label, known.Sessions[i].Label)
		if !t.Authenticates() {
			own.Bound = known.Sessions[i].Bound
		}
	}
	p.Others = t.othersOf(&known.User)
	user := known.Clone()
	switch {
	case t.LogoutOthers || known.Lost:
		user = r.revoke(known, r.Application.name, origin{})
		user.Sessions = append(slices.DeleteFunc(user.Sessions, t.isOwn), own)
	case i >= 0 && !t.Authenticates():
		user.Sessions[i] = own
	default:
		// Ann logs in from cookie A, but the response is lost. The login form then replaces A with a new session B,
		// from which she logs in again. Give both logins the same parent, so that overLimit evicts the lost one first.
		for i, s := range p.Others {
			if len(read.Chain) > 0 && s.Parent != 0 && s.Parent == read.Chain[0].Value.Parent {
				p.Others[i].Parent = own.Parent
			}
		}
		user.Sessions = append(without(slices.Clone(p.Others), read.Dead...), own)
		p.Unlisted = read.Dead
		if p.Eviction, err = r.overLimit(r.counted(user.Sessions)); err != nil {
			return err
		}
	}
	next.UserEpoch = user.Epoch
	cover(user, slices.IndexFunc(user.Sessions, t.isOwn), NewRevision(t.Key, next))
	name, _ := t.UserNames(read.Chain)
	key := UserKey(t.Key.Tenant, name)
	p.Users = append(p.Users, UserWrite{key, read.User, user})
	if t.LogoutOthers {
		r.confirm(p, key)
	}
	return nil
}

// retire makes the record of the old ID name next as its successor. Even without a grace period, that keeps requests
// with the old cookie from starting a session, whose cookie would replace the new one.
func (r Rules) retire(p *Plan, old Chain, next *proto.Session, t *Transition, repeats repetition) {
	entry := old[0]
	own := entry.Value
	end := &proto.End{At: Moment(r.Clock.Next(0), r.Shared), Successor: t.Key.ID, Until: r.Now.Add(rotateGrace)}
	retired := r.NextRecord(entry.Value)
	retired.End = end
	retired.Lease = nil
	// Without a grace period, no request can read the alias's attributes. A logout is exempt from quotas, so keeping
	// them would let repeated logouts fill the store.
	if p.LogsOut && next.Grace == nil {
		retired.Attributes = proto.Attributes{}
	}
	if t.Unnamed && t.isCurrent(old) && next.Grace != nil && next.Grace.Cleared {
		// A new ID with no user name and cleared attributes may be a framework's logout. Requests in flight must then
		// not get the attributes, which may say that the user is logged in.
		retired.Attributes = proto.Attributes{}
	}
	if len(old) > 1 {
		p.LockedID = old.Last().Value.Key.ID
	}
	switch {
	case t.isCurrent(old) && p.StartsOver, t.Creation && own.IsLive():
		// The new session does not continue the old one, as when another user logs in. The old session ends.
		end.Deleted = true
		tombstone := r.tombstone(own)
		tombstone.End = end
		if own.User != next.User {
			tombstone.DeletedBy = t.View.Origin.deleter()
		}
		r.end(p, entry, tombstone, proto.Destroyed)
	case t.isCurrent(old):
		end.Repeat = t.repeatOf(own, next)
		event := eventOf(own.Key, own.Session, proto.Rotated)
		event.Version = retired.Version
		r.put(p, r.newWrite(own.Key, entry, retired, event))
	case next.Grace != nil && own.isAlias():
		// A repeated login takes over the alias, without extending the grace period; see issue.
		if repeats == supersedes {
			r.undoLogin(p, old, next, *end)
		}
		end.Repeat = repeats.after(own.End.Repeat, next)
		end.At, end.Until = own.End.At, own.End.Until
		r.put(p, r.newWrite(own.Key, entry, retired))
	case own.IsTombstone() && !own.IsReplaced():
		// This is the first login since the session ended. The record stays a tombstone, and gains a successor.
		end.At = own.End.At
		end.Deleted = true
		if next.Grace != nil { // the request's own logout was only the first step of this login; see resumes
			retired.DeletedBy = resumed
		}
		r.put(p, r.newWrite(own.Key, entry, retired))
	case p.StartsOver && old.IsLive() && t.switchesUser(old):
		// Another user logs in from an alias, which logs the previous user out. As in delete, a request that began
		// before the rotation ends the successor, and a later one only the alias.
		if t.View.AccessTo(own) != MayRead {
			entry = old.Last()
		}
		r.end(p, entry, r.logoutTombstone(entry.Value, t.View.Origin), proto.Destroyed)
	default:
		return
	}
	r.confirm(p, entry.Value.Key)
}

// ViewAfter returns the request's view once p has resulted in saved. random identifies a request without an origin.
func (t *Transition) ViewAfter(p Plan, saved Stored, secret Secret, random uint64) View {
	next := NewView(saved)
	next.Secret = secret
	if t.InPlace {
		next.Asked = t.View.Asked
	}
	next.LastSave = p.Verdict.Result
	if p.Repeated {
		next.LastSave = Repeated()
	}
	next.Origin = t.View.Origin
	if !p.RepeatsLogout { // otherwise the request must go on seeing that another one has logged its user out
		next.Origin = t.nextOrigin(saved.Value, cmp.Or(t.View.Origin.request, requestID(random)))
	}
	// Without KeepSecret, SetUser succeeds only for the request that has issued the secret. The view of a retry does
	// not show that: the first attempt has changed the nonce, so the request's proof no longer matches.
	provedFresh := t.User != "" && !t.KeepSecret
	if !t.InPlace || provedFresh || t.View.Access == MayBind {
		next.Access = MayBind
	}
	return next
}
