package console

import (
	"context"
	"html/template"
	"net/http"
	"strings"

	"klatch/internal/admin/page"
	"klatch/internal/api"
	"klatch/internal/config"
	"klatch/internal/http/inbound"
	"klatch/internal/module"
	"klatch/server"
)

// New returns the module for [server.Options].
func New() server.Module {
	return func() module.Module { return newConsole() }
}

// console is the module's state on one node.
type console struct {
	host     *module.Host
	logins   logins
	results  *results
	sessions sessionCounter
	open     context.Context // canceled by Drain
	close    context.CancelFunc

	hasTenants func() bool // reports whether there are any besides the default tenant

	// Set by Serve.
	pages     []page.Page
	actions   []page.Action
	templates map[string]func() *template.Template // by name; parsed on first use
}

func newConsole() *console {
	c := &console{results: newResults(), templates: map[string]func() *template.Template{}}
	c.open, c.close = context.WithCancel(context.Background())
	return c
}

// Name implements module.Module.
func (*console) Name() string { return "console" }

// Settings implements module.Module.
func (*console) Settings() config.Section { return nil }

// Start implements module.Module.
func (c *console) Start(host *module.Host) error {
	c.host = host
	c.hasTenants = func() bool { return host.Tenants.Len() > 0 }
	c.sessions.register(host)
	return nil
}

// Serve implements module.Server.
func (c *console) Serve() error {
	for _, name := range []string{"login", "message", "confirm"} {
		c.addTemplate(files, name)
	}
	for _, set := range append([]page.Set{c.ownPages()}, c.host.Pages...) {
		c.pages = append(c.pages, set.Pages...)
		c.actions = append(c.actions, set.Actions...)
		for _, p := range set.Pages {
			c.addTemplate(set.Templates, templateName(p))
		}
	}
	c.host.Go(c.sessions.run)
	return nil
}

// Drain implements module.Drainer. It ends the live-update streams.
func (c *console) Drain(context.Context) { c.close() }

// Handler implements module.HTTPHandler. On the admin listener, it serves the console to browsers, and passes API
// requests and unknown paths to next.
func (c *console) Handler(listener string, next http.Handler) http.Handler {
	if listener != "admin" {
		return next
	}
	mux := http.NewServeMux()
	for pattern, handler := range c.Handlers() {
		mux.Handle(pattern, handler)
	}
	pages := inbound.LocalOnly(c.host.AdminHosts, secure(inbound.SameOrigin(mux)))
	notFound := secure(c.handle(request.showNotFound))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch _, pattern := mux.Handler(r); {
		case pattern != "" && fromBrowser(r):
			api.SetDeadlines(w, r, requestTimeout)
			pages.ServeHTTP(w, r)
		case isTypedAddress(r):
			catcher := &notFoundCatcher{ResponseWriter: w}
			next.ServeHTTP(catcher, r)
			if catcher.caught {
				notFound.ServeHTTP(w, r)
			}
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// Handlers returns the handlers behind Handler, by their [http.ServeMux] pattern.
func (c *console) Handlers() map[string]http.Handler {
	all := map[string]http.Handler{
		"GET /assets/":      assets(),
		"GET " + loginPath:  c.handle(request.showLogin),
		"POST " + loginPath: c.handle(request.logIn),
		"GET " + resultPath: c.handle(request.showResult),
		"POST /logout":      c.handle(request.logOut),
	}
	for _, p := range c.pages {
		all["GET "+exactly(p.Path)] = c.with(p.Need, func(r request) { r.servePage(p) })
		if p.Form {
			all["POST "+p.Path] = c.with(p.Need, request.servePost)
		}
		if p.Find != nil {
			all["POST "+p.Path+"/find"] = c.with(p.Need, func(r request) { r.serveFind(p) })
		}
	}
	for _, a := range c.actions {
		act := c.with(a.Need, func(r request) { r.serveAction(a) })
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

// isTypedAddress reports whether r may come from a browser's address bar. The API's paths do not count, because some
// programs accept HTML too, as Java's HttpURLConnection does.
func isTypedAddress(r *http.Request) bool {
	return r.Method == http.MethodGet && inbound.AcceptsHTML(r) && !strings.HasPrefix(r.URL.Path, "/v1/")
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
