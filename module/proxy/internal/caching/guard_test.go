package caching

import (
	"bufio"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/module/proxy/internal/httpcache"
)

// raw sends unvalidated request lines and returns the response status and body.
func raw(t *testing.T, server *httptest.Server, lines ...string) (int, string) {
	t.Helper()
	connection, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer connection.Close()
	_ = connection.SetDeadline(time.Now().Add(30 * time.Second)) // fails only if the connection is closed
	_, _ = io.WriteString(connection, strings.Join(lines, "\r\n")+"\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(connection), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusSwitchingProtocols {
		return response.StatusCode, ""
	}
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(body)
}

func TestProxyPreventsCachePoisoning(t *testing.T) {
	server := listen(t, newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		set(w.Header(), "Cache-Control: max-age=60", "Vary: Origin")
		choice := ""
		for name, values := range r.Header { // mimic a framework that treats _ as -
			name = strings.ToLower(strings.ReplaceAll(name, "_", "-"))
			if name == "x-forwarded-host" || name == "x-forwarded-path" || name == "x-http-method-override" ||
				name == "origin" {
				choice += fmt.Sprint(name, values)
			}
		}
		_, _ = fmt.Fprint(w, r.Host, choice)
	}))
	for i, odd := range []string{
		"Host: SHOP.example::80", "X_Forwarded_Host: evil.example", "X-Forwarded-Path: /admin",
		"X-HTTP-Method-Override: DELETE",
		"Connection: Origin", "Connection: close, origin",
	} {
		target := fmt.Sprint("GET /", i, " HTTP/1.1")
		plain := []string{target, "Host: shop.example", "Origin: http://friend.example"}
		if strings.HasPrefix(odd, "Host") {
			raw(t, server, target, odd, plain[2])
		} else {
			raw(t, server, append(plain, odd)...)
		}
		want := "shop.examplex-forwarded-host[shop.example]origin[http://friend.example]"
		if _, got := raw(t, server, plain...); len(got) != len(want) || strings.Contains(got, "evil") {
			t.Errorf("after a request with %q others get %q", odd, got)
		}
	}
}

func TestProxyRejectsAmbiguousTarget(t *testing.T) {
	p := newProxy(t, func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("unexpected origin request: %s %s", r.Method, r.RequestURI)
	})
	server := listen(t, p)
	for _, line := range []string{
		"GET x:evil HTTP/1.1", "GET http:evil?a HTTP/1.1", "GET /a?b#c HTTP/1.1", "GET * HTTP/1.1",
		"GET http://ann@shop.example/ HTTP/1.1",
	} {
		if status, _ := raw(t, server, line, "Host: shop.example"); status != http.StatusBadRequest {
			t.Errorf("%s: status = %d, want 400", line, status)
		}
	}
	tls := httptest.NewUnstartedServer(p)
	tls.EnableHTTP2 = true
	tls.StartTLS()
	t.Cleanup(tls.Close)
	spaced, err := http.NewRequestWithContext(t.Context(), http.MethodGet, tls.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	spaced.URL.RawQuery = "b HTTP/1.1"
	response, err := tls.Client().Do(spaced)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.ProtoMajor != 2 || response.StatusCode != http.StatusBadRequest {
		t.Errorf("query with a space: got %s %s, want HTTP/2 400", response.Proto, response.Status)
	}
}

func TestProxyStripsH2CAmongUpgrades(t *testing.T) {
	server := listen(t, newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		if upgrade := r.Header["Upgrade"]; upgrade != nil {
			t.Errorf("origin got Upgrade %q, want none", upgrade)
		}
	}))
	for _, upgrades := range []string{"Upgrade: h2c\r\nUpgrade: other", "Upgrade: other, H2C"} {
		status, _ := raw(t, server, "GET / HTTP/1.1", "Host: shop.example", "Connection: Upgrade", upgrades)
		if status != http.StatusOK {
			t.Errorf("%q: status = %d, want 200", upgrades, status)
		}
	}
}

