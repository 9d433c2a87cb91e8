package node

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"klatch/internal/tenant"
	"klatch/internal/testkit/testcert"
)

// listenerRig is two nodes with all listeners, one plaintext and one TLS, in front of an origin that records its
// requests.
type listenerRig struct {
	plain, secure *Node
	foreign       string // address of a program that uses a node's middleware

	mu       sync.Mutex  // guards the fields below
	requests []string    // host and path of each origin request
	seen     http.Header // header of the last origin request
}

func startListeners(t *testing.T) *listenerRig {
	rig := &listenerRig{}
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rig.mu.Lock()
		defer rig.mu.Unlock()
		rig.requests, rig.seen = append(rig.requests, r.Host+r.RequestURI), r.Header.Clone()
		w.Header().Set("Cache-Control", "max-age=60")
		fmt.Fprint(w, r.Host+r.RequestURI)
	}))
	t.Cleanup(origin.Close)
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	writeCertificate(t, cert, key)
	start := func(change func(*Config)) *Node {
		return startWithTenants(t, func(c *Config) {
			c.Proxy, c.Origin, c.Hosts = "127.0.0.1:0", originAt(t, origin.URL), tenant.Hosts{"shop.example": true}
			change(c)
		})
	}
	rig.plain = start(func(*Config) {})
	rig.secure = start(func(c *Config) { c.Name, c.TLSCert, c.TLSKey = "n2", []string{cert}, []string{key} })
	program := httptest.NewServer(rig.plain.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rig.mu.Lock()
		defer rig.mu.Unlock()
		rig.seen = r.Header.Clone()
	})))
	t.Cleanup(program.Close)
	rig.foreign = program.Listener.Addr().String()
	return rig
}

// http1 sends a raw HTTP/1 request and returns the response status and body.
func http1(t *testing.T, address string, secure bool, request string) (int, string) {
	t.Helper()
	status, _, body := http1Header(t, address, secure, request)
	return status, body
}

func http1Header(t *testing.T, address string, secure bool, request string) (int, http.Header, string) {
	t.Helper()
	var conn net.Conn
	var err error
	if secure {
		conn, err = tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true})
	} else {
		conn, err = net.Dial("tcp", address)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, strings.ReplaceAll(request, "\n", "\r\n")+"\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatalf("%q: %v", request, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, response.Header, string(body)
}

