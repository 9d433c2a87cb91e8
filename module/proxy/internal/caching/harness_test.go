package caching

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"

	"klatch/internal/purge"
	"klatch/internal/testkit/netsim"
	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/origins"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakePurges implements Purges for a single node, without a store.
type fakePurges struct {
	mu     sync.Mutex // guards all fields below
	epoch  uint64
	scopes map[string]uint64 // epoch of each scope's last purge
	slow   []string          // nodes that Purge reports as unconfirmed
}

func (s *fakePurges) Current(context.Context, string) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.epoch, nil
}

func (s *fakePurges) Latest(ctx context.Context, tenant string) (uint64, error) {
	return s.Current(ctx, tenant)
}

func (s *fakePurges) Alive(_ string, epoch uint64, scopes ...string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, scope := range scopes {
		if epoch < s.scopes[scope] {
			return false
		}
	}
	return epoch >= s.scopes[""]
}

func (s *fakePurges) Purge(_ context.Context, _ string, scopes ...string) (purge.Receipt, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.epoch++
	for _, scope := range scopes {
		s.scopes[scope] = s.epoch
	}
	return purge.Receipt{Epoch: s.epoch, Unconfirmed: s.slow}, nil
}

func (s *fakePurges) PurgePaced(ctx context.Context, tenant string, scopes ...string) (purge.Receipt, error) {
	return s.Purge(ctx, tenant, scopes...)
}

// testProxy serves all requests for one site, unless a test sets siteOf.
type testProxy struct {
	*Proxy
	siteOf func(*http.Request) *Site
}

// ServeHTTP implements http.Handler.
func (p *testProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) { p.Serve(w, r, p.siteOf(r)) }

// newProxy starts a proxy and its origin, and closes both when the test ends.
func newProxy(t testing.TB, origin http.HandlerFunc, options ...func(*Options)) *testProxy {
	t.Helper()
	server := httptest.NewServer(origin)
	t.Cleanup(server.Close)
	target, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	return newProxyFor(t, target, options...)
}

// newSimulatedProxy is like newProxy, but the origin is on a simulated network. Use it in a synctest bubble.
func newSimulatedProxy(t testing.TB, origin http.HandlerFunc, options ...func(*Options)) *testProxy {
	t.Helper()
	server := netsim.NewServer(t, origin)
	p := newProxyFor(t, &url.URL{Scheme: "http", Host: server.Listener.Addr().String()}, options...)
	p.origin.Dial = server.Listener.(*netsim.Listener).Dial
	return p
}

// localOrigin is an in-process origin for synctest, whose clock does not advance while a goroutine is blocked on the
// network.
type localOrigin func(*http.Request) *http.Response

// RoundTrip implements http.RoundTripper.
func (o localOrigin) RoundTrip(r *http.Request) (*http.Response, error) {
	return o(r), nil
}

// newLocalProxy returns a proxy with an in-process origin.
func newLocalProxy(t testing.TB, origin localOrigin, options ...func(*Options)) *testProxy {
	t.Helper()
	p := newProxyFor(t, &url.URL{Scheme: "http", Host: "192.0.2.1"}, options...)
	p.origin.RegisterProtocol("http", origin)
	return p
}

// localResponse returns a response for a localOrigin. Fields are given as "Name: value".
func localResponse(status int, body []byte, fields ...string) *http.Response {
	response := &http.Response{
		StatusCode: status, Header: http.Header{}, ContentLength: int64(len(body)),
		Body: io.NopCloser(bytes.NewReader(body)),
	}
	set(response.Header, fields...)
	return response
}

func newProxyFor(t testing.TB, target *url.URL, options ...func(*Options)) *testProxy {
	t.Helper()
	here := []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("::1/128")}
	opts := Options{
		Purges: &fakePurges{scopes: map[string]uint64{}}, Node: "n1", Trusted: here, Purgers: here,
		Policy: httpcache.New(httpcache.Options{}), Counts: func(string) *Counts { return &Counts{} },
		MaxBytes: 256 << 20, MaxObject: 8 << 20, Timeout: time.Minute, MaxConnections: 4096,
		Now: time.Now, Logger: zap.NewNop(),
	}
	for _, option := range options {
		option(&opts)
	}
	p, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	site := &Site{Tenant: "shop", Origin: originsOf(t, target.String())}
	return &testProxy{p, func(*http.Request) *Site { return site }}
}

// originsOf parses a list of origins.
func originsOf(t testing.TB, urls ...string) *origins.List {
	t.Helper()
	list, err := origins.Parse(urls...)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// cacheable returns a handler whose response is cacheable for an hour.
func cacheable(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		_, _ = w.Write([]byte(body))
	}
}

// tenantPurges implements Purges for several tenants.
type tenantPurges map[string]*fakePurges

func (s tenantPurges) Current(ctx context.Context, tenant string) (uint64, error) {
	return s[tenant].Current(ctx, tenant)
}

func (s tenantPurges) Latest(ctx context.Context, tenant string) (uint64, error) {
	return s[tenant].Current(ctx, tenant)
}

func (s tenantPurges) Alive(tenant string, epoch uint64, scopes ...string) bool {
	return s[tenant].Alive(tenant, epoch, scopes...)
}

func (s tenantPurges) Purge(ctx context.Context, tenant string, scopes ...string) (purge.Receipt, error) {
	return s[tenant].Purge(ctx, tenant, scopes...)
}

func (s tenantPurges) PurgePaced(ctx context.Context, tenant string, scopes ...string) (purge.Receipt, error) {
	return s[tenant].Purge(ctx, tenant, scopes...)
}

// set adds header fields, given as "Name: value".
func set(header http.Header, fields ...string) {
	for _, field := range fields {
		name, value, _ := strings.Cut(field, ": ")
		header.Add(name, value)
	}
}
