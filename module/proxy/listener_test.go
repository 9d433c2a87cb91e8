package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/listenertest"
	"klatch/internal/testkit/testcert"
)

// listenerRig is two nodes, one plaintext and one TLS, in front of an origin that records its requests.
type listenerRig struct {
	plain, secure *testNode

	mu       sync.Mutex  // guards the fields below
	requests []string    // host and path of each origin request
	seen     http.Header // header of the last origin request
}

func startListeners(t *testing.T) *listenerRig {
	rig := &listenerRig{}
	origin := serve(t, func(w http.ResponseWriter, r *http.Request) {
		rig.mu.Lock()
		defer rig.mu.Unlock()
		rig.requests = append(rig.requests, r.Host+r.RequestURI)
		rig.seen = r.Header.Clone()
		w.Header().Set("Cache-Control", "max-age=60")
		fmt.Fprint(w, r.Host+r.RequestURI)
	})
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	testcert.New(t).Issue(t, cert, key, time.Now().Add(time.Hour), "localhost", "localhost")
	rig.plain = startWithTenants(t, texts{"origin.url": origin, "host": "shop.example"})
	rig.secure = startWithTenants(t, texts{
		"origin.url": origin, "host": "shop.example", "name": "n2", "tls.cert": cert, "tls.key": key,
	})
	return rig
}

func TestInvalidRequestsNeverReachOrigin(t *testing.T) {
	rig := startListeners(t)
	listenertest.RejectsInvalidHosts(t, rig.plain.Address("proxy"), rig.secure.Address("proxy"), "/dir/static")
	if len(rig.requests) > 0 {
		t.Errorf("origin requests = %q, want none", rig.requests)
	}
}

// Different spellings of a host must share one cache entry.
func TestProxyNormalizesHostInCacheKey(t *testing.T) {
	rig := startListeners(t)
	address := rig.plain.Address("proxy")
	for _, request := range []string{
		"GET /a HTTP/1.1\nHost: shop.example",
		"GET /a HTTP/1.1\nHost: SHOP.example.:80",
		"GET http://Shop.Example/a HTTP/1.1\nHost: other.example",
		"GET http://shop.example:80/a HTTP/1.1\nHost: a.example",
	} {
		status, body := listenertest.HTTP1(t, address, false, request+"\nConnection: close")
		if status != http.StatusOK ||
			body != "shop.example/a" {
			t.Errorf("%q = %d %s, want 200 shop.example/a", request, status, body)
		}
	}
	if len(rig.requests) != 1 {
		t.Errorf("origin requests = %q, want one", rig.requests)
	}
	for _, other := range []string{"shop.example:81", "x.shop.example", "other.example"} {
		status, body := listenertest.HTTP1(t, address, false, "GET /a HTTP/1.1\nHost: "+other+"\nConnection: close")
		if served := status == http.StatusOK; served != (other == "shop.example:81") || served && body != other+"/a" {
			t.Errorf("%s: %d %s", other, status, body)
		}
	}
}

// The node's name must not leak to unauthenticated clients.
func TestUnauthenticatedClientsLearnNoNames(t *testing.T) {
	n := startListeners(t).secure // named n2
	for _, request := range []string{
		"GET /a", "GET /a", "GET /healthz", "GET /readyz", "PUT /a", "TRACE /", "PURGE /a",
	} {
		status, header, body := listenertest.HTTP1Header(t, n.Address("proxy"), true,
			request+" HTTP/1.1\nHost: shop.example\nConnection: close")
		if strings.Contains(fmt.Sprint(header, body), "n2") || header["Klatch-Node"] != nil {
			t.Errorf("%s = %d %v %s, want no node name", request, status, header, body)
		}
	}
}

