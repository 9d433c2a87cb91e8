package rules

import (
	"fmt"
	"slices"
	"time"

	"klatch/proto"
)

// This file holds the rules for user records.
//
// A user's record lists the user's sessions and has an epoch. A session is valid only while that record has the epoch
// under which it logged in, so one write revokes them all. Applications that have a user of the same name share the
// record. If one of them revokes its user, the record notes that the sessions of the others stay valid.
//
// A record that is missing revokes all sessions too, and a new one gets a new epoch. So no session comes back when the
// store expires the record, and the record has to last only as long as the sessions that it lists. Reads keep those
// alive, so a fixed TTL would not do. Instead, the record lasts until some time after the latest deadline of its
// sessions, and a write that moves a deadline beyond that time extends the record in the same transaction. Each session
// remembers that time, so other writes need not read the user.

const (
	// A user's record outlasts a session's deadline by the session's idle timeout, within these bounds. So most touches
	// need not extend the user's record.
	minListingSlack = time.Hour
	maxListingSlack = 30 * 24 * time.Hour
	// listedForever is the ListedUntil of a session without a deadline.
	listedForever = proto.MaxVersion
	// MaxRevocations limits the applications whose revocations a record keeps apart. One more revokes all sessions.
	MaxRevocations = 64
	// maxExactLimit is the highest Settings.MaxSessions under which every login checks all sessions of a full list.
	maxExactLimit = 32
	// maxSpared is how many of a user's oldest sessions an eviction can pass over. It is at most maxExactLimit, so that
	// the new session is never a candidate.
	maxSpared = 32
)

// UserWrite replaces the record of a user.
type UserWrite struct {
	Key  proto.Key
	Base StoredUser
	Next *proto.User
}

// LiveRevocations returns the revocations that still matter, oldest first. The first applies to all applications.
func (u *User) LiveRevocations() []proto.Revocation {
	if n := len(u.Revocations); n > 0 && u.Revocations[n-1].Epoch == u.Epoch {
		return u.Revocations
	}
	return []proto.Revocation{{Epoch: u.Epoch, By: u.RevokedBy}}
}

// revocation returns the latest revocation of an application's sessions.
func (u *User) revocation(application string) (latest proto.Revocation) {
	for _, r := range u.LiveRevocations() {
		if Reaches(r.Application, application) {
			latest = r
		}
	}
	return latest
}

// Reaches reports whether a revocation by one application ends a session of another. A session without an application
// could be anyone's.
func Reaches(by, of string) bool { return by == "" || of == "" || by == of }

// Revokes reports whether an application's session that logged in under epoch is revoked.
func (u *User) Revokes(application string, epoch uint64) bool {
	if u.Lost || epoch > u.Epoch {
		return true
	}
	return epoch < u.Epoch && epoch < u.revocation(application).Epoch
}

// RevokesSession is revokes for the record of a session.
func (u *User) RevokesSession(s *proto.Session) bool {
	return u.Revokes(s.Application.String(), s.UserEpoch)
}

// LogoutUser returns the record that revokes the sessions of the named user in an application. proof is that of the
// calling request, if it has one.
func (r Common) LogoutUser(old *User, name string, a Application, proof string) *proto.User {
	caller := ParseOrigin(proof)
	if !caller.hasUser(name) {
		caller = origin{}
	}
	return r.revoke(old, a.name, caller)
}

// revoke returns the record that revokes a user's sessions in an application, or in all if that is empty. by is the
// origin of the calling request, or zero if that request has not read this user. The caller may log in again
// afterwards, unless another request has already revoked the user: a thief must not regain that right by revoking once
// more.
func (r Common) revoke(old *User, application string, by origin) *proto.User {
	next := old.Clone()
	next.Epoch = uint64(r.Clock.Next(proto.Version(old.Epoch)))
	next.RevokedBy = 0
	if !by.revokedIn(old, application) {
		next.RevokedBy = by.request
	}
	next.Sessions = slices.DeleteFunc(next.Sessions, func(s proto.UserSession) bool {
		return Reaches(application, s.Application)
	})
	others := slices.DeleteFunc(slices.Clone(old.LiveRevocations()), func(earlier proto.Revocation) bool {
		return earlier.Application == application
	})
	if len(next.Sessions) == 0 || len(others) > MaxRevocations {
		next.Sessions = nil
		next.Revocations = nil
		return next
	}
	next.Revocations = append(others, proto.Revocation{Application: application, Epoch: next.Epoch, By: next.RevokedBy})
	return next
}

// Unlist returns a user's record without the given sessions, or nil if it lists none of them.
func Unlist(old *User, ids ...string) *proto.User {
	next := old.Clone()
	next.Sessions = without(next.Sessions, ids...)
	if len(next.Sessions) == len(old.Sessions) {
		return nil
	}
	return next
}

// without removes the sessions with the given IDs from listed, in place.
func without(listed []proto.UserSession, ids ...string) []proto.UserSession {
	return slices.DeleteFunc(listed, func(s proto.UserSession) bool { return slices.Contains(ids, s.ID) })
}

