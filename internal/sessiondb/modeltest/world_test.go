package modeltest

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/api"
	"klatch/internal/node/agent"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/logoutall"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/pair"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// This file performs the steps of a scenario on real nodes, and on the model.

// maxDuration keeps a scenario within the minute for which klatch remembers an ended secret.
const maxDuration = 55 * time.Second

var site = &url.URL{Scheme: "https", Host: "shop.example", Path: "/"}

// world is the nodes and browsers of a scenario, and their model.
type world struct {
	model     model
	started   time.Time
	exclusive bool
	nodes     *pair.Nodes
	apis      [2]http.Handler
	jars      map[string]*cookiejar.Jar
	visits    map[int]*visit
	waiter    *visit   // its step is waiting for a lock
	ids       []string // the session IDs in order of appearance, like model.secrets
	handlers  sync.WaitGroup
	trace     []string
}

// visit is a real request, and its model.
type visit struct {
	request
	jar       *cookiejar.Jar
	steps     chan step
	results   chan result
	first     step
	current   step
	failed    bool
	responded bool
	setCookie *http.Cookie
}

// sees returns what the handler should see of its session.
func (v *visit) sees() state {
	if v.remote {
		return v.view
	}
	looks := v.first.looks
	seen := v.view.with(v.unsaved)
	if !looks.user {
		seen.user = ""
	}
	for name := range seen.values {
		switch {
		case slices.Contains(looks.values, name):
		case looks.listed:
			seen.values[name] = unread
		default:
			delete(seen.values, name)
		}
	}
	return seen
}

// noteReads records in the model what the handler reads after a step.
func (v *visit) noteReads() {
	looks := v.first.looks
	looks.user = looks.user && !v.remote // a snapshot has no user
	if !v.absent {
		v.look(looks)
	}
}

// afterCall records in the model what a remoteHandler keeps from a successful step.
func (v *visit) afterCall(s step) {
	switch s.op {
	case load, revoke:
	case begin, lock:
		v.unchecked = v.first.entry != snapshotAPI || v.view.values == nil
	default:
		v.unchecked = true
		v.unsaved = change{}
		if s.op == save && !v.absent && !v.late {
			v.view = v.secret.state // even if its changes were dropped
		}
	}
}

// apiNode gives the API a node with one tenant.
type apiNode struct {
	agent.Node
	tenant *api.Tenant
}

func (apiNode) Name() string                         { return "node" }
func (n apiNode) ByHost(string) (*api.Tenant, error) { return n.tenant, nil }
func (n apiNode) ByName(string) (*api.Tenant, error) { return n.tenant, nil }

// healthy is a cluster without outages. It lets the trace show an unexpected 503.
type healthy struct{ api.Topology }

func (healthy) InSharedOutage() bool { return false }

func newWorld(t *testing.T, s scenario) *world {
	settings := sessiondb.Settings{
		NoTurns: true, // a scenario steps through requests that overlap
		Idle:    s.defaults.idle, Absolute: s.defaults.absolute, MaxSessions: s.perUser, Sticky: s.sticky,
	}
	if s.refuse {
		settings.OverLimit = rules.Refuse
	}
	if s.strict {
		settings.Conflict = rules.Strict
	}
	if s.exclusive {
		settings.Locking = rules.Exclusive
	}
	inMemory := memory.New(memory.Options{})
	t.Cleanup(func() { inMemory.Close() })
	var records store.Store = inMemory
	if s.noListing {
		records = struct{ store.Store }{records}
	}
	w := &world{
		model: model{policy: s.policy}, started: time.Now(), exclusive: s.exclusive,
		nodes: pair.NewWith(t, records, sessiondb.Options{Settings: settings}),
		jars:  map[string]*cookiejar.Jar{}, visits: map[int]*visit{},
	}
	for i := range w.apis {
		log := zap.NewNop()
		node := apiNode{tenant: &api.Tenant{
			Space: proto.DefaultTenant, Sessions: *w.nodes.Internal(i),
			Policy: sessionhttp.WithDefaults(sessionhttp.Policy{}),
		}}
		w.apis[i] = api.New(api.Options{Topology: healthy{}, Service: &admin.Service{
			Node: node, Tenants: node, Problems: health.New(log), Guard: access.NewGuard(log), Logger: log,
		}}).Public(nil)
	}
	for _, name := range browsers {
		w.jars[name], _ = cookiejar.New(nil) // never fails
	}
	return w
}

