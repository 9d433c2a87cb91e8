package console

import (
	"context"
	"html/template"
	"net/http"
	"strings"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/api"
	"klatch/internal/budget"
	"klatch/internal/config"
	"klatch/internal/http/inbound"
	"klatch/proto"
)

// Options configures a [Console]. All fields except Sets, Hosts and Buffers are required.
type Options struct {
	*admin.Service
	Sets []page.Set // of the other modules
	// Hosts reports whether a Host header is allowed; see inbound.LocalOnly. If nil, all hosts are accepted.
	Hosts func(host string) bool
	// Buffers bounds the memory for large pages. If it is nil, there is no bound.
	Buffers *budget.Budget

	// Settings returns a tenant's effective settings on this node. A nil argument selects the default tenant.
	Settings func(*proto.Tenant) []config.Effective
	// CountSessions returns the number of sessions in a tenant's space.
	CountSessions func(ctx context.Context, space string) (int, error)
}

// Console serves the web console. It is safe for concurrent use.
type Console struct {
	Options
	pages     []page.Page
	actions   []page.Action
	templates map[string]func() *template.Template // by name; parsed on first use

	logins logins
	open   context.Context // canceled by Close
	close  context.CancelFunc
}

// New returns a Console. Call Close to terminate its live-update streams.
func New(opts Options) *Console {
	c := &Console{Options: opts, templates: map[string]func() *template.Template{}}
	for _, name := range []string{"login", "message", "confirm"} {
		c.addTemplate(files, name)
	}
	for _, set := range append([]page.Set{c.ownPages()}, opts.Sets...) {
		c.pages = append(c.pages, set.Pages...)
		c.actions = append(c.actions, set.Actions...)
		for _, p := range set.Pages {
			c.addTemplate(set.Templates, templateName(p))
		}
	}
	c.open, c.close = context.WithCancel(context.Background())
	return c
}

// Close terminates the live-update streams, which would otherwise block the listener's shutdown.
func (c *Console) Close() { c.close() }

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
		"GET /assets/":      assets(),
		"GET " + loginPath:  c.handle(request.showLogin),
		"POST " + loginPath: c.handle(request.logIn),
		"POST /logout":      c.handle(request.logOut),
	}
	for _, p := range c.pages {
		show := c.with(p.Need, p.Host, func(r request) { r.servePage(p, p.Load) })
		all["GET "+exactly(p.Path)] = show
		if p.Form {
			all["POST "+p.Path] = show
		}
		if p.Find != nil {
			all["POST "+p.Path+"/find"] = c.with(p.Need, p.Host, func(r request) { r.servePage(p, p.Find) })
		}
	}
	for _, a := range c.actions {
		act := c.with(a.Need, a.Host, func(r request) { r.serveAction(a) })
		all["GET "+a.Path] = act
		all["POST "+a.Path] = act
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
