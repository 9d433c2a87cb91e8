package modeltest

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// This file has the model, and its reads, locks, saves and expiry. The model knows nothing of nodes, caches or stores,
// and shares no code with the implementation.

// grace is how long an old secret remains usable after a rotation.
const grace = 10 * time.Second

// status is the outcome of an operation.
type status string

const (
	ok       status = "ok"
	gone     status = "404"
	conflict status = "409"
)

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
	r.cookie = r.cookie.resolved()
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
	m.takeFromTwin(r)
	r.glance()
	r.absent = !r.early && !r.overlapsLogin()
	if r.mayRead() {
		r.see(r.secret)
		if r.began.After(r.secret.used) {
			r.secret.used = r.began
		}
	}
	r.late = (!r.early || (r.unbound && r.secret.head() == nil)) && !r.secret.live()
	if r.late && r.reachesSession() && r.secret.repeat != 0 { // it gets a snapshot, although an empty one
		r.view = state{values: map[string]int{}}
	}
	r.early = r.early && !r.unbound
	r.seesUnbound = r.unbound && !r.overlapsLogin()
	r.loaded = true
}

// lock settles the change c, and gives r a new snapshot.
func (m *model) lock(r *request, c change) status {
	r.unsaved = c
	if r.absent {
		return ok // there is nothing to lock
	}
	if r.seesUnbound && !r.early && !r.remote {
		return gone // the middleware knows that from its snapshot, and so misses a later login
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
	before := *s
	m.store(s, c)
	differs := func(name string) bool { return s.values[name] != before.values[name] }
	if s.holder == r && anyName(differs) {
		s.locked = s.revision
	}
	if r.asksForTurns() && !r.completesLogin() && anyName(differs) {
		s.acted = s.revision
	}
	yields := (k == page && !r.unchecked) || (r.asksForTurns() && !anyName(differs))
	if yields && s.revision != before.revision && !m.holdsLock(r) && !r.completesLogin() {
		s.viewed = cmp.Or(before.viewed, before.revision)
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
	s.viewed = 0
}

// noteWrite protects a change under s from the requests that have an older secret.
func (m *model) noteWrite(s *secret, c change) {
	changesTwin := (&secret{later: s.written}).protectsMore(c) // even a write without effect does
	s.written = append(s.written, c)
	for _, older := range m.secrets {
		if changesTwin && (older == s || older.twin.secret == s) {
			older.twin = twin{}
		}
		if older.next == s {
			if older.repeat != 0 && older.protectsMore(c) { // even a write without effect is then a change
				older.repeat = -1
			}
			older.later = append(older.later, c)
			m.noteWrite(older, c)
		}
	}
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
