package console

import (
	"cmp"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/internal/api"
	"klatch/internal/budget"
	"klatch/internal/document"
	"klatch/internal/record/pager"
	"klatch/internal/server/browse"
	"klatch/internal/tenant"
	"klatch/store"
)

//go:embed assets pages
var files embed.FS

// frame is the data passed to every template.
type frame struct {
	Title  string
	Path   string // path of the current navigation entry
	Data   any    // page-specific data
	Live   bool
	Others []other // the other nodes' consoles

	// Set by render.
	Node string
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

// templates returns the parsed page templates, keyed by path.
var templates = sync.OnceValue(func() map[string]*template.Template {
	all := map[string]*template.Template{}
	names, _ := fs.Glob(files, "pages/*.html") // fails only for a malformed pattern
	for _, name := range names {
		parts := []string{"pages/frame.html", "pages/browse.html", name}
		all[name] = template.Must(template.New("").Funcs(functions).ParseFS(files, parts...))
	}
	return all
})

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
	f.Node, f.visitor = r.Node, r.visitor
	var text strings.Builder
	err := templates()["pages/"+name+".html"].ExecuteTemplate(&text, part, f)
	return text.String(), err
}

// write responds with a page.
func (r request) write(status int, name string, f frame) {
	page, err := r.render(name, "frame.html", f)
	if err != nil {
		r.Logger.Error("cannot render a console page", zap.String("page", name), zap.Error(err))
		http.Error(r.w, "This page could not be rendered. See the node's log.", http.StatusInternalServerError)
		return
	}
	held := budget.Reservation{Budget: r.Buffers, Account: "web console"}
	defer held.Release()
	if !held.Grow(len(page)) {
		http.Error(r.w, "This node has no memory for such a large page now. Try again.", http.StatusServiceUnavailable)
		return
	}
	r.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	r.w.WriteHeader(status)
	_, _ = io.WriteString(r.w, page) // fails only if the visitor is gone
}

// badInput marks an error that the request caused.
type badInput struct{ error }

// statusOf returns the HTTP status for the error of a page or an action.
func statusOf(err error) int {
	switch {
	case errors.As(err, new(badInput)), errors.Is(err, pager.ErrInvalidPaging), errors.Is(err, store.ErrInvalid),
		errors.Is(err, browse.ErrInvalidFilter), errors.Is(err, document.ErrInvalid):
		return http.StatusBadRequest
	case errors.Is(err, store.ErrNotFound), errors.Is(err, document.ErrNotFound), errors.Is(err, tenant.ErrNotFound):
		return http.StatusNotFound
	}
	return http.StatusBadGateway
}

// fail responds with an error page.
func (r request) fail(status int, err error) {
	r.write(status, "message", frame{Title: "Not done", Data: sentence(err.Error())})
}

// template returns the name of the page's template.
func (p *page) template() string { return cmp.Or(strings.ReplaceAll(p.Path[1:], "/", "-"), "overview") }

// section returns the path of the navigation entry that the page belongs to.
func (p *page) section() string {
	first, _, _ := strings.Cut(p.Path[1:], "/")
	return "/" + first
}

// serve responds with the page, or with its live-update stream.
func (p *page) serve(r request) {
	if isStream(r.Request) && !p.static {
		p.stream(r)
		return
	}
	data, err := p.load(r)
	if err != nil {
		r.fail(statusOf(err), err)
		return
	}
	f := frame{Title: p.Title, Path: p.section(), Data: data, Live: !p.static}
	if f.Live {
		f.Others = others(r.Cluster.Members(), r.TLS != nil)
	}
	r.write(http.StatusOK, p.template(), f)
}

const (
	// redrawEvery is the interval at which an open page is re-rendered.
	redrawEvery = 250 * time.Millisecond
	// heartbeat is the keep-alive interval of a live-update stream.
	heartbeat = 10 * time.Second
)

// stream pushes the page's content whenever it changes, until the visitor disconnects or loses access.
func (p *page) stream(r request) {
	api.BeginStream(r.w)
	api.SetResponseDeadline(r.w, r.Request, api.Forever)
	ctx, cancel := context.WithCancel(r.Context()) // without requestTimeout
	defer cancel()
	defer context.AfterFunc(r.open, cancel)()
	r.ctx = ctx
	tick := time.NewTicker(redrawEvery)
	defer tick.Stop()
	last, sent := "", time.Time{}
	for r.identify() && r.token.Allows(p.need.scope, "") { // otherwise the browser reconnects and gets the error
		data, err := p.load(r)
		if err != nil {
			return
		}
		now, err := r.render(p.template(), "main", frame{Title: p.Title, Data: data})
		switch {
		case err != nil:
		case now != last:
			text, _ := json.Marshal(now) // marshaling a string cannot fail
			err = api.Push(r.w, fmt.Sprintf("retry: 1000\ndata: %s\n\n", text))
			last = now
			sent = time.Now()
		case time.Since(sent) > heartbeat:
			err = api.Push(r.w, ": \n\n")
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