// ToCheck returns the sessions that a login must read before it applies the limit, because the list may still have some
// that have ended. Under a small limit, counting one of those would log out a device that is in use. Under a large
// limit, it only evicts the oldest of many sessions early, so the reads are worth their cost only before a refusal.
func (r Rules) ToCheck(read Fetched, t *Transition) []proto.UserSession {
	r = r.forTransition(read, t)
	mayRefuse := r.Settings.OverLimit == Refuse && read.Current // a refusal that rests on the cache is retried
	if r.Settings.MaxSessions > maxExactLimit && !mayRefuse {
		return nil
	}
	others := r.counted(without(t.othersOf(&read.User.Value.User), read.Dead...))
	if len(others) < r.Settings.MaxSessions {
		return nil
	}
	return others
}

// counted returns those of a user's sessions that count towards the limit of a login in the application.
func (r Rules) counted(listed []proto.UserSession) []proto.UserSession {
	return slices.DeleteFunc(slices.Clone(listed), func(s proto.UserSession) bool { return !r.Application.lists(s) })
}

// Eviction names the sessions that a login deletes, because its user has too many.
//
// A script that keeps no cookies logs in with each call, and would push its owner's browser off the list. So under a
// large limit, there are more candidates than must go, and those that are in use are spared; see
// users.Index.Choose.
type Eviction struct {
	Candidates []string // IDs, in the order in which they go
	Spare      int      // how many of them can stay
}

// overLimit returns the eviction that keeps the limit. Sessions whose login has been repeated go first, because their
// cookies have probably been lost or overwritten. The last of listed is the new session.
func (r Rules) overLimit(listed []proto.UserSession) (Eviction, error) {
	over := len(listed) - r.Settings.MaxSessions
	if over <= 0 {
		return Eviction{}, nil
	}
	var spare int
	if r.Settings.MaxSessions > maxExactLimit && r.Settings.OverLimit == DropOldest {
		spare = maxSpared
	}
	latest := map[uint64]string{}
	for _, s := range listed {
		latest[s.Parent] = s.ID
	}
	var repeated, rest []string
	for _, s := range listed {
		if s.Parent != 0 && latest[s.Parent] != s.ID {
			repeated = append(repeated, s.ID)
		} else if len(rest) < over+spare {
			rest = append(rest, s.ID)
		}
	}
	if len(repeated) < over && r.Settings.OverLimit == Refuse {
		return Eviction{}, fmt.Errorf("%w: %d are allowed", ErrTooMany, r.Settings.MaxSessions)
	}
	return Eviction{Candidates: slices.Concat(repeated, rest)[:over+spare], Spare: spare}, nil
}

// UsedSinceLogin reports whether the record shows a request after the login's own, which may save several times.
func (r *Revision) UsedSinceLogin() bool { return r.LastAccess.Sub(r.LoggedIn()) > time.Second }

// cover makes a user's record last as long as a session, whose entry is at index i, and notes that in the session. It
// reports whether the user's record has changed.
func cover(user *proto.User, i int, session *Revision) (changed bool) {
	deadline, expires := session.Deadline()
	changed = user.Sessions[i].Expires != expires
	user.Sessions[i].Expires = expires
	if !expires {
		session.ListedUntil = listedForever
		return changed
	}
	if proto.VersionAt(deadline) > user.Until {
		user.Until = proto.VersionAt(deadline.Add(min(max(session.Idle, minListingSlack), maxListingSlack)))
		changed = true
	}
	session.ListedUntil = user.Until
	return changed
}

// NeedsRelisting reports whether a write of session must update its user's record: the session would outlive that
// record, or it now has a deadline and no longer needs the record forever.
func NeedsRelisting(session *Revision) bool {
	if session.User == "" || !session.IsLive() {
		return false
	}
	deadline, expires := session.Deadline()
	if session.ListedUntil == listedForever {
		return expires
	}
	return !expires || proto.VersionAt(deadline) > session.ListedUntil
}

// Relist amends a plan whose write w needs relisting. It returns ErrGone if the session was revoked. Often another
// session of the user has already extended the record, so many sessions do not compete for it.
func (p *Plan) Relist(w *Write, known StoredUser) error {
	if known.Value.RevokesSession(w.Value.Session) {
		return ErrGone
	}
	user := known.Value.Clone()
	i := slices.IndexFunc(user.Sessions, func(s proto.UserSession) bool { return s.ID == w.Key.ID })
	unlisted := i < 0 // the store may have lost the write that listed the session
	if unlisted {
		i = len(user.Sessions)
		user.Sessions = append(user.Sessions, listingOf(w.Key.ID, w.Value.Session, w.Value.LoggedIn()))
	}
	if cover(user, i, w.Value) || unlisted {
		p.Users = append(p.Users, UserWrite{w.Value.UserKey(), known, user})
	}
	w.Encoded = w.Value.Encode()
	return nil
}

// listingOf returns the entry of a session on its user's list.
func listingOf(id string, s *proto.Session, bound time.Time) proto.UserSession {
	return proto.UserSession{ID: id, Bound: bound, Application: s.Application.String(), IsToken: s.IsToken()}
}

// UserDeadline returns until when a user's record is needed, or false if that is forever.
func UserDeadline(user *proto.User) (time.Time, bool) {
	if len(user.Sessions) == 0 {
		return time.Time{}, true
	}
	return user.Until.Time(), !slices.ContainsFunc(user.Sessions, func(s proto.UserSession) bool { return !s.Expires })
}
