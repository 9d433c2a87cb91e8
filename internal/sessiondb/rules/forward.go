package rules

import (
	"cmp"
	"time"

	"klatch/proto"
)

// This file holds the rule that lets two cookies name one session.
//
// Ann double-clicks "Log in", and the second login takes the place of the first, so that her voucher exists once; see
// late.go. But her browser may keep either response. So the tombstone of the first login's ID is a forward: a request
// with its cookie gets the session of the second login. Whatever ends or rotates that session's ID ends both cookies.
//
// Only a request that reads the session afterwards is forwarded. One that has read the first login's session has values
// that no longer exist, and sees the tombstone.

const (
	// forwardSlack is how long a forward outlasts the idle timeout, which a request may lengthen after its last read.
	forwardSlack = 30 * 24 * time.Hour
	// MaxCookieAge is the cap that browsers put on a cookie's lifetime.
	MaxCookieAge = 400 * 24 * time.Hour
)

// isForward reports whether the record is a forward. Its ListedUntil says how long the store keeps it.
func (r *Revision) isForward() bool { return r.IsTombstone() && r.IsReplaced() && r.ListedUntil != 0 }

// Forwards reports whether a request with the record's ID gets its successor. origin is the ID of the session that the
// request has read before, if any.
func (r *Revision) Forwards(origin string) bool { return r.isForward() && origin != r.Key.ID }

// forwardLife returns how long a forward to session must be kept if it is not used again.
func (r Common) forwardLife(session *proto.Session) proto.Version {
	idle := cmp.Or(session.Idle, MaxCookieAge)
	return proto.VersionAt(r.Now.Add(idle + idle/IdleTolerance + forwardSlack))
}

// KeepForward returns the plan that extends the life of a forward that has led to session, or false if none is due.
func (r Common) KeepForward(forward Stored, session *Revision) (Plan, bool) {
	life := r.forwardLife(session.Session)
	if !session.IsLive() || life.Time().Sub(forward.Value.ListedUntil.Time()) < forwardSlack/2 {
		return Plan{}, false
	}
	next := r.NextRecord(forward.Value)
	next.ListedUntil = life
	return r.Replace(forward, next), true
}