func (w *world) close() {
	for _, v := range w.visits {
		close(v.steps)
	}
	w.handlers.Wait()
}

func (w *world) logf(format string, args ...any) {
	w.trace = append(w.trace, time.Now().Format("04:05.000  ")+fmt.Sprintf(format, args...))
}

// step performs s, if it is possible, and then the step that was waiting for a lock, if that is now free.
func (w *world) step(s step) error {
	w.sleep(time.Millisecond)
	switch {
	case s.op == wait && w.waiter == nil && time.Since(w.started)+s.wait < maxDuration:
		w.logf("%s", s)
		w.sleep(s.wait)
	case s.op == steal:
		w.logf("%s", s)
		w.jars[attacker].SetCookies(site, w.jars[s.browser].Cookies(site))
	case s.op == logoutAll:
		w.logf("%s", s)
		if _, err := logoutall.Of(w.nodes.Internal(s.node).Scope).LogoutAll(context.Background()); err != nil {
			return err
		}
		w.model.logoutAll()
	case s.op == inspect:
		w.logf("%s", s)
		return w.inspect(s.node)
	case s.request != 0:
		if err := w.stepRequest(s); err != nil {
			return err
		}
	}
	if v := w.waiter; v != nil && (len(v.results) > 0 || !w.model.lockedOut(&v.request)) {
		w.waiter = nil
		return w.complete(v)
	}
	return nil
}

// sleep lets time pass for the nodes and the model.
func (w *world) sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	w.model.advance(time.Now(), func(s *secret) bool { return w.read(0, s).status == gone })
}

func (w *world) stepRequest(s step) error {
	if s.op == begin {
		w.begin(s)
	}
	v := w.visits[s.request]
	if v == nil {
		return nil
	}
	if v.failed || (s.op == lock && v.view.values == nil) {
		s.change = change{}
	}
	// A retry would race with the waiter, or find that the new timeout has ended the session.
	s.retry = w.waiter == nil && s.change.absolute == 0
	told := s
	if s.op.settles() {
		s.change = v.unsaved.then(s.change)
	}
	if !w.possible(v, s) {
		return nil
	}
	if s.op == deliver {
		w.logf("%s", s)
		v.jar.SetCookies(site, []*http.Cookie{v.setCookie})
		return nil
	}
	v.current = s
	v.steps <- told
	synctest.Wait()
	if len(v.results) == 0 && w.mayWait(v, s) {
		w.logf("%s: waits for the lock", s)
		w.waiter = v
		if s.op != begin {
			v.glance()
		}
		if !v.remote && s.change.clear {
			w.model.load(&v.request) // Clear has read the keys already
		}
		return nil
	}
	return w.complete(v)
}

// begin starts the handler of a request with the browser's cookie.
func (w *world) begin(s step) {
	v := &visit{first: s, jar: w.jars[s.browser], steps: make(chan step, 1), results: make(chan result, 2)}
	v.remote = s.entry != middleware
	v.kind = s.kind
	r := &http.Request{Method: s.kind.method(), URL: site, Header: http.Header{}, Body: http.NoBody}
	h := &remoteHandler{nodes: w.apis, calls: s.node + 1, exclusive: w.exclusive, first: s}
	h.ownSecrets = s.entry != plainAPI
	for _, cookie := range v.jar.Cookies(site) {
		r.AddCookie(cookie)
		h.cookie = cookie.Value
		v.cookie = w.model.secrets[w.numberOf(cookie)-1]
	}
	w.model.begin(&v.request)
	if !w.possible(v, s) {
		w.model.finish(&v.request)
		return
	}
	w.visits[s.request] = v
	if v.remote {
		w.handlers.Go(func() { h.serve(v.steps, v.results) })
	} else {
		w.handlers.Go(func() { serveGo(w.nodes[s.node], r, v.steps, v.results) })
	}
}

