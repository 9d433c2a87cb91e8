package proxy

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"klatch/internal/http/inbound"
	"klatch/internal/tenant"
	"klatch/module/proxy/internal/httpcache"
	"klatch/proto"
)

// parts holds a request's scheme, host, port, path and query, as parsed by net and net/url.
type parts struct {
	secure           bool
	host, port, path string
	query            string // including the question mark
}

func partsOf(secure bool, host string, target *url.URL) parts {
	name, port, err := net.SplitHostPort(host)
	if err != nil {
		name, port = strings.Trim(host, "[]"), map[bool]string{false: "80", true: "443"}[secure]
	}
	if ip := net.ParseIP(name); ip != nil && strings.Contains(name, ":") {
		name = "[" + string(ip.To16()) + "]"
	}
	path, query, hasQuery := strings.Cut(target.RequestURI(), "?")
	if hasQuery {
		query = "?" + query
	}
	return parts{secure, strings.ToLower(strings.TrimSuffix(name, ".")), port, path, query}
}

// tenantOf returns the expected tenant for a request.
func tenantOf(p parts) string {
	label, isUnder := strings.CutSuffix(p.host, ".b.example")
	switch {
	case p.host == "a.example":
		return "a"
	case isUnder && !strings.Contains(label, "."):
		return "b"
	default:
		return proto.DefaultTenant
	}
}

// FuzzRequestsAreKeptApart sends two requests through inbound.Check. An accepted request must resolve to its host's
// tenant, and two accepted requests must share a cache key if and only if their scheme, host, port, path and query are
// equal.
func FuzzRequestsAreKeptApart(f *testing.F) {
	f.Add(false, "shop.example/dir", "/static", true, "shop.example", "/dir/static")
	f.Add(true, "SHOP.example.:443", "/a?b", true, "shop.example", "/a?b")
	f.Add(true, "a.example:80", "/?", true, "a.example", "/")
	f.Add(true, "[::1]:443", "/%3f?", true, "[0::1]", "/%3F")
	f.Add(false, "x.b.example", "//a/b", false, "b.example", "/a//b")
	known := startWithTenants(f, nil).tenants
	_, err := known.Put(context.Background(), tenant.Condition{}, tenant.Draft{Name: "a", Hosts: []string{"a.example"}},
		tenant.Draft{Name: "b", Hosts: []string{"*.b.example"}})
	if err != nil {
		f.Fatal(err)
	}

	f.Fuzz(func(t *testing.T, secure1 bool, host1, target1 string, secure2 bool, host2, target2 string) {
		// pass returns a request's cache key and parts. The key is empty if the request is rejected.
		pass := func(secure bool, host, target string) (key string, what parts) {
			parsed, err := url.ParseRequestURI(target)
			if err != nil || parsed.Opaque != "" {
				return "", parts{}
			}
			what = partsOf(secure, host, parsed)
			scheme := map[bool]string{false: "http", true: "https"}[secure]
			request := &http.Request{Method: http.MethodGet, Host: host, URL: parsed, Header: http.Header{}}
			inbound.Check(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				key = httpcache.Key(scheme, r.Host, r.URL)
				if found, err := known.ByHost(r.Host); err != nil || found.Name != tenantOf(what) {
					t.Errorf("%q has the tenant %+v, %v", host, found, err)
				}
			})).ServeHTTP(httptest.NewRecorder(), request)
			return key, what
		}
		key1, parts1 := pass(secure1, host1, target1)
		key2, parts2 := pass(secure2, host2, target2)
		if key1 != "" && key2 != "" && (key1 == key2) != (parts1 == parts2) {
			t.Errorf("%+v has the key %q, and %+v has %q", parts1, key1, parts2, key2)
		}
	})
}
