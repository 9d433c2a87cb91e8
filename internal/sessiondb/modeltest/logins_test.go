package modeltest

import (
	"cmp"
	"maps"
	"slices"
)

// This file has the model's logins, rotations and changes of user.

// login issues a secret for user, even if the old one has ended.
func (m *model) login(r *request, user string, made change) status {
	old := r.secret
	known := r.mayRead() || r.early && old.revoked
	keep := known && (old.user == "" || old.user == user)
	switches := r.reachesSession() && old.user != "" && old.user != user
	// A repeated login takes over the grace period, unless a client needs the old secret to release its lock.
	repeated := r.reachesSession() && old.next.live() && old.next.user == user && !old.next.lockedRemotely(r)
	// After a guest's login through the middleware, the guest's values are in only one session.
	followsAutomatic := r.reachesSession() && old.ended && old.repeat != 0
	if followsAutomatic && r.early && r.hidden == old { // it starts from the empty session that it has seen
		followsAutomatic, known, keep = false, false, false
	}
	takesOver := followsAutomatic && repeated && !old.bypassed && (r.early || old.isFirstLoginUnchanged())
	undoes := takesOver && anyName(old.has)
	if followsAutomatic && r.early && !takesOver && anyName(old.has) {
		return conflict
	}
	keep = keep || takesOver
	content := m.empty()
	if keep {
		content = old.state
	}
	var first *secret // the session that gets a forward
	if undoes && old.isFirstLoginUnchanged() {
		first = old.next
	}
	// Even if its session has ended, a login can continue from its snapshot, but never from another user's.
	sameUser := cmp.Or(r.view.user, user) == user && cmp.Or(r.knows.user, user) == user
	continues := old != nil && !r.absent && (keep || (!known && sameUser))
	c, allowed := made, true
	switch {
	case undoes && !r.early: // it continues from the first login, whose result stands if it has missed a value
		if !r.unchecked && !r.raceFrom(made, content).merges() {
			c = made.exempt()
		}
		content.values = first.values
	case continues:
		c, allowed = m.validateLogin(r, user, made, content)
	}
	if r.undoesLogout(user) || !allowed || !m.makeRoom(r, user, r.replaces()) {
		return conflict
	}
	// A request's own logout and login are together a rotation that keeps nothing.
	left := r.knows.secret
	resumes := r.knows.user == user && left == r.replaces() && len(left.logouts) > 0 &&
		left.replaced.IsZero() && !left.revoked
	m.markReplaced(r.replaces())
	if (known && !keep) || switches {
		m.end(r) // a change of user
	}
	if undoes {
		old.next.close(nil)
		m.markReplaced(old.next)
	}
	isAutomatic := !r.remote && old.live() && old.user == ""
	content.user = user
	s := m.issue(r, content.rotatedWith(c))
	r.noteSave(made)
	if !continues {
		r.saved = s.revision
	}
	var other twin
	if repeated && !keep && old.user == "" && old.repeat == 0 {
		other = twinOf(s, old, c)
	}
	if repeated {
		s.written = slices.Clone(old.later)
	}
	if old.live() || repeated {
		m.link(old, s, c)
	}
	s.twin = other
	if repeated && !takesOver {
		old.bypassed = true
	}
	if isAutomatic || takesOver {
		old.repeat = s.revision
	}
	if first != nil {
		m.forward(first, s)
	}
	if resumes {
		left.logouts = nil
		left.next = s
	}
	return ok
}

// isFirstLoginUnchanged reports whether no request has changed the session that a guest's login has made of s.
func (s *secret) isFirstLoginUnchanged() bool { return s.repeat == s.next.revision }

// twinOf returns the twin of s, which a late login has issued with the change c for the secret of a guest.
func twinOf(s, guest *secret, c change) twin {
	first := guest.next
	differs := func(name string) bool { return s.values[name] != first.values[name] }
	differsByLogin := func(name string) bool {
		_, written := c.values[name]
		return differs(name) && (written || first.values[name] != guest.values[name])
	}
	switch {
	case anyValue(differsByLogin, s, first):
		return twin{}
	case anyValue(differs, s, first):
		return twin{first, first.revision, s.revision}
	case first.hasTwin():
		return twin{first.twin.secret, first.twin.its, s.revision}
	}
	return twin{}
}

// anyValue reports whether any attribute of a or b matches.
func anyValue(matches func(name string) bool, a, b *secret) bool {
	names := slices.AppendSeq(slices.Collect(maps.Keys(a.values)), maps.Keys(b.values))
	return slices.ContainsFunc(names, matches)
}

// takeFromTwin gives the session of r's cookie the guest's values, if that is still possible.
func (m *model) takeFromTwin(r *request) {
	s := r.secret
	if !s.hasTwin() || r.knows.secret == s {
		return
	}
	other := s.twin
	s.twin = twin{}
	if !other.live() || other.revision != other.its || other.holder != nil || s.holder != nil {
		return
	}
	s.values, other.values = other.values, s.values
	m.revise(s)
	m.revise(other.secret)
	other.twin = twin{s, s.revision, other.revision}
	m.shutOut(other.secret, r)
}

// forward makes the cookie of first name the session of s, for all requests that have not yet read it.
func (m *model) forward(first, s *secret) {
	first.forward = s
	for _, r := range m.inFlight {
		if r.secret == first && r.knows.secret != first {
			r.cookie = s
			r.secret = s
		}
	}
}

