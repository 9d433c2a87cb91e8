package modeltest

// This file has the model's logouts and revocations.

// unbind is a logout that keeps the secret and the values. If it cannot do so at once, it ends the session.
func (m *model) unbind(r *request) status {
	if r.repeatsLogout() && !m.lockedOut(r) {
		m.unbindAgain(r)
		return ok
	}
	if !r.secret.live() || !r.early || m.lockedOut(r) {
		m.end(r)
		r.loggedOut = true
		return gone
	}
	m.store(r.secret, r.validateLogout(change{}))
	m.setUser(r, "")
	return ok
}

// repeatsLogout reports whether another request has already unbound the user that r has read.
func (r *request) repeatsLogout() bool {
	k := r.knows
	return r.secret.live() && r.secret.user == "" && k.secret == r.secret && k.user != "" && k.changed
}

// unbindAgain keeps the session. No request in flight may undo this logout, but those that could save still can.
func (m *model) unbindAgain(r *request) {
	s := r.secret
	for _, other := range m.inFlight {
		other.unbound = other.unbound || (other.secret == s && !other.loaded)
		other.knows.changed = other.knows.changed || other.knows.secret == s
	}
	m.revise(s)
	r.see(s)
	r.early = true
}

func (m *model) logout(r *request) {
	m.end(r)
	if r.remote { // the handler sends no cookie from now on
		r.cookie = nil
	} else if r.cookie != nil && r.cookie != r.secret && r.cookie.isOld() {
		r.cookie.close(nil)
	}
	r.secret = nil
	r.early = false
	r.view = state{}
	r.reads = reads{}
	r.unsaved = change{}
	r.saved = 0
	r.absent = true
	r.loggedOut = true
}

// logoutOthers also rotates, without a grace period, because a copy of the cookie is another device.
func (m *model) logoutOthers(r *request, c change) status {
	if !r.secret.live() || !r.early {
		return r.refusal()
	}
	m.replaceSecret(r, r.validateLogout(c))
	r.noteSave(c)
	m.unlink(r.secret)
	m.revoke(r, r.secret.user, r.secret)
	return ok
}

func (m *model) revoke(by *request, user string, except *secret) {
	for _, r := range m.inFlight {
		r.knows.revoked = r.knows.revoked || r != by && r.knows.user == user
	}
	for _, s := range m.devices(user) {
		if s != except {
			s.ended = true
			s.revoked = true
		}
	}
}

// logoutAll ends every session. Unlike after a revocation, no request gets to keep the values.
func (m *model) logoutAll() {
	for _, r := range m.inFlight {
		r.knows.revoked = true
	}
	for _, s := range m.secrets {
		s.ended = true
		s.revoked = false
	}
}

// end ends the secret of r. Only an early request can thereby end the successor.
func (m *model) end(r *request) {
	s := r.secret
	early := r.early || r.knows.secret == s && r.knows.changed
	for early && s.next != nil {
		s = s.next
	}
	switch {
	case s.isOld():
		s.close(nil)
	case s.live() || early:
		s.close(r)
	}
}
