// Package server adds the servers of klatch serve to a node that runs in a Go program: the HTTP API, and any of the
// modules under klatch/module. A program links only the modules that it imports.
//
//	servers := server.New(server.Options{Modules: []server.Module{console.New()}})
//	node, err := klatch.Open(klatch.Config{
//		Servers:  servers,
//		Settings: map[string]string{"admin": "127.0.0.1:7071"},
//	})
//
// The settings http, admin and app each open a listener, and modules can add more. Alternatively, mount [Server.API],
// [Server.Metrics] or [Server.Handler] on a listener of your own.
package server

import (
	"net/http"

	"klatch"
	"klatch/internal/http/inbound"
	"klatch/internal/http/problem"
	"klatch/internal/module"
	"klatch/internal/node"
	"klatch/internal/telemetry/metrics/prometheus"
)

// Module is an optional part of a server. Each package under klatch/module has a function New that returns one;
// programs cannot define their own. Any number of servers can use the same Module.
type Module = module.Factory

// Options configures a [Server]. The zero value is valid.
type Options struct {
	// Modules are the modules to run. The node accepts the settings of a module only if it is listed here.
	Modules []Module
	// Site returns the handler for the app listener. The test application remains at /app. Site is called once, during
	// node startup. When the node shuts down, it cancels the contexts of EventSource and WebSocket requests.
	Site func(*klatch.Node) http.Handler
}

// Server holds the servers of one node. Pass it to klatch.Open in Config.Servers, once, before you call its methods.
// Closing the node stops it.
//
// A node with a Server may be chosen to hold the values of the application caches, like a node of klatch serve.
type Server struct {
	handle
	host *host
}

// handle lets klatch.Open reach the host. The alias keeps the embedded field unexported.
type handle = node.Handle

// New returns a Server that is not attached to a node yet.
func New(opts Options) *Server {
	h := &host{site: opts.Site, modules: module.NewSet(opts.Modules)}
	return &Server{handle: node.NewHandle(h), host: h}
}

// Address returns the host and port of a listener, such as "admin", or "" if the node has no such listener. Port 0 in
// the setting is resolved to the actual port.
func (s *Server) Address(listener string) string { return s.host.Address(listener) }

// Handler returns the handler of the named module's own HTTP listener, even if that listener is disabled. If there is
// no such module, or it has no such listener, the response is 404.
func (s *Server) Handler(name string) http.Handler {
	handler := http.NotFoundHandler()
	for _, m := range s.host.modules {
		if owner, ok := m.(module.HTTPHandler); ok && m.Name() == name {
			handler = owner.Handler(name, handler)
		}
	}
	return inbound.Check(s.host.paced(inbound.DropKlatchHeaders(handler)))
}

// API returns the HTTP API for applications: all paths of docs/openapi.yaml except the admin paths. Mount it at "/v1/",
// outside of the node's Middleware. It has no /v1/socket, whose requests would bypass the program's own middleware.
//
// An API client can read and write every session and document, so the handler calls allow to authorize each request,
// for example by a token in the Authorization header. If allow is nil or returns false, the response is 403.
func (s *Server) API(allow func(*http.Request) bool) http.Handler {
	public := s.host.api.Public(nil)
	return inbound.Check(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if allow == nil || !allow(r) {
			problem.New(http.StatusForbidden, "not-allowed", "Access to the API is denied",
				"The function that the program passes to Server.API has rejected the request.").Write(w)
			return
		}
		public.ServeHTTP(w, r)
	}))
}

// Metrics returns the node's metrics in the Prometheus format, as on the admin listener. The handler does not
// authenticate, and the metrics include the names of nodes and tenants, so mount it on an internal listener.
func (s *Server) Metrics() http.Handler { return prometheus.Handler(s.host.writeMetrics) }