// rotate replaces a live secret. It is not a login, so the absolute timeout keeps running.
func (m *model) rotate(r *request, made change) status {
	if !r.secret.live() || !r.early {
		return r.refusal()
	}
	c, allowed := m.validateLogin(r, "", made, r.secret.state)
	if !allowed {
		return conflict
	}
	m.replaceSecret(r, c)
	r.noteSave(made)
	return ok
}

func (m *model) replaceSecret(r *request, c change) {
	old := r.secret
	s := m.issue(r, old.rotatedWith(c))
	s.loggedIn = old.loggedIn
	s.rank = old.rank
	if r.knows.secret == old {
		r.knows.secret = s
	}
	m.link(old, s, c)
	m.markReplaced(old)
}

// bind is a login without a new secret. If others can know the secret, the handler has to insist on keeping it.
func (m *model) bind(r *request, user string, keepSecret bool) status {
	s := r.secret
	switch {
	case r.undoesLogout(user):
		return conflict
	case !s.live(), !r.early && (!keepSecret || s.user != user):
		return r.refusal()
	case !r.issued() && !keepSecret:
		return conflict
	}
	c, allowed := m.validateLogin(r, user, change{}, s.state)
	if !allowed || !m.makeRoom(r, user, s.parent) {
		return conflict
	}
	m.store(s, c)
	m.setUser(r, user)
	m.noteLogin(s)
	return ok
}

// devices returns the live sessions of user, oldest login first.
func (m *model) devices(user string) []*secret {
	devices := slices.DeleteFunc(slices.Clone(m.secrets), func(s *secret) bool { return s.ended || s.user != user })
	slices.SortFunc(devices, func(a, b *secret) int { return a.rank - b.rank })
	return devices
}

// makeRoom enforces the limit on a login by r, and reports whether it may proceed. Of several logins from one cookie,
// the browser has kept only one, so the earlier ones go first.
//
// Only live sessions count. Under a limit above 32, the product may evict early because it has not noticed that a
// session has ended. No scenario has enough logins to reach such a limit.
func (m *model) makeRoom(r *request, user string, origin *secret) bool {
	others := slices.DeleteFunc(m.devices(user), func(s *secret) bool { return s == r.secret })
	origins := make([]*secret, len(others), len(others)+1)
	for i, s := range others {
		origins[i] = s.origin
		if kept := r.replaces(); kept != nil && s.origin != nil && s.origin == kept.parent { // the browser has lost s
			origins[i] = origin
		}
	}
	origins = append(origins, origin)
	if len(others) >= m.perUser {
		repeated := firstRepeated(origins)
		if repeated < 0 && m.refuse {
			return false
		}
		others[max(repeated, 0)].close(nil)
	}
	for i, s := range others {
		s.origin = origins[i]
	}
	return true
}

// firstRepeated returns the index of the first secret that occurs again, or -1.
func firstRepeated(secrets []*secret) int {
	for i, s := range secrets {
		if s != nil && slices.Contains(secrets[i+1:], s) {
			return i
		}
	}
	return -1
}

// issue gives r a new secret.
func (m *model) issue(r *request, content state) *secret {
	s := &secret{
		state: content, number: len(m.secrets) + 1, parent: r.replaces(), origin: r.replaces(),
		used: m.now, seen: m.now,
	}
	m.noteLogin(s)
	m.revise(s)
	m.secrets = append(m.secrets, s)
	r.secret = s
	r.early = true
	r.late = false
	r.seesUnbound = false
	r.absent = false
	r.see(s)
	r.learn()
	return s
}

func (m *model) noteLogin(s *secret) {
	m.logins++
	s.rank = m.logins
	s.loggedIn = m.now
}

// link makes s, which was issued with the change c, the successor of old.
func (m *model) link(old, s *secret, c change) {
	old.ended = true
	old.next = s
	m.noteWrite(s, c)
}

// unlink ends the grace period of the predecessors of s.
func (m *model) unlink(s *secret) {
	for _, older := range m.secrets {
		if older.next == s {
			older.next = nil
			older.logouts = append(older.logouts, nil)
		}
	}
}

func (m *model) markReplaced(s *secret) {
	if s != nil && s.replaced.IsZero() {
		s.replaced = m.now
	}
}

// setUser sets the user in place. After a change, no other request in flight can write to the session.
func (m *model) setUser(r *request, user string) {
	s := r.secret
	if s.user != user {
		m.shutOutOthers(r)
	}
	s.user = user
	m.revise(s)
	r.see(s)
	r.early = true
	r.knows.changed = r.knows.changed && r.knows.secret != s
	r.learn()
}

func (m *model) shutOutOthers(r *request) {
	s := r.secret
	if s.user != "" {
		m.unlink(s)
	} else if !r.issued() { // otherwise the rotation and the bind are one login, with its grace period
		m.noteWrite(s, change{clear: true})
	}
	m.shutOut(s, r)
}

// shutOut keeps all requests in flight, except r, from writing to s.
func (m *model) shutOut(s *secret, r *request) {
	for _, other := range m.inFlight {
		if other != r && other.secret == s {
			other.unbound = true
			other.early = other.early && !other.loaded // otherwise when it loads
		}
		other.knows.changed = other.knows.changed || other.knows.secret == s
	}
}
