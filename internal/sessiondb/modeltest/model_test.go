package modeltest

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// This file is the model. It knows nothing of nodes, caches or stores, and shares no code with the implementation.

// grace is how long an old secret remains usable after a rotation.
const grace = 10 * time.Second

// status is the outcome of an operation.
type status string

const (
	ok       status = "ok"
	gone     status = "404"
	conflict status = "409"
)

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

	ended    bool
	revoked  bool
	closed   bool      // by a logout, which ends the grace period
	replaced time.Time // when a login or rotation gave the browser a newer cookie
	next     *secret   // the successor, until the link is cut
	later    []change  // made by the login, or under a newer secret
	repeat   int       // after a guest's login through the middleware, the first revision of its session
	bypassed bool      // a repeated login has left the guest's values in another session than next

	logouts []*request // that have logged out of it; nil stands for anything else that is final
}

// knowledge is what a request has learned from its session, and what others have done about that since.
type knowledge struct {
	secret  *secret // nil if the request has seen no session
	user    string
	revoked bool // by another request, or by the operator
	changed bool // another request has changed the user of secret in place
}

// live reports whether s is the current secret of a session.
func (s *secret) live() bool { return s != nil && !s.ended }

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

// request is a browser's request, from its arrival until its response starts.
type request struct {
	remote bool // its handler uses the HTTP API, so klatch sees only the calls
	began  time.Time
	cookie *secret // what the browser sent, or nil

	secret    *secret // the cookie, until the request logs out or is issued another
	early     bool    // secret was live when the request began, and its user has not changed since
	unbound   bool    // another request has changed the user in place since this one began
	loaded    bool
	late      bool    // secret had ended, and the request has seen nothing of it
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

// policy is the tenant's settings.
type policy struct {
	defaults timeouts
	perUser  int
	strict   bool
	refuse   bool // over the limit, refuse the login instead of evicting the oldest session
}

// model is the state of all sessions.
type model struct {
	policy
	now       time.Time
	secrets   []*secret
	inFlight  []*request
	logins    int
	revisions int
}

// mayWrite reports whether r can save under its secret.
func (m *model) mayWrite(r *request) bool {
	s := r.secret
	return r.early && s != r.hidden && (s.live() || s.head() != nil && s.inGrace(m.now))
}

// mayLock is like mayWrite, but an old secret has no grace period.
func (m *model) mayLock(r *request) bool { return m.mayWrite(r) && r.secret.live() }

// lockedOut reports whether a write by r has to wait for another request's lock.
func (m *model) lockedOut(r *request) bool {
	head := r.secret.head()
	return (r.early || r.secret.live()) && head != nil && head.holder != nil && head.holder != r
}

func (m *model) holdsLock(r *request) bool {
	return slices.ContainsFunc(m.secrets, func(s *secret) bool { return s.holder == r })
}

func (m *model) begin(r *request) {
	r.began = m.now
	r.secret = r.cookie
	r.early = r.cookie.live()
	m.inFlight = append(m.inFlight, r)
}

func (m *model) finish(r *request) {
	m.unlock(r)
	m.inFlight = slices.DeleteFunc(m.inFlight, func(other *request) bool { return other == r })
}

// load reads the session on first use.
func (m *model) load(r *request) {
	if r.remote && !r.early { // without a valid proof, each call counts as a new request
		r.began = m.now
	}
	if r.loaded {
		return
	}
	r.glance()
	r.absent = !r.early && !r.overlapsLogin()
	if r.mayRead() {
		r.see(r.secret)
		if r.began.After(r.secret.used) {
			r.secret.used = r.began
		}
	}
	r.late = !r.early && !r.secret.live()
	if r.late && r.reachesSession() && r.secret.repeat != 0 { // it gets a snapshot, although an empty one
		r.view = state{values: map[string]int{}}
	}
	r.early = r.early && !r.unbound
	r.loaded = true
}

// lock settles the change c, and gives r a new snapshot.
func (m *model) lock(r *request, c change) status {
	r.unsaved = c
	if r.absent {
		return ok // there is nothing to lock
	}
	if !m.mayLock(r) {
		return r.refusal()
	}
	k := action
	if r.kind != action {
		k = page // the status is not known yet
	}
	settled, result := m.validate(r, c, k)
	if result == refused {
		return conflict
	}
	r.unsaved = settled
	r.reads = reads{}
	r.saved = 0
	r.secret.holder = r
	r.see(r.secret)
	return ok
}

func (m *model) unlock(r *request) {
	for _, s := range m.secrets {
		if s.holder == r {
			s.holder = nil
		}
	}
}

// save applies c. Under an old secret, it counts as if it had happened before the login.
func (m *model) save(r *request, made change, k kind) status {
	s := r.secret
	fresh := m.empty().with(made)
	switch {
	case r.absent && len(fresh.values) == 0:
		return ok // there is nothing to store
	case r.absent && !r.overlapsLogin():
		m.issue(r, fresh)
		r.saved = r.secret.revision
		return ok
	case !m.mayWrite(r):
		return m.lose(r, made, k, r.refusal())
	}
	c, result := m.validate(r, made, k)
	late := s.ended && (s.with(c).timeouts != s.timeouts || s.overwrites(c))
	switch {
	case result == refused:
		return conflict
	case late:
		return m.lose(r, made, k, conflict)
	}
	before := s.state
	m.store(s, c)
	differs := func(name string) bool { return s.values[name] != before.values[name] }
	if s.holder == r && anyName(differs) {
		s.locked = s.revision
	}
	if r.asksForTurns() && !r.completesLogin() && anyName(differs) {
		s.acted = s.revision
	}

	switch result {
	case applied:
		r.see(s)
		r.noteSave(made)
	case dropped:
		r.view = r.view.with(c)
		r.unsaved = made
		r.unsaved.values = maps.Clone(made.values)
		maps.DeleteFunc(r.unsaved.values, func(name string, _ int) bool { return c.assigns(name) })
	default:
		r.view = r.view.with(c)
		if anyName(made.assigns) {
			r.saved = -1 // no revision has these writes, so later ones cannot merge
		}
	}
	return ok
}

// noteSave notes that the change c of r has been stored.
func (r *request) noteSave(c change) {
	if anyName(c.assigns) || r.saved != 0 {
		r.saved = r.secret.head().revision
	}
}

// store applies c to s and its successors.
func (m *model) store(s *secret, c change) {
	if s.ended {
		c.timeouts = timeouts{}
	}
	changes := c.changes(s.state)
	if changes {
		s.used = m.now
	}
	for next := s; next != nil; next = next.next {
		next.state = next.with(c)
		if changes {
			m.revise(next)
		}
	}
	m.noteWrite(s, c)
}

func (m *model) revise(s *secret) {
	m.revisions++
	s.revision = m.revisions
}

// noteWrite protects a change under s from the requests that have an older secret.
func (m *model) noteWrite(s *secret, c change) {
	for _, older := range m.secrets {
		if older.next == s {
			if older.repeat != 0 && older.protectsMore(c) { // even a write without effect is then a change
				older.repeat = -1
			}
			older.later = append(older.later, c)
			m.noteWrite(older, c)
		}
	}
}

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
	takesOver := followsAutomatic && repeated && !old.bypassed && (r.early || old.mayUndoLogin())
	undoes := takesOver && anyName(old.has)
	if followsAutomatic && r.early && !takesOver && anyName(old.has) {
		return conflict
	}
	keep = keep || takesOver
	content := m.empty()
	if keep {
		content = old.state
	}
	// Even if its session has ended, a login can continue from its snapshot, but never from another user's.
	sameUser := cmp.Or(r.view.user, user) == user && cmp.Or(r.knows.user, user) == user
	continues := old != nil && !r.absent && (keep || (!known && sameUser))
	c, allowed := made, true
	if continues {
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
	if old.live() || repeated {
		m.link(old, s, c)
	}
	if repeated && !takesOver {
		old.bypassed = true
	}
	if isAutomatic || takesOver {
		old.repeat = s.revision
	}
	if resumes {
		left.logouts = nil
		left.next = s
	}
	return ok
}

// mayUndoLogin reports whether the session that a guest's login has made of s still has all of the guest's values, and
// is unchanged since.
func (s *secret) mayUndoLogin() bool {
	usedUp := anyName(func(name string) bool { return s.has(name) && s.next.values[name] != s.values[name] })
	return s.repeat == s.next.revision && !usedUp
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
	for _, other := range m.inFlight {
		if other != r && other.secret == s {
			other.unbound = true
			other.early = other.early && !other.loaded // otherwise when it loads
		}
		other.knows.changed = other.knows.changed || other.knows.secret == s
	}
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

// advance moves the clock and expires sessions. The idle timeout has a tolerance, within which expired decides.
func (m *model) advance(now time.Time, expired func(*secret) bool) {
	m.now = now
	for _, s := range m.secrets {
		switch {
		case s.ended:
		case s.absolute > 0 && now.Sub(s.loggedIn) >= s.absolute:
			s.ended = true
		case m.keptAlive(s) || now.Sub(s.used) < s.idle:
		case now.Sub(s.seen) > s.idle+s.idle/10 || expired(s):
			s.ended = true
		}
	}
}

// keptAlive reports whether a request in the middleware keeps s from idling out, as it does from its first use of the
// session, or after a second. It also updates s.seen.
func (m *model) keptAlive(s *secret) bool {
	for _, r := range m.inFlight {
		if r.secret == s || r.early && r.secret.head() == s {
			s.seen = m.now
		}
		inTime := r.loaded || r.began.Add(time.Second).Sub(s.used) < s.idle
		if !r.remote && r.secret == s && inTime {
			return true
		}
	}
	return false
}

func (m *model) empty() state { return state{timeouts: m.defaults} }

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
