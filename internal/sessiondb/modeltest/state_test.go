package modeltest

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// This file has the model's sessions, and the changes to them.

// timeouts are those of a session. Zero means none, or in a change, unchanged.
type timeouts struct{ idle, absolute time.Duration }

// state is the content of a session.
type state struct {
	timeouts
	user   string
	values map[string]int
}

func (s state) has(name string) bool { return s.values[name] != 0 }

// change is what a handler has modified but not yet saved.
type change struct {
	timeouts
	clear  bool
	values map[string]int // zero deletes the attribute
}

// changes reports whether c has any effect on s.
func (c change) changes(s state) bool {
	after := s.with(c)
	return after.timeouts != s.timeouts || !maps.Equal(after.values, s.values)
}

// with returns a copy of s with c applied.
func (s state) with(c change) state {
	values := map[string]int{}
	maps.Copy(values, s.values)
	maps.Copy(values, c.values)
	maps.DeleteFunc(values, func(_ string, value int) bool { return value == 0 })
	return state{timeouts{cmp.Or(c.idle, s.idle), cmp.Or(c.absolute, s.absolute)}, s.user, values}
}

// rotatedWith is like with for a login or rotation, which also clears the attributes that the handler has not seen.
func (s state) rotatedWith(c change) state {
	if c.clear {
		s.values = nil
	}
	return s.with(c)
}

// secret is a session under one secret. A login or rotation ends it, and continues the session under another.
type secret struct {
	state
	number   int       // counts from 1, in order of creation
	revision int       // identifies the last write
	parent   *secret   // the cookie that this one was issued to replace
	origin   *secret   // parent, or a later cookie from which the same browser has logged in
	rank     int       // orders the logins
	loggedIn time.Time // start of the absolute timeout
	used     time.Time // start of the idle timeout
	seen     time.Time // when a request was last in flight, which may have reset the idle timeout
	holder   *request  // has the lock
	locked   int       // the revision of the last change under the lock
	acted    int       // the revision of the last change by a request that asks for turns
	viewed   int       // unless it is 0, a revision after which only pages have changed the session

	ended    bool
	revoked  bool
	closed   bool      // by a logout, which ends the grace period
	replaced time.Time // when a login or rotation gave the browser a newer cookie
	next     *secret   // the successor, until the link is cut
	later    []change  // made by the login, or under a newer secret
	written  []change  // made by the login that has issued this secret, or since
	repeat   int       // after a guest's login through the middleware, the first revision of its session
	forward  *secret   // the session that a repeated login has put in its place
	twin     twin      // has the guest's values, after a late login through the API
	bypassed bool      // a repeated login has left the guest's values in another session than next

	logouts []*request // that have logged out of it; nil stands for anything else that is final
}

// twin is the session from which another may take a guest's values, unless either has changed since these revisions.
type twin struct {
	*secret
	its, own int
}

// hasTwin reports whether s is unchanged since it got a twin.
func (s *secret) hasTwin() bool { return s.live() && s.twin.secret != nil && s.twin.own == s.revision }

// live reports whether s is the current secret of a session.
func (s *secret) live() bool { return s != nil && !s.ended }

// resolved returns the secret whose session a new request with s gets.
func (s *secret) resolved() *secret {
	if s == nil || s.forward == nil {
		return s
	}
	return s.forward.resolved()
}

// isOld reports whether s has a successor, and nobody has logged out with s.
func (s *secret) isOld() bool { return s.next != nil && !s.closed }

// close ends s, or its grace period, by a logout.
func (s *secret) close(by *request) {
	s.ended = true
	s.closed = true
	s.logouts = append(s.logouts, by)
}

// head returns the live secret that s is or is linked to, or nil.
func (s *secret) head() *secret {
	for s != nil && s.ended {
		if s.closed {
			return nil
		}
		s = s.next
	}
	return s
}

// inGrace reports whether s was replaced less than the grace period before t, or after t.
func (s *secret) inGrace(t time.Time) bool { return s != nil && t.Before(s.replaced.Add(grace)) }

// lockedRemotely reports whether a request other than r holds the lock of s through the HTTP API.
func (s *secret) lockedRemotely(r *request) bool {
	return s.holder != nil && s.holder != r && s.holder.remote
}

// overwrites reports whether c touches an attribute that has been written since s was replaced.
func (s *secret) overwrites(c change) bool {
	for _, later := range s.later {
		for name := range c.values {
			if _, written := later.values[name]; written || later.clear {
				return true
			}
		}
	}
	return false
}

// protectsMore reports whether c touches an attribute that has not been written since s was replaced.
func (s *secret) protectsMore(c change) bool {
	for name := range c.values {
		if !s.overwrites(change{values: map[string]int{name: 0}}) {
			return true
		}
	}
	return c.clear && !slices.ContainsFunc(s.later, func(later change) bool { return later.clear })
}