// possible reports whether a handler could take step s now.
func (w *world) possible(v *visit, s step) bool {
	switch {
	case s.op == deliver:
		return v.responded && v.setCookie != nil
	case v == w.waiter, v.failed && s.op != respond:
		return false
	case w.waiter != nil && w.mayWait(v, s): // the order of two waiters would depend on the scheduler
		return false
	}
	switch s.op {
	case save: // timeouts alone start no session, and only the middleware would keep them for the next save
		return v.early || s.change.timeouts == timeouts{} || len(state{}.with(s.change).values) > 0
	case lock:
		return !w.model.holdsLock(&v.request)
	case rotate:
		return v.remote && v.secret != nil
	case bind:
		return v.remote && v.secret != nil
	case unbind:
		return v.remote && v.view.user != ""
	case logoutOthers:
		return v.view.user != "" || !v.loaded && v.mayRead() && v.secret.user != ""
	case logout:
		return v.secret != nil
	default:
		return true
	}
}

// mayWait reports whether s needs a lock that another request holds.
func (w *world) mayWait(v *visit, s step) bool {
	switch {
	case s.op == load, s.op == logout, s.op == unbind, s.op == revoke:
		return false
	case s.op == begin && !w.exclusive, s.op == respond && s.change.isZero():
		return false
	case (s.op == begin || s.op == lock || s.op == login) && !v.secret.live():
		return false
	default:
		return w.model.lockedOut(&v.request)
	}
}

// complete awaits the result of a request's current step, and compares it with the model's.
func (w *world) complete(v *visit) error {
	s := v.current
	got := <-v.results
	if time.Now().After(w.model.now) {
		w.sleep(0)
	}
	seen := w.describe(got.view)
	w.logf("%s: %s %s", s, got.status, cmp.Or(got.detail, seen))
	lockedOut := w.mayWait(v, s)
	revisions := w.model.revisions
	if want := w.predict(&v.request, s); got.status != want {
		return fmt.Errorf("got %s, want %s", got.status, want)
	}
	changedNothing := (s.op == save || s.op == respond) && w.model.revisions == revisions
	if got.status == ok && lockedOut && !changedNothing {
		return fmt.Errorf("r%d did not wait for the lock", s.request)
	}
	if v.remote && got.status == ok {
		v.afterCall(s)
	}
	v.failed = got.status != ok
	v.responded = s.op == respond
	looked := v.remote || s.op != begin && s.op != revoke && s.op != respond
	if looked && !v.failed && !v.responded {
		v.noteReads()
		if want := describe(v.secret, v.sees()); seen != want {
			return fmt.Errorf("the handler sees %q, want %q", seen, want)
		}
	}
	if err := w.checkCookie(v, got.cookie); err != nil {
		return err
	}
	w.model.advance(w.model.now, func(*secret) bool { return false }) // the step may have set a deadline in the past
	needed := v.issued() && v.secret.live() || v.loggedOut && v.secret == nil
	if v.responded && needed && v.setCookie == nil {
		return fmt.Errorf("r%d does not update the cookie", s.request)
	}
	return nil
}

// predict applies a step to the model.
func (w *world) predict(r *request, s step) status {
	m := &w.model
	lazy := s.op == begin && !w.exclusive || s.op == revoke || s.op == respond && s.change.isZero()
	if s.op == begin && (r.remote || m.mayLock(r)) {
		r.unbound = false // its handler starts only once it has the lock
	}
	if r.remote || !lazy {
		m.load(r)
	}
	s.change = r.resolve(s.change)
	if s.op.settles() {
		r.unsaved = change{}
	}
	want := ok
	switch s.op {
	case begin:
		switch {
		case !w.exclusive, m.lock(r, change{}) == ok:
		case r.remote:
			r.early = false // it reads instead, which is too late for a save
			r.loaded = false
			r.view = state{}
			r.knows = knowledge{}
			m.load(r)
		case !r.late:
			r.hide()
		}
	case lock:
		want = m.lock(r, s.change)
	case save:
		want = m.save(r, s.change, action)
	case respond:
		if !s.change.isZero() {
			want = m.save(r, s.change, r.kind)
		}
	case login:
		want = m.login(r, s.user, s.change)
	case rotate:
		want = m.rotate(r, s.change)
	case bind:
		want = m.bind(r, s.user, s.keepSecret)
	case unbind:
		want = m.unbind(r)
	case logout:
		m.logout(r)
	case logoutOthers:
		want = m.logoutOthers(r, s.change)
	case revoke:
		m.revoke(r, s.user, nil)
	}
	if want != ok || s.op.unlocks() {
		m.unlock(r)
	}
	if s.op == respond {
		m.finish(r)
	}
	return want
}
