package caching

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/http/fastpath"
	"klatch/internal/http/inbound"
	"klatch/internal/http/pace"
	"klatch/internal/http/traffic"
	"klatch/internal/testkit/netsim"
)

// rawRequest returns a request header. line has the method and the target.
func rawRequest(line string, fields ...string) string {
	return strings.Join(append([]string{line + " HTTP/1.1", "Host: a"}, fields...), "\r\n") + "\r\n\r\n"
}

// transcript is what the client and the origin saw of one connection, and when.
type transcript struct {
	client, origin string
	counts         string // of the listener's metrics
}

// replay sends stream to a new proxy in virtual time. seed determines where it is split, and the pauses; with 0, it is
// sent at once. hits is the number of responses on the fast path.
func replay(t *testing.T, fast bool, stream string, seed uint64) (seen transcript, hits int) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex // guards seen.origin
		p := newLocalProxy(t, func(r *http.Request) *http.Response {
			dump, err := httputil.DumpRequest(r, true)
			mu.Lock()
			defer mu.Unlock()
			seen.origin += fmt.Sprintf("%s %s, broken %t\n%s\n", r.Method, r.URL.Path, err != nil, dump)
			return replayedResponse(r)
		})
		meter := traffic.New("proxy")
		handler := pace.Handler(500, meter.Handler("proxy", inbound.Check(p)))
		server := &http.Server{
			ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 16 << 10,
			ConnContext: traffic.Connection, ConnState: func(net.Conn, http.ConnState) {},
			Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(time.Nanosecond) // lets the previous fetch end
				handler.ServeHTTP(w, r)
				if strings.Contains(w.Header().Get("Cache-Status"), "hit") &&
					bytes.Contains(debug.Stack(), []byte("serveHits")) {
					hits++
				}
			}),
		}
		listener := netsim.Listen(t)
		socket := pace.Listener(lingering{listener}, 500)
		if fast {
			socket = fastpath.Listen(server, socket)
		}
		go server.Serve(socket)
		defer server.Close()
		conn, err := listener.Dial(t.Context(), "", "")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		var client sync.WaitGroup
		client.Go(func() { sendInPieces(conn, stream, seed) })
		received, _ := io.ReadAll(conn) // a reset is like a close
		seen.client = fmt.Sprintf("%s\nclosed at %v", received, time.Now().UTC())
		client.Wait()
		synctest.Wait()
		time.Sleep(time.Second) // net/http lingers before it closes
		seen.counts = fmt.Sprint(meter.Counts())
	})
	return seen, hits
}

// lingering is a listener whose connections let the client read before they close, since a reset discards unread bytes.
type lingering struct{ net.Listener }

func (l lingering) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return lingeringConn{conn}, err
}

type lingeringConn struct{ net.Conn }

func (c lingeringConn) Close() error {
	time.Sleep(time.Nanosecond)
	return c.Conn.Close()
}

func sendInPieces(conn io.Writer, stream string, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 1))
	for stream != "" {
		n := len(stream)
		if seed != 0 {
			n = min(n, 1+random.IntN(1<<random.IntN(13)))
		}
		_, _ = io.WriteString(conn, stream[:n]) // the server may have closed the connection
		stream = stream[n:]
		time.Sleep(1009 * time.Microsecond) // never coincides with a timeout
		if random.IntN(15) == 0 {
			time.Sleep(time.Second << random.IntN(8))
		}
	}
}

