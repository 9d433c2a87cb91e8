// Package admin tests the admin API and the console with the routes and pages of all modules.
package admin

import (
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"

	"klatch"
	"klatch/internal/api"
	"klatch/internal/config"
	"klatch/internal/http/inbound"
	"klatch/internal/module"
	"klatch/module/backup"
	"klatch/module/console"
	"klatch/module/proxy"
	"klatch/module/redis"
	"klatch/server"
	_ "klatch/store/sqlite"
)

// noOrigin refuses connections.
const noOrigin = "http://127.0.0.1:1"

func modules(origin string) []server.Module {
	return []server.Module{console.New(), redis.New(), proxy.ForOrigin(origin), backup.New()}
}

func routesOf(modules module.Set) api.Routes {
	routes := api.Routes{}
	for m := range module.Each[module.Router](modules) {
		maps.Copy(routes, m.Routes())
	}
	return routes
}

// servers are a node's servers with all modules. Their handlers need no listener, so they also work in virtual time.
type servers struct {
	*server.Server
	spy
	modules module.Set
}

// spy is a module that keeps its host.
type spy struct{ host *module.Host }

func (*spy) Name() string             { return "spy" }
func (*spy) Settings() config.Section { return nil }

func (s *spy) Start(host *module.Host) error {
	s.host = host
	return nil
}

func newServers(origin string) *servers {
	s := new(servers)
	s.modules = append(module.NewSet(modules(origin)), &s.spy)
	var opts server.Options
	for _, m := range s.modules {
		opts.Modules = append(opts.Modules, module.Factory(func() module.Module { return m }))
	}
	s.Server = server.New(opts)
	return s
}

func (s *servers) api() *api.API {
	return api.New(api.Options{
		Service: s.host.Admin, Keys: s.host.Members.Keys, Routes: routesOf(s.modules), Buffers: s.host.Buffers,
		Topology: s.host.Node, Metrics: s.Metrics(), Caches: s.host.Caches,
	})
}

// admin returns the handler of the admin listener.
func (s *servers) admin() http.Handler {
	handler := s.api().Admin(nil)
	for m := range module.Each[module.HTTPHandler](s.modules) {
		handler = m.Handler("admin", handler)
	}
	return s.host.Tenants.Traffic().Handler("admin", inbound.Check(handler))
}

// browse serves a request. Like a browser it follows redirects, unless the caller expects one as the status want.
func browse(handler http.Handler, r *http.Request, want int) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, r)
	if w.Code != http.StatusSeeOther || w.Code == want {
		return w
	}
	next := httptest.NewRequestWithContext(r.Context(), "GET", "http://localhost"+w.Header().Get("Location"), nil)
	next.Header = r.Header
	next.RemoteAddr = r.RemoteAddr
	return browse(handler, next, want)
}

// open starts a node with the servers, and closes it when the test ends.
func (s *servers) open(t *testing.T, store string) *klatch.Node {
	node, err := klatch.Open(klatch.Config{
		Application: "default",
		Name:        "n1", Store: store, Servers: s, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	return node
}
