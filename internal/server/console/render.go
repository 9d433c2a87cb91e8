package console

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/internal/server/api"
)

//go:embed assets pages
var embedded embed.FS

var files fs.FS = embedded

// frame is the data passed to every template.
type frame struct {
	Title string
	Node  string
	Pages []*page
	Path  string // path of the current page
	Live  bool
	visitor
	Data   any     // page-specific data
	Others []other // the other nodes' consoles

	Build string // cache-busting hash of the assets
}

// build returns a hash of the assets, which lets browsers cache them.
var build = sync.OnceValue(func() string {
	all := sha256.New()
	// Reading embedded files cannot fail.
	_ = fs.WalkDir(files, "assets", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			text, _ := fs.ReadFile(files, path)
			all.Write(text)
		}
		return err
	})
	return hex.EncodeToString(all.Sum(nil)[:6])
})

// templates returns the parsed page templates, keyed by name.
var templates = sync.OnceValue(parse)

func parse() map[string]*template.Template {
	all := map[string]*template.Template{}
	names, err := fs.Glob(files, "pages/*.html")
	if err != nil {
		panic(err) // malformed pattern
	}
	for _, name := range names {
		page := template.Must(template.New("frame.html").Funcs(functions).ParseFS(files, "pages/frame.html", name))
		all[strings.TrimSuffix(strings.TrimPrefix(name, "pages/"), ".html")] = page
	}
	return all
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

func (c *Console) frame(v visitor, title string, data any) frame {
	return frame{Title: title, Node: c.Node, Pages: v.visiblePages(), visitor: v, Data: data, Build: build()}
}

// write renders a page.
func (c *Console) write(w http.ResponseWriter, status int, name string, f frame) {
	var page bytes.Buffer
	if err := templates()[name].Execute(&page, f); err != nil {
		c.Logger.Error("cannot render a console page", zap.String("page", name), zap.Error(err))
		http.Error(w, "This page could not be rendered. See the node's log.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(page.Bytes()) // fails only if the visitor is gone
}

// fail renders an error page.
func (c *Console) fail(w http.ResponseWriter, v visitor, status int, err error) {
	c.write(w, status, "message", c.frame(v, "Not done", sentence(err.Error())))
}

// template returns the name of the page's template.
func (p *page) template() string { return cmp.Or(strings.TrimPrefix(p.Path, "/"), "overview") }

// show serves a page, or the live-update stream of an open page.
func (c *Console) show(w http.ResponseWriter, r *http.Request, v visitor, p *page) {
	if isStream(r) && !p.still {
		c.stream(w, r, p)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), actionTimeout)
	defer cancel()
	data, err := p.load(c, r.WithContext(ctx))
	if err != nil {
		c.fail(w, v, http.StatusBadGateway, err)
		return
	}
	f := c.frame(v, p.Title, data)
	if f.Path, f.Live = p.Path, !p.still; f.Live {
		f.Others = others(c.Cluster.Members(), r.TLS != nil)
	}
	c.write(w, http.StatusOK, p.template(), f)
}

const (
	// redrawEvery is the interval at which an open page is re-rendered.
	redrawEvery = 250 * time.Millisecond
	// heartbeat is the keep-alive interval of a live-update stream.
	heartbeat = 10 * time.Second
)

// stream pushes the page's content whenever it changes, until the visitor disconnects or loses access.
func (c *Console) stream(w http.ResponseWriter, r *http.Request, p *page) {
	api.BeginStream(w)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(c.open, cancel)()
	tick := time.NewTicker(redrawEvery)
	defer tick.Stop()
	last, sent := "", time.Time{}
	for {
		v, reason := c.identify(r)
		if reason != "" || !v.token.Allows(p.need.scope, "") {
			return // the browser reconnects and gets the error then
		}
		now, err := c.content(r, v, p)
		switch {
		case err != nil:
			return
		case now != last:
			last = now
			text, _ := json.Marshal(now) // marshaling a string cannot fail
			err = api.Push(w, fmt.Sprintf("retry: 1000\ndata: %s\n\n", text))
			sent = time.Now()
		case time.Since(sent) > heartbeat:
			err = api.Push(w, ": \n\n")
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

// content renders the live part of a page.
func (c *Console) content(r *http.Request, v visitor, p *page) (string, error) {
	data, err := p.load(c, r)
	if err != nil {
		return "", err
	}
	var text bytes.Buffer
	err = templates()[p.template()].ExecuteTemplate(&text, "main", c.frame(v, p.Title, data))
	return text.String(), err
}