func TestProxyDoesNotShareVaryByAddress(t *testing.T) {
	p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		set(w.Header(), "Cache-Control: max-age=60", "Vary: X-Forwarded-For")
		_, _ = io.WriteString(w, r.Header.Get("X-Forwarded-For"))
	})
	for _, address := range []string{"10.0.0.1", "10.0.0.2"} {
		request := httptest.NewRequest(http.MethodGet, "http://shop.example/", nil)
		request.RemoteAddr = address + ":1234"
		reply := httptest.NewRecorder()
		if p.ServeHTTP(reply, request); reply.Body.String() != address {
			t.Errorf("%s gets the response for %s", address, reply.Body)
		}
	}
}

func TestProxyDetectsLoop(t *testing.T) {
	p := newProxy(t, nil)
	server := listen(t, p)
	itself := &Site{Tenant: "shop", Origin: originsOf(t, "http://"+server.Listener.Addr().String())}
	p.siteOf = func(*http.Request) *Site { return itself }
	for _, method := range []string{"POST", "GET"} {
		status, _ := raw(t, server, method+" / HTTP/1.1", "Host: shop.example", "Content-Length: 0")
		if status != http.StatusLoopDetected {
			t.Errorf("%s: status = %d, want 508", method, status)
		}
	}
}

func TestProxyCollapsesAfterRequestWithCredentials(t *testing.T) {
	p := newProxy(t, func(w http.ResponseWriter, _ *http.Request) {
		set(w.Header(), "Last-Modified: Mon, 04 May 2026 12:00:00 GMT")
	})
	send := func(header string) *http.Request {
		request := httptest.NewRequest(http.MethodGet, "http://shop.example/", nil)
		set(request.Header, header)
		return request
	}
	site := p.siteOf(nil)
	for _, credentials := range []string{"Authorization: Basic YTpi", "Cookie: user=ann"} {
		p.ServeHTTP(httptest.NewRecorder(), send(credentials))
		others := send("Accept: */*")
		if p.newMiss(others, site, p.cache.lookup(others, p.ingress.keyOf(others, site, nil), nil)).fetchAlone {
			t.Errorf("after a request with %q, anonymous requests are no longer collapsed", credentials)
		}
	}
}

// An error provoked by one request must not be served to other clients.
func TestProxyDoesNotShareRequestErrors(t *testing.T) {
	p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		set(w.Header(), "Cache-Control: public, max-age=60")
		if status, err := strconv.Atoi(r.Header.Get("Accept")); err == nil {
			w.WriteHeader(status)
		}
	})
	server := listen(t, p)
	for _, status := range []int{400, 401, 403, 406, 415, 500, 503} {
		target := fmt.Sprint(server.URL, "/", status)
		get(t, server.Client(), target, fmt.Sprint("Accept: ", status))
		if response, _ := get(t, server.Client(), target); response.StatusCode != http.StatusOK {
			t.Errorf("after a request that got %d, others get %s", status, response.Status)
		}
	}
}

// ErrorLifetime makes errors cacheable, but an error never replaces a cached page, even on reload.
func TestProxyKeepsPageAfterFailedReload(t *testing.T) {
	p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		set(w.Header(), "Cache-Control: max-age=60")
		if status, err := strconv.Atoi(r.Header.Get("Accept")); err == nil {
			w.WriteHeader(status)
		}
	}, func(o *Options) { o.Policy = httpcache.New(httpcache.Options{ErrorLifetime: time.Minute}) })
	for _, status := range []int{http.StatusBadRequest, http.StatusServiceUnavailable} {
		kept, page := fmt.Sprint("http://shop.example/kept/", status), fmt.Sprint("http://shop.example/page/", status)
		send(p, http.MethodGet, kept, fmt.Sprint("Accept: ", status))
		if got := send(p, http.MethodGet, kept); got.Code != status {
			t.Errorf("error %d was not cached: got %d", status, got.Code)
		}
		send(p, http.MethodGet, page)
		send(p, http.MethodGet, page, fmt.Sprint("Accept: ", status), "Cache-Control: no-cache")
		if got := send(p, http.MethodGet, page); got.Code != http.StatusOK {
			t.Errorf("after a reload that got %d, others get %d", status, got.Code)
		}
	}
}

func TestProxyWithholdsVaryCookieFromPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, _ := threeProxies(t, func(w http.ResponseWriter, r *http.Request) {
			set(w.Header(), "Cache-Control: s-maxage=60", "Vary: Cookie")
			_, _ = io.WriteString(w, r.Header.Get("Cookie"))
		})
		request := httptest.NewRequest(http.MethodGet, "http://shop.example/", nil)
		set(request.Header, "Cookie: secret=1")
		nodes["n1"].ServeHTTP(httptest.NewRecorder(), request)
		q := peerRequest{Tenant: "shop", Key: "http://shop.example/", Credentials: httpcache.Known}
		if got, err := nodes["n1"].peers.serveToPeer(t.Context(), q); err != nil || got.Kind != replyNothing {
			t.Errorf("serveToPeer = %q, %v, want nothing", got.Record, err)
		}
		again := httptest.NewRecorder()
		if nodes["n1"].ServeHTTP(again, request); !strings.Contains(again.Header().Get("Cache-Status"), "; hit") {
			t.Errorf("Cache-Status for the same user = %s, want a hit", again.Header().Get("Cache-Status"))
		}
	})
}

// A reload requires revalidation, and concurrent reloads share a single one.
func TestProxyCollapsesConcurrentReloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const reloads = 40
		var validations atomic.Int64
		release := make(chan struct{})
		p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
			set(w.Header(), "Cache-Control: max-age=60", `Etag: "a"`)
			if r.Header.Get("If-None-Match") == "" {
				_, _ = io.WriteString(w, "page")
				return
			}
			validations.Add(1)
			<-release
			w.WriteHeader(http.StatusNotModified)
		})
		send(p, http.MethodGet, "http://shop.example/")
		var all sync.WaitGroup
		for range reloads {
			all.Go(func() {
				reply := httptest.NewRecorder()
				request := httptest.NewRequest(http.MethodGet, "http://shop.example/", nil)
				set(request.Header, "Cache-Control: no-cache")
				if p.ServeHTTP(reply, request); reply.Body.String() != "page" {
					t.Errorf("got %d %q, want page", reply.Code, reply.Body)
				}
			})
		}
		synctest.Wait()
		close(release)
		all.Wait()
		if n := validations.Load(); n != 1 {
			t.Errorf("%d reloads made %d requests, want 1", reloads, n)
		}
	})
}

// A client certificate counts as Authorization, even though it is not forwarded to the origin.
func TestProxyTreatsClientCertAsAuthorization(t *testing.T) {
	p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header["Client-Cert"] != nil {
			t.Error("the origin got Client-Cert")
		}
		set(w.Header(), "Cache-Control: "+r.URL.Query().Get("control"))
	})
	for control, want := range map[string]string{"max-age=60": "; fwd=uri-miss; stored", "s-maxage=60": "; hit"} {
		target := "https://shop.example/?control=" + control
		owner := httptest.NewRequest(http.MethodGet, target, nil) // NewRequest sets TLS for https
		owner.TLS.PeerCertificates = []*x509.Certificate{{}}
		p.ServeHTTP(httptest.NewRecorder(), owner)
		reply := httptest.NewRecorder()
		p.ServeHTTP(reply, httptest.NewRequest(http.MethodGet, target, nil))
		if !strings.Contains(reply.Header().Get("Cache-Status"), want) {
			t.Errorf("%s: others get %s, want %s", control, reply.Header().Get("Cache-Status"), want)
		}
	}
}

// When one malformed request makes the origin drop the connection, the requests collapsed onto it must still succeed.
func TestProxyRetriesWaitersAfterFailedFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		odd, broken := make(chan struct{}), make(chan struct{})
		p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Odd") != "" {
				close(odd)
				<-broken
				panic(http.ErrAbortHandler)
			}
			cacheable("x")(w, r)
		})
		const target = "http://shop.example/"
		var requests sync.WaitGroup
		requests.Go(func() {
			if reply := send(p, http.MethodGet, target, "Odd: 1"); reply.Code != http.StatusBadGateway {
				t.Errorf("malformed request: status = %d, want 502", reply.Code)
			}
		})
		<-odd
		for range 3 {
			requests.Go(func() {
				if reply := send(p, http.MethodGet, target); reply.Body.String() != "x" {
					t.Errorf("collapsed request: got %d %s, want x", reply.Code, reply.Body)
				}
			})
		}
		synctest.Wait()
		close(broken)
		requests.Wait()
	})
}
