package shop

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch"
	"klatch/session"
)

// lossy is a transport that calls a handler, and drops every seventh response. Like a frozen node, it handles such
// a PUT again after the visitor's next one.
type lossy struct {
	handler http.Handler
	count   atomic.Int64
	held    sync.Map // a request to handle again, by the secret of its session
}

func (l *lossy) RoundTrip(r *http.Request) (*http.Response, error) {
	received := httptest.NewRequest(r.Method, r.URL.String(), nil)
	received.Header = r.Header.Clone()
	w := httptest.NewRecorder()
	l.handler.ServeHTTP(w, received)
	secret, _, _ := strings.Cut(r.Header.Get("Cookie"), "~")
	held, ok := l.held.Load(secret)
	if ok && r.Method == http.MethodPut && held.(*http.Request).URL.Path != r.URL.Path {
		l.held.Delete(secret)
		l.handler.ServeHTTP(httptest.NewRecorder(), held.(*http.Request))
	}
	if l.count.Add(1)%7 == 0 {
		if r.Method == http.MethodPut {
			l.held.Store(secret, received.Clone(context.Background()))
		}
		return nil, io.ErrUnexpectedEOF
	}
	return w.Result(), nil
}

func TestVisitorsCountOnlyRealLosses(t *testing.T) {
	for name, damage := range map[string]func(*http.Request){
		"intact":     nil,
		"cart lost":  func(r *http.Request) { session.From(r).Delete("cart") },
		"logged out": func(r *http.Request) { _ = session.From(r).Logout(r.Context()) },
	} {
		synctest.Test(t, func(t *testing.T) {
			node, err := klatch.Open(klatch.Config{Store: "memory:"})
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()
			shop := Handler("n1")
			handler := node.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if damage != nil && r.Method == http.MethodGet {
					damage(r)
				}
				shop.ServeHTTP(w, r)
			}))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			group := NewGroup("test", "http://127.0.0.1")
			group.run(ctx, &lossy{handler: handler})
			got, wantLosses := group.Report(), damage != nil
			if (got.Lost > 0) != wantLosses || got.Retries == 0 || got.Nodes[GroupSize-1] != "n1" {
				t.Errorf("%s: got %+v, want retries, the node n1, and losses: %t", name, got, wantLosses)
			}
		})
	}
}