// http2Request sends an HTTP/2 request and returns the response status. Fields have the form "name value".
func http2Request(t *testing.T, address string, fields ...string) string {
	t.Helper()
	conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, field := range fields {
		name, value, _ := strings.Cut(field, " ")
		if err := encoder.WriteField(hpack.HeaderField{Name: name, Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	framer := http2.NewFramer(conn, conn)
	framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	_, err = io.WriteString(conn, http2.ClientPreface)
	err = errors.Join(err, framer.WriteSettings(), framer.WriteHeaders(http2.HeadersFrameParam{
		StreamID: 1, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true,
	}))
	if err != nil {
		t.Fatal(err)
	}
	for {
		frame, err := framer.ReadFrame()
		if err != nil {
			t.Fatalf("%q: %v", fields, err)
		}
		switch frame := frame.(type) {
		case *http2.MetaHeadersFrame:
			return frame.PseudoValue("status")
		case *http2.RSTStreamFrame:
			return frame.ErrCode.String()
		}
	}
}

// Requests with invalid hosts, in every form that HTTP allows and on every listener, must never reach the origin.
func TestListenersRejectInvalidHost(t *testing.T) {
	rig := startListeners(t)
	paths := map[string]string{
		"http": "/v1/documents/none", "admin": "/v1/cluster", "app": "/app", "proxy": "/dir/static",
	}
	for listener, path := range paths {
		address, secure := rig.plain.Address(listener), rig.secure.Address(listener)
		for _, request := range []string{
			"GET http://shop.example%2fdir/static HTTP/1.1\nHost: shop.example",
			"GET http://ann@shop.example" + path + " HTTP/1.1\nHost: shop.example",
			"GET " + path + " HTTP/1.1",
			"GET " + path + " HTTP/1.1\nHost: shop.example\nHost: a.example",
			"GET " + path + " HTTP/1.1\nHost: shop.example/dir",
			"GET " + path + " HTTP/1.1\nHost: shop.example, a.example",
			"GET " + path + " HTTP/1.1\nHost: shop.example:80:80",
			"GET " + path + " HTTP/1.1\nHost: shop.example:http",
			"GET " + path + " HTTP/1.1\nHost: *.example",
			"GET " + path + " HTTP/1.0\nHost: a..example",
		} {
			if status, _ := http1(t, address, false, request); status != http.StatusBadRequest {
				t.Errorf("%s: %q = %d, want 400", listener, request, status)
			}
		}
		for _, host := range []string{
			"shop.example/dir", "shop.example?a", "shop.example#", "a.example /", "a.example,shop.example",
			"shop.example:443/dir", "shop.example\\dir",
		} {
			if status := http2Request(t, secure, ":method GET", ":scheme https", ":path /static",
				":authority "+host); status != "400" {
				t.Errorf("%s: :authority %s = %s, want 400", listener, host, status)
			}
		}
		if status := http2Request(t, secure, ":method GET", ":scheme https", ":path "+path, ":authority a.example",
			"host shop.example"); status != "400" {
			t.Errorf("%s: status with two hosts = %s, want 400", listener, status)
		}
		for _, method := range []string{"TRACE", "CONNECT"} {
			if status, _ := http1(t, address, false, method+" "+path+" HTTP/1.1\nHost: shop.example"); status < 400 {
				t.Errorf("%s: %s = %d, want an error status", listener, method, status)
			}
		}
		// Load balancers probe with HTTP/1.0.
		if status, _ := http1(t, address, false, "GET /healthz HTTP/1.0"); status != http.StatusOK {
			t.Errorf("%s: GET /healthz without a host = %d, want 200", listener, status)
		}
	}
	if status, _ := http1(t, rig.foreign, false, "GET / HTTP/1.1\nHost: a:b"); status != http.StatusBadRequest {
		t.Errorf("status from Middleware = %d, want 400", status)
	}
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
		if status, body := http1(t, address, false, request+"\nConnection: close"); status != http.StatusOK ||
			body != "shop.example/a" {
			t.Errorf("%q = %d %s, want 200 shop.example/a", request, status, body)
		}
	}
	if len(rig.requests) != 1 {
		t.Errorf("origin requests = %q, want one", rig.requests)
	}
	for _, other := range []string{"shop.example:81", "x.shop.example", "other.example"} {
		status, body := http1(t, address, false, "GET /a HTTP/1.1\nHost: "+other+"\nConnection: close")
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
		status, header, body := http1Header(t, n.Address("proxy"), true,
			request+" HTTP/1.1\nHost: shop.example\nConnection: close")
		if strings.Contains(fmt.Sprint(header, body), "n2") || header["Klatch-Node"] != nil {
			t.Errorf("%s = %d %v %s, want no node name", request, status, header, body)
		}
	}
}

// The public listeners must strip klatch control headers.
func TestUnauthenticatedClientsCannotControlNode(t *testing.T) {
	rig := startListeners(t)
	for _, address := range []string{rig.plain.Address("proxy"), rig.foreign} {
		status, _ := http1(t, address, false, "GET /steer HTTP/1.1\nHost: shop.example\nKlatch-Read-Only: "+
			"true\nklatch-tenant: a\nKlatch_Session: x\nKlatchy: 1")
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
}

// writeCertificate writes a certificate for localhost and its key.
func writeCertificate(t *testing.T, cert, key string) {
	t.Helper()
	testcert.New(t).Issue(t, cert, key, time.Now().Add(time.Hour), "localhost", "localhost")
}