// replayedResponse is the origin of replay.
func replayedResponse(r *http.Request) *http.Response {
	body := []byte("page " + r.URL.Path)
	status, err := strconv.Atoi(strings.TrimPrefix(r.URL.Path, "/"))
	if err != nil || status < 200 || status > 499 {
		status = http.StatusOK
	}
	fields := []string{"Cache-Control: max-age=60", `Etag: "1"`, "Link: <a>", "Link: <b>"}
	switch r.URL.Path {
	case "/204", "/304", "/empty":
		body = nil
	case "/large":
		body = bytes.Repeat(body, 7000)
	case "/text":
		body = bytes.Repeat(body, 500)
		fields = append(fields, "Content-Type: text/plain", "Vary: Accept")
	case "/private":
		fields[0] = "Cache-Control: private"
	case "/stale":
		fields[0] = "Cache-Control: max-age=1, stale-while-revalidate=600"
	}
	response := localResponse(status, body, append(fields, fmt.Sprint("Content-Length: ", len(body)))...)
	if r.URL.Path == "/chunked" {
		response.ContentLength = -1
		response.Header.Del("Content-Length")
	}
	return response
}

// replayBothWays fails the test if the fast path makes a difference.
func replayBothWays(t *testing.T, stream string, seed uint64) (seen transcript, hits int) {
	t.Helper()
	want, _ := replay(t, false, stream, seed)
	seen, hits = replay(t, true, stream, seed)
	for name, pair := range map[string][2]string{
		"client": {seen.client, want.client}, "origin": {seen.origin, want.origin}, "meter": {seen.counts, want.counts},
	} {
		got, want := pair[0], pair[1]
		if got == want {
			continue
		}
		for min(len(got), len(want)) > 200 && got[:200] == want[:200] {
			got, want = got[100:], want[100:]
		}
		t.Errorf("seed %d, %.2000q:\nthe %s got %.400q,\nwant %.400q", seed, stream, name, got, want)
	}
	return seen, hits
}

// smuggling returns requests whose body, by some reading, is a request for /smuggled.
func smuggling() (requests []string) {
	hidden := rawRequest("GET /smuggled")
	for _, line := range []string{"GET /", "HEAD /", "POST /form"} {
		for _, field := range []string{
			"Content-Length: N", "content-length:N", "Content-Length : N", "Content-Length\t: N", "Content-Length: 0N",
			"Content-Length: +N", "Content-Length: -N", "Content-Length: N, N", "Content-Length:\r\n N",
			"Content-Length: 0\r\nContent-Length: N", "Content-Length: N\r\nContent-Length: N", "Content-Length\x00: N",
			"A: b\nContent-Length: N", "A: b\rContent-Length: N", "Content-Length: 9223372036854775807",
			"Content-Length: N\r\nExpect: 100-continue", "Content-Length: N\r\nConnection: Content-Length",
		} {
			field = strings.ReplaceAll(field, "N", fmt.Sprint(len(hidden)))
			requests = append(requests, rawRequest(line, field)+hidden)
		}
		for _, field := range []string{
			"Transfer-Encoding: chunked", "Transfer-Encoding : chunked", "Transfer-Encoding:\tChunked",
			"Transfer-Encoding: xchunked", "Transfer-Encoding: identity", "Transfer-Encoding: gzip, chunked",
			"Transfer-Encoding:\r\n chunked", "Transfer-Encoding:", "Transfer-Encoding: chunked\r\nContent-Length: 5",
			"Transfer-Encoding: chunked\r\nTransfer-Encoding: identity",
		} {
			requests = append(requests, rawRequest(line, field)+"0\r\n\r\n"+hidden)
		}
	}
	return requests
}

func TestSmugglingFailsBothWays(t *testing.T) {
	get := rawRequest("GET /")
	for _, request := range smuggling() {
		seen, hits := replayBothWays(t, get+get+request+get, 0)
		if hits == 0 || strings.Contains(seen.origin, "GET /smuggled, broken") {
			t.Errorf("%q: got %d fast hits and %q at the origin; want some, and no /smuggled",
				request, hits, seen.origin)
		}
	}
}

