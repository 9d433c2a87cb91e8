package modeltest

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// This file has what the model knows about a request.

// request is a browser's request, from its arrival until its response starts.
type request struct {
	remote bool // its handler uses the HTTP API, so klatch sees only the calls
	began  time.Time
	cookie *secret // what the browser sent, or nil

	secret  *secret // the cookie, until the request logs out or is issued another
	early   bool    // secret was live when the request began, and its user has not changed since
	unbound bool    // another request has changed the user in place since this one began
	loaded  bool
	late    bool // secret had ended, and the request has seen nothing of it

	seesUnbound bool // it was shut out before it loaded, and no login had replaced the secret by then

	absent    bool    // the handler has been told that the visitor has no session
	view      state   // the snapshot: what the handler sees, apart from unsaved
	hidden    *secret // on a locked path, the secret that could not be locked
	loggedOut bool
	knows     knowledge

	kind      kind
	unchecked bool // its API calls name no snapshot
	reads     reads
	unsaved   change // left over from a dropped save, or made before taking the lock
	revision  int    // the last one that the snapshot has in full
	saved     int    // the revision after its last save, or zero if it has saved no writes
}

// knowledge is what a request has learned from its session, and what others have done about that since.
type knowledge struct {
	secret  *secret // nil if the request has seen no session
	user    string
	revoked bool // by another request, or by the operator
	changed bool // another request has changed the user of secret in place
}

// see makes the state of s the request's snapshot.
func (r *request) see(s *secret) {
	r.view = s.state
	r.revision = s.revision
}

// learn notes that r sees its session. It never forgets a user for another.
func (r *request) learn() {
	if r.knows.user == "" || r.knows.user == r.secret.user {
		r.knows = knowledge{secret: r.secret, user: r.secret.user}
	}
}

// glance notes the first read of r.
func (r *request) glance() {
	if r.knows.secret == nil && !r.loaded && r.mayRead() {
		r.learn()
	}
}

// undoesLogout reports whether r must not log in as user.
func (r *request) undoesLogout(user string) bool {
	k := r.knows
	if k.changed && (k.secret.user != user || k.secret.head() == nil) {
		return true
	}
	loggedOut := k.revoked
	for s := k.secret; s != nil; s = s.next {
		loggedOut = loggedOut || slices.ContainsFunc(s.logouts, func(by *request) bool { return by != r })
	}
	return loggedOut && k.user == user
}

// hide shows r no session. A login continues from that empty snapshot.
func (r *request) hide() {
	r.hidden = r.secret
	r.view = state{}
	r.reads.listed = true
}

// completesLogin reports whether the request has replaced its secret, which may be the first step of a login.
func (r *request) completesLogin() bool { return r.issued() && r.secret.parent != nil }

// issued reports whether the request's secret is one that it has made.
func (r *request) issued() bool { return r.secret != nil && r.secret != r.cookie }

// replaces returns the secret that one issued to r takes the place of.
func (r *request) replaces() *secret { return cmp.Or(r.secret, r.cookie) }

// mayRead reports whether r can see the state of its secret.
func (r *request) mayRead() bool { return r.secret.live() || (r.early && r.reachesSession()) }

// reachesSession reports whether the secret of r leads to a live session, even if r may not see it.
func (r *request) reachesSession() bool {
	return r.secret.live() || (r.secret.head() != nil && r.overlapsLogin())
}

// overlapsLogin reports whether the browser may have a newer cookie by the time that r responds.
func (r *request) overlapsLogin() bool { return r.secret.inGrace(r.began) }

// refusal is the error for a write that comes too late.
func (r *request) refusal() status {
	if r.overlapsLogin() {
		return conflict
	}
	return gone
}

// resolve returns c with an explicit deletion for each attribute that it clears: those that the handler has seen.
func (r *request) resolve(c change) change {
	if !c.clear {
		return c
	}
	seen := r.view
	if r.secret != nil && (r.remote || r.view.values == nil) { // it reads now
		seen = r.secret.state
	}
	values := map[string]int{}
	for name := range seen.values {
		values[name] = 0
	}
	maps.Copy(values, c.values)
	c.values = values
	return c
}
