package cachetest

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// Origin is the server behind the proxies. Tests script it with a handler per path.
type Origin struct {
	URL string

	mu      sync.Mutex // guards all fields below
	scripts map[string]http.HandlerFunc
	fetches map[string]int
}

// NewOrigin starts an origin that is closed after the test.
func NewOrigin(t testing.TB) *Origin {
	o := &Origin{scripts: map[string]http.HandlerFunc{}, fetches: map[string]int{}}
	server := httptest.NewServer(o)
	t.Cleanup(server.Close)
	o.URL = server.URL
	return o
}

// ServeHTTP implements http.Handler.
func (o *Origin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	o.fetches[r.URL.Path]++
	script := o.scripts[r.URL.Path]
	for path := r.URL.Path; script == nil && path != ""; {
		path = path[:strings.LastIndexByte(path, '/')]
		script = o.scripts[path+"/"]
	}
	o.mu.Unlock()
	if script == nil {
		http.NotFound(w, r)
		return
	}
	script(w, r)
}

// On sets the handler for path. A trailing slash matches the whole subtree.
func (o *Origin) On(path string, script http.HandlerFunc) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.scripts[path] = script
}

// Fetches returns the number of requests for a path.
func (o *Origin) Fetches(path string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.fetches[path]
}

// text returns a handler that sends a body and header fields, given as "Name: value".
func text(body string, fields ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		set(w.Header(), fields)
		if r.Method != http.MethodHead {
			_, _ = w.Write([]byte(body))
		}
	}
}

func set(header http.Header, fields []string) {
	for _, field := range fields {
		name, value, _ := strings.Cut(field, ": ")
		header.Add(name, value)
	}
}