// oddities are requests, and parts of them, that the fast path must leave to the server.
var oddities = []string{
	"\r\n", "\n", "GET", "nonsense\r\n", "GET / HTTP/1.1\r\n\r\n", "GET / HTTP/1.1\r\nHost:\r\n\r\n",
	"GET / HTTP/1.1\r\nHost: a b\r\n\r\n", "GET / HTTP/1.1\nHost: a\n\n", "GET / HTTP/1.1\r\nHost: a\r\n\n",
	"GET http://a/ HTTP/1.1\r\n\r\n", "GET http://a/ HTTP/1.1\r\nHost: a b\r\n\r\n",
	"GET / HTTP/1.0\r\nHost: a\r\n\r\n", "GET / HTTP/1.0\r\nHost: a\r\nConnection: keep-alive\r\n\r\n",
	"GET / HTTP/1.2\r\nHost: a\r\n\r\n", "GET / HTTP/2.0\r\nHost: a\r\n\r\n", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
	rawRequest("GET http://a/"), rawRequest("GET *"), rawRequest("get /"), rawRequest("CONNECT a:80"),
	rawRequest("OPTIONS *", "Content-Length: 2") + "ab", rawRequest("PURGE /"), rawRequest("GET /..%2f"),
	rawRequest("POST /form") + "\r\n", rawRequest("POST /form") + rawRequest("GET /") + "\r\n",
	rawRequest("GET /", "Host: b"), rawRequest("GET /", "A: \x01"), rawRequest("GET /", "A: b", " c"),
	rawRequest("GET /", "Connection: close"), rawRequest("GET /", "Connection: a close"),
	rawRequest("GET /", "Expect: nothing"), rawRequest("GET /", "Connection: upgrade", "Upgrade: websocket"),
	rawRequest("GET /", "A: "+strings.Repeat("a", 9000)), rawRequest("GET /", "A: "+strings.Repeat("a", 30_000)),
}

func TestFastPathLeavesOdditiesToServer(t *testing.T) {
	get := rawRequest("GET /")
	for _, request := range oddities {
		if _, hits := replayBothWays(t, get+get+request+get, 0); hits == 0 {
			t.Errorf("%.100q: got no fast hit before it, want one", request)
		}
	}
}

// randomRequests returns a stream of mostly valid requests.
func randomRequests(random *rand.Rand) (stream string) {
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	other := pick("/large", "/text", "/private", "/stale", "/chunked", "/empty",
		"/204", "/299", "/301", "/404", "/a/../")
	for range random.IntN(20) {
		request := rawRequest(pick("GET ", "GET ", "GET ", "HEAD ")+pick("/", other, other), pick(
			"Accept: a", "Accept: b", "Connection: Keep-Alive", "Accept-Encoding: gzip", `If-None-Match: "1"`,
			"Range: bytes=1-3", "Range: bytes=0-0,3-4", "Range: bytes=999999-", "Pragma: no-cache", "Cookie: a=b",
			"Cache-Control: only-if-cached", "Content-Length: 0", "A: "+strings.Repeat("a", 5000)))
		switch random.IntN(40) {
		case 0:
			request = pick(oddities...)
		case 1:
			request = pick(smuggling()...)
		case 2:
			at := random.IntN(len(request))
			request = request[:at] + pick("", " ", "\t", "\r", "\n", "\r\n", ":", "\x00", "\xff") + request[at+1:]
		case 3, 4, 5:
			request = rawRequest(pick("POST ", "PUT ")+other, fmt.Sprint("Content-Length: ", len(request))) + request
		}
		stream += request
	}
	return stream
}

// FuzzFastPath sends the same bytes with and without the fast path: generated requests, with text in their middle.
func FuzzFastPath(f *testing.F) {
	for seed := range uint64(100) {
		f.Add(seed, rawRequest("GET /", "Accept: a"))
	}
	f.Fuzz(func(t *testing.T, seed uint64, text string) {
		// Near the limit on headers, net/http's decision depends on what it has buffered.
		text = text[:min(len(text), 4000)]
		random := rand.New(rand.NewPCG(seed, 0))
		replayBothWays(t, randomRequests(random)+text+randomRequests(random), seed)
	})
}