// The proxy must strip klatch control headers.
func TestUnauthenticatedClientsCannotControlNode(t *testing.T) {
	rig := startListeners(t)
	status, _ := listenertest.HTTP1(t, rig.plain.Address("proxy"), false,
		"GET /steer HTTP/1.1\nHost: shop.example\nKlatch-Read-Only: true\n"+
			"klatch-tenant: a\nKlatch_Session: x\nKlatchy: 1")
	if status != http.StatusOK {
		t.Fatalf("status = %d, want 200", status)
	}
	for name := range rig.seen {
		if strings.HasPrefix(strings.ToLower(name), "klatch") && name != "Klatchy" {
			t.Errorf("header %s was forwarded, want it stripped", name)
		}
	}
	if rig.seen["Klatchy"] == nil {
		t.Errorf("forwarded header = %v, want Klatchy kept", rig.seen)
	}
}

func TestListenerLeavesPathsToOrigin(t *testing.T) {
	origin := serve(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.URL.Path) })
	n := startWithTenants(t, texts{"origin.url": origin, "probe-prefix": "/.klatch"})
	for _, path := range []string{"/healthz", "/readyz", "/metrics", "/v1/cluster", "/v1/users/ann/sessions"} {
		if got := n.send(t, "proxy", "shop.example", http.MethodGet, path, ""); got.text != path {
			t.Errorf("GET %s = %d %q, want the origin's response", path, got.status, got.text)
		}
	}
	got := n.send(t, "proxy", "shop.example", http.MethodGet, "/.klatch/healthz", "")
	if got.status != http.StatusOK || got.text != "" {
		t.Errorf("the probe = %d %q, want 200 without a body", got.status, got.text)
	}
}

func TestSlowRequestBodyAbortsOriginRequest(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	ended := make(chan error, 1)
	origin := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, err := io.Copy(io.Discard, r.Body)
		ended <- err
	}))
	t.Cleanup(origin.Close)
	n := startWithTenants(t, texts{"origin.url": origin.URL})
	response, err := listenertest.Trickle(n.Address("proxy"), "/upload")
	if err != nil || strings.Count(response, "HTTP/1.1 ") != 1 || !strings.Contains(response, "client-slow") {
		t.Errorf("response = %q, %v, want only client-slow", response, err)
	}
	if err := <-ended; err == nil {
		t.Error("the origin read the body without an error, want it truncated")
	}
}

func TestShutdownEndsEventStreams(t *testing.T) {
	n := startWithTenants(t, texts{"origin.url": serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})})
	stream, err := http.Get("http://" + n.Address("proxy"))
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	n.stop()
	if _, err := io.ReadAll(stream.Body); err != nil {
		t.Errorf("the stream ended with %v, want EOF", err)
	}
}

// net/http takes a connection on the fast path for idle, and would close it.
func TestShutdownCompletesHitOnFastPath(t *testing.T) {
	body := make([]byte, 16<<20) // more than the kernel buffers
	origin := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("Content-Length", fmt.Sprint(len(body)))
		_, _ = w.Write(body)
	})
	n := startWithTenants(t, texts{"origin.url": origin, "cache.max-object-bytes": "16MiB"})
	n.send(t, "proxy", "a.example", http.MethodGet, "/", "")

	conn, err := net.Dial("tcp", n.Address("proxy"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var hit *http.Response
	for _, method := range []string{http.MethodHead, http.MethodGet} {
		fmt.Fprintf(conn, "%s / HTTP/1.1\r\nHost: a.example\r\n\r\n", method)
		if hit, err = http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method}); err != nil {
			t.Fatal(err)
		}
		defer hit.Body.Close()
	}
	awaitCall(t, "fastpath.(*response).Write")
	go n.stop()
	awaitCall(t, "fastpath.(*Listener).Drain")
	got, err := io.Copy(io.Discard, hit.Body)
	if status := hit.Header.Get("Cache-Status"); err != nil || !strings.Contains(status, "hit") {
		t.Errorf("got %d bytes, %v and Cache-Status %q, want a complete hit", got, err, status)
	}
}

// awaitCall waits until a goroutine is in the given function.
func awaitCall(t *testing.T, function string) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, func() error {
		var stacks strings.Builder
		_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // a builder does not fail
		if strings.Contains(stacks.String(), function) {
			return nil
		}
		return fmt.Errorf("no goroutine is in %s", function)
	})
}
