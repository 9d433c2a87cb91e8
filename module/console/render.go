package console

import (
	"cmp"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"html/template"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/internal/admin/page"
	"klatch/internal/api"
	"klatch/internal/budget"
)

//go:embed assets pages
var files embed.FS

// frame is the data passed to every template.
type frame struct {
	Title string
	Path  string // path of the current navigation entry
	Data  any    // page-specific data
	Live  bool

	// Set by render.
	Node       string
	Navigation []link
	HasTenants bool
	visitor
}

// Build returns a cache-busting hash of the assets.
func (frame) Build() string { return build() }

// build returns a hash of the assets, which lets browsers cache them.
var build = sync.OnceValue(func() string {
	all := sha256.New()
	names, _ := fs.Glob(files, "assets/*") // reading embedded files cannot fail
	for _, name := range names {
		text, _ := files.ReadFile(name)
		all.Write(text)
	}
	return hex.EncodeToString(all.Sum(nil)[:6])
})

// addTemplate registers the template pages/NAME.html of fsys, which may use the parts that all pages share.
func (c *console) addTemplate(fsys fs.FS, name string) {
	c.templates[name] = sync.OnceValue(func() *template.Template {
		t := template.New("").Funcs(functions)
		template.Must(t.ParseFS(files, "pages/frame.html"))
		return template.Must(t.ParseFS(fsys, "pages/"+name+".html"))
	})
}

// assets serves the style sheet, the script and the icon.
func assets() http.Handler {
	server := http.FileServerFS(files)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == build() {
			w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
		}
		server.ServeHTTP(w, r)
	})
}

// render executes a part of the template pages/NAME.html: "frame.html" for the whole page, or "main" for its content.
func (r request) render(name, part string, f frame) (string, error) {
	f.Node = r.console.host.Admin.Node.Name()
	f.Navigation = r.visitor.navigation(r.console.pages)
	f.HasTenants = r.console.hasTenants()
	f.visitor = r.visitor
	var text strings.Builder
	err := r.console.templates[name]().ExecuteTemplate(&text, part, f)
	return text.String(), err
}

// write responds with a page.
func (r request) write(status int, name string, f frame) {
	text, err := r.render(name, "frame.html", f)
	if err != nil {
		r.console.host.Admin.Logger.Error("cannot render a console page", zap.String("page", name), zap.Error(err))
		http.Error(r.w, "This page could not be rendered. See the node's log.", http.StatusInternalServerError)
		return
	}
	held := budget.Reservation{Budget: r.console.host.Buffers, Account: "web console"}
	defer held.Release()
	if !held.Grow(len(text)) {
		http.Error(r.w, "This node has no memory for such a large page now. Try again.", http.StatusServiceUnavailable)
		return
	}
	r.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	r.w.WriteHeader(status)
	_, _ = io.WriteString(r.w, text) // fails only if the visitor is gone
}

// templateName returns the name of the page's template.
func templateName(p page.Page) string {
	return cmp.Or(strings.ReplaceAll(p.Path[1:], "/", "-"), "overview")
}

// section returns the path of the navigation entry that a page or an action belongs to.
func section(path string) string {
	first, _, _ := strings.Cut(path[1:], "/")
	return "/" + first
}

// servePage responds with the page, or with its live-update stream.
func (r request) servePage(p page.Page) {
	if isStream(r.http) && p.Live {
		r.stream(p)
		return
	}
	forPage := r.forPage(r.ctx)
	forPage.Posted = p.Form && r.console.results.remove(r.ticket())
	data, err := p.Load(forPage)
	if err != nil {
		r.fail(statusOf(err), err)
		return
	}
	f := frame{Title: p.Title, Path: section(p.Path), Data: data, Live: p.Live}
	r.write(http.StatusOK, templateName(p), f)
}

// servePost sends the browser back to the page whose form it has posted, with a ticket for one view.
func (r request) servePost() {
	to, ticket := r.newTicket()
	r.console.results.once(ticket, func() message { return message{Status: http.StatusOK, Back: "/"} })
	r.redirect(to)
}

// serveFind sends the browser to the page that matches its search.
func (r request) serveFind(p page.Page) {
	to, err := p.Find(r.forPage(r.ctx))
	if err != nil {
		r.fail(statusOf(err), err)
		return
	}
	r.redirect(to)
}

const (
	// redrawEvery is the interval at which an open page is re-rendered.
	redrawEvery = 250 * time.Millisecond
	// heartbeat is the longest silence of a live-update stream. After five times that, assets/console.js declares the
	// page out of date.
	heartbeat = time.Second
)

// stream pushes the page's content whenever it changes, until the visitor disconnects or loses access.
func (r request) stream(p page.Page) {
	api.BeginStream(r.w)
	api.SetResponseDeadline(r.w, r.http, api.Forever)
	ctx, cancel := context.WithCancel(r.http.Context()) // without requestTimeout
	defer cancel()
	defer context.AfterFunc(r.console.open, cancel)()
	tick := time.NewTicker(redrawEvery)
	defer tick.Stop()
	last, sent := "", time.Time{}
	// When the visitor loses access, the stream ends. The browser then reloads, and gets the error.
	for r.identify() && r.visitor.token.Allows(p.Need.Scope, "") {
		data, err := p.Load(r.forPage(ctx))
		if err != nil {
			return
		}
		now, err := r.render(templateName(p), "main", frame{Title: p.Title, Data: data})
		switch {
		case err != nil:
		case now != last:
			text, _ := json.Marshal(now) // marshaling a string cannot fail
			err = api.Push(r.w, fmt.Sprintf("data: %s\n\n", text))
			last = now
			sent = time.Now()
		case time.Since(sent) > heartbeat:
			err = api.Push(r.w, "event: heartbeat\ndata: {}\n\n") // a script cannot see a comment
			sent = time.Now()
		}
		if err != nil {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
