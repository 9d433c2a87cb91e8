package caching

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"klatch/internal/http/inbound"
)

// exchange sends a raw request and returns the response and whether the server then closed the connection.
func exchange(t *testing.T, server *httptest.Server, request string) (reply *http.Response, closed bool) {
	t.Helper()
	connection, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer connection.Close()
	_, _ = io.WriteString(connection, strings.ReplaceAll(request, "\n", "\r\n"))
	_ = connection.SetReadDeadline(time.Now().Add(30 * time.Second)) // fails only if the connection is closed
	reader := bufio.NewReader(connection)
	for reply == nil || reply.StatusCode < http.StatusOK {
		if reply, err = http.ReadResponse(reader, nil); err != nil {
			t.Fatalf("%q: %v", request, err)
		}
	}
	if _, err := io.Copy(io.Discard, reply.Body); err != nil {
		t.Errorf("%q: reading the response body: %v", request, err)
	}
	if !reply.Close {
		return reply, false
	}
	_, err = reader.ReadByte()
	return reply, err == io.EOF
}

func readAll(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/hints" {
		w.WriteHeader(http.StatusEarlyHints)
	}
	_, _ = io.Copy(io.Discard, r.Body) // fails on a malformed body
}

// See RFC 9112, section 6.1.
func TestProxyClosesConnectionOnAmbiguousFraming(t *testing.T) {
	p := newProxy(t, readAll)
	server := httptest.NewServer(inbound.Check(p))
	t.Cleanup(server.Close)
	for request, want := range map[string]bool{
		"POST / HTTP/1.1\nHost: a\nContent-Length: 4\nTransfer-Encoding: chunked\n\n0\n\n":      true,
		"POST /hints HTTP/1.1\nHost: a\nContent-Length: 4\nTransfer-Encoding: chunked\n\n0\n\n": true,
		"GET / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\nContent-Length: 4\n\n0\n\n":       true,
		"PURGE / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\nContent-Length: 4\n\n0\n\n":     true,
		"POST / HTTP/1.1\nHost: a\nContent-Length: 4\n\nbody":                                   false,
		"GET / HTTP/1.1\nHost: a\n\n": false,
	} {
		reply, closed := exchange(t, server, request)
		if closed != want || reply.StatusCode != http.StatusOK {
			t.Errorf("%q: got %s, closed %t; want 200, closed %t", request, reply.Status, closed, want)
		}
	}
}

func TestProxyRejectsMalformedBody(t *testing.T) {
	server := listen(t, newProxy(t, readAll))
	for _, body := range []string{
		"zz\nbody\n0\n\n", "4\nbodyandmore\n0\n\n", "fffffffffffffffff\nbody", "-4\nbody\n0\n\n",
	} {
		reply, closed := exchange(t, server, "POST / HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n"+body)
		if reply.StatusCode != http.StatusBadRequest || !closed {
			t.Errorf("%q: got %s, closed %t; want 400 and a closed connection", body, reply.Status, closed)
		}
	}
}

// The origin closes the connection before sending Content-Length bytes.
func TestProxyReportsEarlyTruncationAs502(t *testing.T) {
	for _, control := range []string{"no-store", "max-age=60"} {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			for _, sent := range []int{0, 50, 2 << 10} {
				t.Run(fmt.Sprint(control, method, sent), func(t *testing.T) {
					server := listen(t, newProxy(t, func(w http.ResponseWriter, _ *http.Request) {
						set(w.Header(), "Cache-Control: "+control, "Content-Length: 5000")
						_, _ = w.Write(make([]byte, sent))
						_ = http.NewResponseController(w).Flush()
						panic(http.ErrAbortHandler)
					}))
					reply, _ := exchange(t, server, method+" / HTTP/1.1\nHost: a\nContent-Length: 0\n\n")
					if reply.StatusCode != http.StatusBadGateway {
						t.Errorf("status = %s, want 502", reply.Status)
					}
				})
			}
		}
	}
}

// Content sniffing could make a browser run an untyped upload as a page of this site.
func TestProxyDoesNotSniffContentType(t *testing.T) {
	server := listen(t, newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hints" {
			w.WriteHeader(http.StatusEarlyHints)
		}
		w.Header()["Content-Type"] = nil
		set(w.Header(), "Cache-Control: max-age=60")
		_, _ = io.WriteString(w, "<html><script>alert(1)</script>")
	}))
	for _, path := range []string{"/", "/hints"} {
		for _, method := range []string{http.MethodGet, http.MethodGet, http.MethodPost} {
			request, err := http.NewRequestWithContext(t.Context(), method, server.URL+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			response, err := server.Client().Do(request)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			if kind, ok := response.Header["Content-Type"]; ok {
				t.Errorf("%s %s: Content-Type = %q, want none", method, path, kind)
			}
		}
	}
}
