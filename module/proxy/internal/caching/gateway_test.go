package caching

import (
	"io"
	"net/http"
	"net/url"
	"path"
	"strings"
	"testing"
	"testing/synctest"
)

func TestProxyResolvesDotSegments(t *testing.T) {
	p := newLocalProxy(t, func(r *http.Request) *http.Response {
		return localResponse(http.StatusOK, []byte(r.URL.RequestURI()))
	})
	prefixed := &Site{Tenant: "shop", Origin: originsOf(t, "http://192.0.2.1/app")}
	p.siteOf = func(*http.Request) *Site { return prefixed }
	forwarded := func(target string) string {
		if reply := send(p, http.MethodGet, target); reply.Code != http.StatusBadRequest {
			return reply.Body.String()
		}
		return "rejected"
	}
	for target, want := range map[string]string{
		"/../x": "/app/x", "/%2e%2E/x?a=/../b": "/app/x?a=/../b", "/a/./b/.%2e": "/app/a/", "/..": "/app/",
		"/a//../b": "/app/a/b", "/a%2Fb/../c%2Fd": "/app/c%2Fd", "/.well-known/a..b/...": "/app/.well-known/a..b/...",
		"/..%2fx": "rejected", "/a%2f..%2f..%2fx": "rejected", `/..\x`: "rejected", "/..;/x": "rejected",
	} {
		if got := forwarded(target); got != want {
			t.Errorf("%s is forwarded as %s, want %s", target, got, want)
		}
	}
	// No combination may leave the prefix, even at a server that decodes first and accepts backslashes.
	pieces := []string{"/", "..", "%2e.", "%2F", "%5c", "a"}
	for n := range 6 * 6 * 6 * 6 {
		target := "/" + pieces[n%6] + pieces[n/6%6] + pieces[n/36%6] + pieces[n/216]
		if got, _ := url.PathUnescape(forwarded("http://shop.example" + target)); got != "rejected" &&
			!strings.HasPrefix(path.Clean(strings.ReplaceAll(got, `\`, "/"))+"/", "/app/") {
			t.Errorf("%s is forwarded as %s, outside /app", target, got)
		}
	}
}

func TestProxyHonorsMaxForwards(t *testing.T) {
	p := newLocalProxy(t, func(r *http.Request) *http.Response {
		return localResponse(http.StatusAccepted, []byte(r.Header.Get("Max-Forwards")))
	})
	for _, test := range []struct {
		method, hops string
		status       int
		forwarded    string
	}{
		{"OPTIONS", "0", 200, ""}, {"TRACE", "0", 405, ""}, {"CONNECT", "", 405, ""},
		{"OPTIONS", "2", 202, "1"}, {"TRACE", "1", 202, "0"}, {"OPTIONS", "99999999999", 202, "2147483646"},
		{"OPTIONS", "x", 202, "x"}, {"GET", "0", 202, "0"},
	} {
		got := send(p, test.method, "/", "Max-Forwards: "+test.hops)
		if got.Code != test.status || got.Code == http.StatusAccepted && got.Body.String() != test.forwarded {
			t.Errorf("%+v: got %d %s", test, got.Code, got.Body)
		}
	}
}

func TestProxyRepairsOriginResponse(t *testing.T) {
	const ok = "HTTP/1.1 200 OK\r\nCache-Control: max-age=60\r\n"
	for _, test := range []struct {
		head    string
		status  int
		fetches int // for two requests
	}{
		{ok + "Content-Length : 5", 200, 1},
		{ok + "content-length  : 5\r\nOdd Name: 1", 200, 1},
		{ok + "Content-Length: 5\r\nCache-Control : private", 200, 2},
		{ok + "Content-Length: 5\r\nSet-Cookie : user=ann", 200, 2},
		{ok + "Connection: close\r\nContent-Length : 6", 502, 2},
		{ok + "Content-Length : x", 502, 2},
		{ok + "Content-Length: 5\r\nContent-Length : 4", 502, 2},
		{ok + "Transfer-Encoding : chunked", 502, 2},
		{"HTTP/1.1 099 Odd\r\nContent-Length: 5", 502, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			fetches := 0
			p := newSimulatedProxy(t, func(w http.ResponseWriter, _ *http.Request) {
				fetches++
				connection, _, _ := http.NewResponseController(w).Hijack()
				defer connection.Close()
				_, _ = io.WriteString(connection, test.head+"\r\n\r\nhello")
				if !strings.Contains(test.head, "close") {
					_, _ = connection.Read(make([]byte, 1)) // until the proxy closes or reuses the connection
				}
			})
			for range 2 {
				got := send(p, http.MethodGet, pageURL)
				if got.Code != test.status || got.Code == http.StatusOK && got.Body.String() != "hello" {
					t.Errorf("%q: got %d %s, want %d", test.head, got.Code, got.Body, test.status)
				}
				synctest.Wait()
			}
			if fetches != test.fetches {
				t.Errorf("%q: %d fetches, want %d", test.head, fetches, test.fetches)
			}
		})
	}
}

func TestHTTP10GetsNoInterimResponse(t *testing.T) {
	server := listen(t, newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusEarlyHints)
		_, _ = io.WriteString(w, "page"+r.Header.Get("Upgrade"))
	}))
	status, body := raw(t, server, "GET / HTTP/1.0", "Host: shop.example", "Connection: Upgrade", "Upgrade: echo")
	if status != http.StatusOK || body != "page" {
		t.Errorf("got %d %q, want 200 page", status, body)
	}
}

// net/http has no error type for most of these, so this test also detects changes in its wording.
func TestProxyReportsMalformedResponse(t *testing.T) {
	const ok = "HTTP/1.1 200 OK\r\n"
	for response, want := range map[string]string{
		ok + "Content-Length: 5, 5\r\n\r\nhello":                   "origin-malformed",
		ok + "Content-Length: 5\r\nContent-Length: 4\r\n\r\nhello": "origin-malformed",
		ok + "Content-Length : x\r\n\r\n":                          "origin-malformed",
		ok + "Transfer-Encoding: gzip\r\n\r\n":                     "origin-malformed",
		ok + "no colon\r\n\r\n":                                    "origin-malformed",
		"SSH-2.0-OpenSSH\r\n":                                      "origin-malformed",
		ok + "Content-Length: 5\r\n\r\nhe":                         "origin-unreachable",
		ok:                                                         "origin-unreachable",
		"":                                                         "origin-unreachable",
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newSimulatedProxy(t, func(w http.ResponseWriter, _ *http.Request) {
				connection, _, _ := http.NewResponseController(w).Hijack()
				defer connection.Close()
				_, _ = io.WriteString(connection, response)
			})
			got := send(p, http.MethodGet, pageURL)
			if got.Code != http.StatusBadGateway || !strings.Contains(got.Body.String(), want) {
				t.Errorf("%q: got %d %s, want 502 %s", response, got.Code, got.Body, want)
			}
		})
	}
}
