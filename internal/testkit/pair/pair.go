// Package pair is a two-node cluster for testing the adapters: two managers that share an in-memory store and exchange
// invalidations.
package pair

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"

	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
	"klatch/store/memory"
)

// Nodes are two managers.
type Nodes [2]*session.Manager

// Internal returns the manager of node i with its internal API, which exposes raw attributes.
func (n *Nodes) Internal(i int) *sessiondb.Manager {
	return (*sessionhttp.Handle)(n[i]).Tenants().(*sessionhttp.Binding).DB
}

// New returns two nodes that end with the test. If on is nil, they use a new store in memory.
func New(t testing.TB, on store.Store) *Nodes {
	t.Helper()
	return NewWith(t, on, sessiondb.Options{})
}

// NewWith is like New, with options for both managers. It sets opts.Records.
func NewWith(t testing.TB, on store.Store, opts sessiondb.Options) *Nodes {
	t.Helper()
	if on == nil {
		inMemory := memory.New(memory.Options{})
		t.Cleanup(func() { inMemory.Close() })
		on = inMemory
	}
	nodes, engines := &Nodes{}, [2]*record.Engine{}
	for i := range nodes {
		self := proto.Sender{Node: fmt.Sprintf("n%d", i+1), Incarnation: uint64(i + 1)}
		toPeer := fake.Publisher{Deliver: func(n proto.Notification) { engines[1-i].Apply(self, n) }}
		engine := record.New(record.Options{Store: on, Publisher: toPeer, Node: self.Node, Writer: self.Incarnation})
		opts.Records = engine
		m, err := sessiondb.New(opts)
		if err != nil {
			t.Fatal(err)
		}
		engines[i] = engine
		policy := sessionhttp.WithDefaults(sessionhttp.Policy{})
		nodes[i] = (*session.Manager)(sessionhttp.NewHandle(&sessionhttp.Binding{DB: m, Policy: policy}))
		t.Cleanup(engine.Close)
		t.Cleanup(func() { m.Close() })
	}
	return nodes
}

// Balance returns a handler that distributes requests over handlers round-robin.
func Balance(handlers ...http.Handler) http.Handler {
	var requests atomic.Uint64
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handlers[requests.Add(1)%uint64(len(handlers))].ServeHTTP(w, r)
	})
}

// Browser is a client that keeps cookies.
type Browser struct {
	t      testing.TB
	url    string
	client *http.Client
}

// Browse serves a handler until the test ends, and returns a client for it.
func Browse(t testing.TB, handler http.Handler) *Browser {
	t.Helper()
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	client := server.Client()
	client.Jar = jar
	return &Browser{t: t, url: server.URL, client: client}
}

// Get returns the status and the body of the response.
func (b *Browser) Get(path string) (status int, body string) {
	b.t.Helper()
	return b.Do(http.MethodGet, path)
}

// Do is like Get for any method.
func (b *Browser) Do(method, path string) (status int, body string) {
	b.t.Helper()
	request, err := http.NewRequestWithContext(b.t.Context(), method, b.url+path, nil)
	if err != nil {
		b.t.Error(err)
		return 0, ""
	}
	resp, err := b.client.Do(request)
	if err != nil {
		b.t.Error(err)
		return 0, ""
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		b.t.Error(err)
	}
	return resp.StatusCode, string(text)
}

// Expect fails the test unless the response has the status 200 and the body want.
func (b *Browser) Expect(path, want string) {
	b.t.Helper()
	if status, body := b.Get(path); status != http.StatusOK || body != want {
		b.t.Errorf("GET %s = %d %q, want 200 %q", path, status, body, want)
	}
}

// Cookies returns the cookies that the client would send.
func (b *Browser) Cookies() []*http.Cookie {
	at, err := url.Parse(b.url)
	if err != nil {
		b.t.Fatal(err)
	}
	return b.client.Jar.Cookies(at)
}
