package console

import (
	"context"
	"net/http"
	"strings"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/api"
	"klatch/internal/budget"
	"klatch/internal/config"
	"klatch/internal/events"
	"klatch/internal/http/inbound"
	"klatch/internal/membership/inspect"
	"klatch/internal/purge"
	"klatch/internal/server/browse"
	"klatch/internal/tenant"
	"klatch/proto"
)

// Options configures a [Console]. All fields except Hosts and Buffers are required.
type Options struct {
	Node    string // this node's name
	Cluster Cluster
	Guard   *access.Guard
	// Hosts reports whether a Host header is allowed; see inbound.LocalOnly. If nil, all hosts are accepted.
	Hosts  func(host string) bool
	Logger *zap.Logger
	// Buffers bounds the memory for large pages. If it is nil, there is no bound.
	Buffers *budget.Budget

	Tenants  api.Tenants
	Registry *tenant.Registry[api.Tenant]
	Events   *events.Log
	// Settings returns a tenant's effective settings on this node. A nil argument selects the default tenant.
	Settings func(*proto.Tenant) []config.Effective
	// CountSessions returns the number of sessions in a tenant's space.
	CountSessions func(ctx context.Context, space string) (int, error)
	Explain       inspect.Explainer
	Browser       *browse.Browser
	// Purge invalidates cached pages on all nodes and returns the names of those that have not acknowledged.
	Purge func(ctx context.Context, tenant string, pages purge.Selector) (unconfirmed []string, err error)
}

// Console serves the web console. It is safe for concurrent use.
type Console struct {
	Options
	reports reports
	logins  logins
	open    context.Context // canceled by Close
	close   context.CancelFunc
}

// New returns a Console. Call Close to terminate its live-update streams.
func New(opts Options) *Console {
	c := &Console{Options: opts, reports: reports{cluster: opts.Cluster}}
	c.open, c.close = context.WithCancel(context.Background())
	return c
}

// Close terminates the live-update streams, which would otherwise block the listener's shutdown.
func (c *Console) Close() {
	c.close()
	c.reports.calls.Wait()
}

// Handler serves the console to browsers. It passes API requests and unknown paths to next.
func (c *Console) Handler(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	for pattern, handler := range c.Routes() {
		mux.Handle(pattern, handler)
	}
	console := inbound.LocalOnly(c.Hosts, secure(inbound.SameOrigin(mux)))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, pattern := mux.Handler(r); pattern != "" && fromBrowser(r) {
			api.SetDeadlines(w, r, requestTimeout)
			console.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// Routes returns the handlers behind [Console.Handler], by their [http.ServeMux] pattern.
func (c *Console) Routes() map[string]http.Handler {
	all := map[string]http.Handler{
		"GET /assets/":        assets(),
		"GET " + loginPath:    c.handle(request.showLogin),
		"POST " + loginPath:   c.handle(request.logIn),
		"POST /logout":        c.handle(request.logOut),
		"POST /sessions/find": c.with(forTenant(access.Admin), request.findSessions),
		"POST /keys/find":     c.with(forTenant(access.Admin), request.findKeys),
	}
	for _, p := range pages {
		all["GET "+exactly(p.Path)] = c.with(p.need, p.serve)
		if p.form {
			all["POST "+p.Path] = c.with(p.need, p.serve)
		}
	}
	for _, a := range actions {
		all["GET "+a.path] = c.with(a.need, a.serve)
		all["POST "+a.path] = c.with(a.need, a.serve)
	}
	return all
}

func exactly(path string) string {
	if path == "/" {
		return "/{$}"
	}
	return path
}

// fromBrowser reports whether r is meant for the console rather than the JSON API.
func fromBrowser(r *http.Request) bool {
	return r.Method == http.MethodPost || strings.HasPrefix(r.URL.Path, "/assets/") ||
		inbound.AcceptsHTML(r) || isStream(r)
}

// isStream reports whether r is the EventSource request of an open page.
func isStream(r *http.Request) bool { return r.Header.Get("Accept") == "text/event-stream" }

// secure sets security headers that block third-party resources, inline scripts and styles, and framing.
func secure(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; "+
			"img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
		header.Set("X-Frame-Options", "DENY")
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Referrer-Policy", "same-origin")
		header.Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}
