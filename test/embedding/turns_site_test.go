package embedding

import (
	"context"
	"encoding/gob"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	upstream "github.com/alexedwards/scs/v2"

	. "klatch"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/nodetest"
	"klatch/session"
	"klatch/session/gorilla"
	"klatch/session/scs"
)

// This file has a site of three nodes, on which the tests of turns run in virtual time.

// visit is a request's session, in any library.
type visit struct {
	*http.Request
	list   func(key string) []string
	get    func(key string) any
	set    func(key string, value any)
	logout func()
}

// add appends to a list as most handlers do: it reads the list, works for some time, and sets the list.
func (v visit) add(key, item string, work time.Duration) {
	list := v.list(key)
	time.Sleep(work)
	v.set(key, append(list, item))
}

// sessionLibrary returns the function that serves a node's requests.
type sessionLibrary func(t *testing.T, n *Node) func(http.ResponseWriter, *http.Request, func(visit))

var sessionLibraries = map[string]sessionLibrary{
	"middleware": withMiddleware, "scs": withSCS, "gorilla": withGorilla, "gorilla alone": withGorillaAlone,
}

func withMiddleware(t *testing.T, n *Node) func(http.ResponseWriter, *http.Request, func(visit)) {
	return func(w http.ResponseWriter, r *http.Request, handle func(visit)) {
		n.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			s := session.From(r)
			list := func(key string) []string {
				list, err := session.Get[[]string](s, key)
				report(t, err)
				return list
			}
			set := func(key string, value any) { report(t, s.Set(key, value)) }
			get := func(key string) any {
				value, err := session.Get[any](s, key)
				report(t, err)
				return value
			}
			handle(visit{r, list, get, set, func() { report(t, s.Logout(r.Context())) }})
		})).ServeHTTP(w, r)
	}
}

func withSCS(t *testing.T, n *Node) func(http.ResponseWriter, *http.Request, func(visit)) {
	s := &upstream.SessionManager{
		Store: scs.New(n.Sessions(), scs.Options{}), Codec: upstream.GobCodec{}, ErrorFunc: scs.ErrorFunc,
		Lifetime: time.Hour, Cookie: upstream.SessionCookie{Name: "scs"},
	}
	return func(w http.ResponseWriter, r *http.Request, handle func(visit)) {
		n.Middleware(s.LoadAndSave(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			list := func(key string) []string {
				list, _ := s.Get(r.Context(), key).([]string)
				return list
			}
			set := func(key string, value any) { s.Put(r.Context(), key, value) }
			get := func(key string) any { return s.Get(r.Context(), key) }
			handle(visit{r, list, get, set, func() { report(t, s.Destroy(r.Context())) }})
		}))).ServeHTTP(w, r)
	}
}

func withGorilla(t *testing.T, n *Node) func(http.ResponseWriter, *http.Request, func(visit)) {
	serve := withGorillaAlone(t, n)
	return func(w http.ResponseWriter, r *http.Request, handle func(visit)) {
		inner := func(w http.ResponseWriter, r *http.Request) { serve(w, r, handle) }
		n.Middleware(http.HandlerFunc(inner)).ServeHTTP(w, r)
	}
}

func withGorillaAlone(t *testing.T, n *Node) func(http.ResponseWriter, *http.Request, func(visit)) {
	store := gorilla.New(n.Sessions(), make([]byte, 32))
	return func(w http.ResponseWriter, r *http.Request, handle func(visit)) {
		_, err := store.New(r.WithContext(r.Context()), "gorilla") // as a middleware may, before the handler
		report(t, err)
		s, err := store.Get(r, "gorilla")
		report(t, err)
		list := func(key string) []string {
			list, _ := s.Values[key].([]string)
			return list
		}
		get, set := func(key string) any { return s.Values[key] }, func(key string, value any) { s.Values[key] = value }
		handle(visit{r, list, get, set, func() { s.Options.MaxAge = -1 }})
		if err := s.Save(r, w); err != nil {
			http.Error(w, err.Error(), session.Status(err))
		}
	}
}

func report(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

// site is a cluster behind a load balancer.
type site struct {
	t       *testing.T
	network *netsim.Network
	nodes   []*Node
	config  Config
	library sessionLibrary

	mu      sync.Mutex
	servers []siteServer // those that get requests; a sticky balancer uses the first
	sent    int
}

type siteServer struct {
	node  *Node
	serve func(http.ResponseWriter, *http.Request, func(visit))
}

// onSites runs test with sticky and with non-sticky routing.
func onSites(t *testing.T, name string, library sessionLibrary, turns string, test func(*site)) {
	gob.Register(time.Time{})
	gob.Register(map[string]any{})
	for _, mode := range []string{"sticky", "non-sticky"} {
		t.Run(name+"/"+mode, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &site{t: t, library: library}
				s.config = Config{Store: nodetest.NewSharedStore(t), Settings: map[string]string{
					"session.mode": mode, "session.turns": turns, "cookie.secure": "never",
				}}
				s.network, s.nodes = nodetest.SimulatedClusterWith(t, s.config, 3)
				for _, n := range s.nodes {
					s.enlist(n)
				}
				test(s)
			})
		})
	}
}

func (s *site) enlist(n *Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.servers = append(s.servers, siteServer{n, s.library(s.t, n)})
}

func (s *site) delist(n *Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.servers = slices.DeleteFunc(s.servers, func(server siteServer) bool { return server.node == n })
}

// shopper is a browser with a session.
type shopper struct {
	*site
	cookie *http.Cookie // guarded by site.mu
}

// newShopper starts a session that already has its stamps, because a new attribute is never one.
func (s *site) newShopper() *shopper {
	b := &shopper{site: s}
	b.send(s.t.Context(), http.MethodGet, "/", func(v visit) {
		v.set("seen", time.Now())
		v.set("oauth", newOAuthToken(0))
	})
	return b
}

func newOAuthToken(n int) map[string]any {
	return map[string]any{"access_token": fmt.Sprintf("ya29.%d%024d", n, time.Now().UnixNano()), "expires_in": 3600 - n}
}

func (b *shopper) post(path string, handle func(visit)) (status int) {
	return b.send(b.t.Context(), http.MethodPost, path, handle)
}

func (b *shopper) send(ctx context.Context, method, path string, handle func(visit)) (status int) {
	if ctx.Value(http.ServerContextKey) == nil {
		ctx = context.WithValue(ctx, http.ServerContextKey, new(http.Server))
	}
	ctx, end := context.WithCancel(ctx) // as http.Server does
	defer end()
	r, w := httptest.NewRequestWithContext(ctx, method, path, nil), httptest.NewRecorder()
	b.mu.Lock()
	if b.config.Settings["session.mode"] != "sticky" {
		b.sent++
	}
	server := b.servers[b.sent%len(b.servers)]
	if b.cookie != nil {
		r.AddCookie(b.cookie)
	}
	b.mu.Unlock()

	server.serve(w, r, handle)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, cookie := range w.Result().Cookies() {
		b.cookie = cookie
		if cookie.MaxAge < 0 {
			b.cookie = nil
		}
	}
	return w.Code
}

// stored returns a list of the session, once all nodes must know it.
func (b *shopper) stored(key string) (list []string) {
	time.Sleep(100 * time.Millisecond)
	b.send(b.t.Context(), http.MethodGet, "/", func(v visit) { list = v.list(key) })
	return list
}

// together starts count requests, a millisecond apart, and returns their statuses and the time until the last ends.
func together(count int, request func(i int) (status int)) ([]int, time.Duration) {
	began := time.Now()
	statuses := make([]int, count)
	var all sync.WaitGroup
	for i := range count {
		all.Go(func() {
			time.Sleep(time.Duration(i) * time.Millisecond)
			statuses[i] = request(i)
		})
	}
	all.Wait()
	return statuses, time.Since(began)
}

func allOK(statuses []int) bool {
	return !slices.ContainsFunc(statuses, func(status int) bool { return status != http.StatusOK })
}
