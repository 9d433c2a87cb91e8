package caching

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"testing"
	"time"
)

// listen serves a proxy on loopback.
func listen(t *testing.T, p *testProxy) *httptest.Server {
	t.Helper()
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	return server
}

func get(t *testing.T, client *http.Client, url string, fields ...string) (*http.Response, string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	set(request.Header, fields...)
	response, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response, string(body)
}

func TestUpgradesPassThrough(t *testing.T) {
	p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "echo" {
			t.Errorf("origin got Upgrade %q, want echo", r.Header.Get("Upgrade"))
		}
		connection, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer connection.Close()
		_, _ = fmt.Fprint(connection,
			"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
		_, _ = io.Copy(connection, buffered) // until the client closes the connection
	})
	connection, err := net.Dial("tcp", listen(t, p).Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer connection.Close()
	_, _ = fmt.Fprint(connection, "GET /socket HTTP/1.1\r\nHost: shop\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
	reader := bufio.NewReader(connection)
	response, err := http.ReadResponse(reader, nil)
	if err != nil || response.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("got %v, %v, want 101", response, err)
	}
	_, _ = io.WriteString(connection, "hello\n")
	if line, err := reader.ReadString('\n'); line != "hello\n" {
		t.Errorf("echo = %q, %v, want hello", line, err)
	}
}

func TestProxyStripsH2CUpgrade(t *testing.T) {
	p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header["Upgrade"] != nil || r.Header["Http2-Settings"] != nil {
			t.Errorf("origin got header %v, want no h2c upgrade", r.Header)
		}
		cacheable("plain")(w, r)
	})
	server := listen(t, p)
	for range 2 {
		response, body := get(t, server.Client(), server.URL, "Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c",
			"HTTP2-Settings: AAMAAABkAAQCAAAAAAIAAAAA")
		if response.StatusCode != http.StatusOK || body != "plain" {
			t.Errorf("got %s %q, want 200 plain", response.Status, body)
		}
	}
}

func TestTrailersAndInterimResponsesPassThrough(t *testing.T) {
	for name, control := range map[string]string{"kept": "max-age=60", "not kept": "no-store"} {
		t.Run(name, func(t *testing.T) {
			p := newProxy(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Link", "</style.css>")
				w.WriteHeader(http.StatusEarlyHints)
				w.Header().Set("Cache-Control", control)
				w.Header().Set("Trailer", "Checksum")
				_, _ = io.WriteString(w, "body")
				w.Header().Set("Checksum", "1")
				w.Header().Set(http.TrailerPrefix+"Late", "2")
			})
			server := listen(t, p)
			hints := ""
			ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
				Got1xxResponse: func(_ int, header textproto.MIMEHeader) error {
					hints = header.Get("Link")
					return nil
				},
			})
			request, err := http.NewRequestWithContext(ctx, http.MethodGet, server.URL, nil)
			if err != nil {
				t.Fatal(err)
			}
			response, err := server.Client().Do(request)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			if body, err := io.ReadAll(response.Body); string(body) != "body" || err != nil {
				t.Errorf("got %q, %v, want body", body, err)
			}
			if response.Trailer.Get("Checksum") != "1" || response.Trailer.Get("Late") != "2" ||
				hints != "</style.css>" {
				t.Errorf("got trailers %v and hints %q", response.Trailer, hints)
			}
		})
	}
}

func TestBodiesStreamBothWays(t *testing.T) {
	for name, control := range map[string]string{"kept": "max-age=60", "not kept": "no-store"} {
		t.Run(name, func(t *testing.T) {
			more := make(chan struct{})
			p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Cache-Control", control)
				_, _ = io.WriteString(w, "first")
				_ = http.NewResponseController(w).Flush()
				<-more
				_, _ = io.WriteString(w, " second")
			})
			server := listen(t, p)
			response, err := server.Client().Get(server.URL)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			first := make([]byte, 5)
			if _, err := io.ReadFull(response.Body, first); err != nil || string(first) != "first" {
				t.Errorf("first chunk = %q, %v, want first", first, err)
			}
			close(more)
			if rest, err := io.ReadAll(response.Body); err != nil || string(rest) != " second" {
				t.Errorf("rest of body = %q, %v, want second", rest, err)
			}
		})
	}
	t.Run("upwards", func(t *testing.T) {
		p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).EnableFullDuplex()
			first := make([]byte, 5)
			_, _ = io.ReadFull(r.Body, first)
			_, _ = w.Write(first) // respond before the request body is complete
			_ = http.NewResponseController(w).Flush()
			_, _ = io.Copy(w, r.Body)
		})
		server := listen(t, p)
		reader, writer := io.Pipe()
		go func() { _, _ = io.WriteString(writer, "first") }()
		response, err := server.Client().Post(server.URL, "text/plain", reader)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		first := make([]byte, 5)
		if _, err := io.ReadFull(response.Body, first); err != nil || string(first) != "first" {
			t.Errorf("got %q, %v, want first", first, err)
		}
		writer.Close()
	})
}

func TestProxyStreamsOversizedBodyUncached(t *testing.T) {
	part := bytes.Repeat([]byte("0123456789abcdef"), 1<<10)
	const parts, limit = 64, 128 << 10 // 1 MiB in total
	release := make(chan struct{})
	arrived := make(chan struct{}, 8)
	p := newProxy(t, func(w http.ResponseWriter, _ *http.Request) {
		arrived <- struct{}{}
		<-release
		w.Header().Set("Cache-Control", "max-age=60")
		for range parts {
			_, _ = w.Write(part)
		}
	}, func(o *Options) { o.MaxObject = limit })
	server := listen(t, p)
	answers := make(chan int)
	send := func() {
		var body string
		defer func() { answers <- len(body) }() // deferred because get may call t.FailNow
		_, body = get(t, server.Client(), server.URL)
	}
	go send()
	<-arrived
	for range 3 {
		go send()
	}
	close(release)
	for range 4 {
		if n := <-answers; n != parts*len(part) {
			t.Errorf("got %d bytes, want %d", n, parts*len(part))
		}
	}
	if size := p.cache.memory.entries.WeightedSize(); size > limit {
		t.Errorf("cached %d bytes, want at most %d", size, limit)
	}
}

func TestProxyServesHTTP2(t *testing.T) {
	p := newProxy(t, cacheable("hello"))
	server := httptest.NewUnstartedServer(p)
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	for _, want := range []string{"fwd=uri-miss; stored", "hit"} {
		response, body := get(t, server.Client(), server.URL)
		if response.ProtoMajor != 2 || body != "hello" || !strings.Contains(response.Header.Get("Cache-Status"), want) {
			t.Errorf("got %s %q, %v, want %s", response.Proto, body, response.Header, want)
		}
	}
}

func TestProxyStripsSpoofedForwardingHeaders(t *testing.T) {
	seen := make(chan http.Header, 1)
	p := newProxy(t, func(_ http.ResponseWriter, r *http.Request) {
		r.Header.Set("Host", r.Host)
		seen <- r.Header
	})
	send := func(remote string) http.Header {
		request := httptest.NewRequest(http.MethodPost, "http://shop.example/", nil)
		request.RemoteAddr = remote
		for name, value := range map[string]string{
			"X-Forwarded-For": "9.9.9.9", "X-Forwarded-Host": "evil", "X-Forwarded-Proto": "https",
			"Forwarded":  "for=evil",
			"Connection": "Secret", "Secret": "x", "X-Original-URL": "/admin", "X-Scheme": "evil",
			"Forwarded-Host": "evil", "X-Real-IP": "9.9.9.9", "CF_Connecting_IP": "9.9.9.9",
			"Proxy": "evil", "Remote-User": "admin", "Client-Cert": ":evil:",
		} {
			request.Header.Set(name, value)
		}
		p.ServeHTTP(httptest.NewRecorder(), request)
		return <-seen
	}
	for remote, want := range map[string]map[string]string{
		"10.0.0.1:1234": {
			"X-Forwarded-For": "10.0.0.1", "X-Forwarded-Proto": "http", "X-Forwarded-Host": "shop.example",
			"Forwarded": `for=10.0.0.1;host="shop.example";proto=http`,
			"X-Real-IP": "", "CF_Connecting_IP": "", "Proxy": "", "Remote-User": "", "Client-Cert": "",
		},
		"[::1]:1234": {
			"X-Forwarded-For": "9.9.9.9, ::1", "X-Forwarded-Proto": "https", "X-Forwarded-Host": "evil",
			"Forwarded": `for="[::1]";host="evil";proto=https`,
			"X-Real-IP": "9.9.9.9", "Remote-User": "admin",
		},
	} {
		header := send(remote)
		want["Host"], want["Secret"], want["Via"] = "shop.example", "", "1.1 klatch-n1"
		want["X-Original-URL"], want["X-Scheme"], want["Forwarded-Host"] = "", "", ""
		for name, value := range want {
			if header.Get(name) != value {
				t.Errorf("from %s the origin got %s: %q, want %q", remote, name, header.Get(name), value)
			}
		}
	}
}

func TestProxyTrustsNoAddressByDefault(t *testing.T) {
	p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		set(w.Header(), "Cache-Control: max-age=60")
		forwarded := r.Header.Get("X-Forwarded-For") + r.Header.Get("X-Forwarded-Proto")
		_, _ = io.WriteString(w, forwarded+r.Header.Get("True-Client-Ip"))
	}, func(o *Options) { o.Trusted, o.Purgers = nil, nil })
	server := listen(t, p)
	_, body := get(t, server.Client(), server.URL, "X-Forwarded-For: 9.9.9.9", "X-Forwarded-Proto: https",
		"True-Client-IP: 9.9.9.9")
	if body != "127.0.0.1http" {
		t.Errorf("origin got %q from an untrusted loopback client, want 127.0.0.1http", body)
	}
	if reply := send(p, "PURGE", server.URL); reply.Code != http.StatusForbidden {
		t.Errorf("PURGE from loopback = %d, want 403", reply.Code)
	}
}

func TestProxyCancelsFetchOnDisconnect(t *testing.T) {
	arrived, ended := make(chan struct{}), make(chan struct{})
	p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		_ = http.NewResponseController(w).Flush()
		close(arrived)
		<-r.Context().Done()
		close(ended)
	})
	server := listen(t, p)
	ctx, leave := context.WithCancel(t.Context())
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := server.Client().Do(request)
	if err != nil {
		t.Fatal(err)
	}
	<-arrived
	leave()
	response.Body.Close()
	select {
	case <-ended:
	case <-time.After(30 * time.Second):
		t.Error("origin request was not canceled after the client disconnected")
	}
}

func TestProxyHandlesUnreadRequestBody(t *testing.T) {
	p := newProxy(t, nil)
	gone := &Site{Tenant: "shop", Origin: originsOf(t, "http://127.0.0.1:1")}
	p.siteOf = func(*http.Request) *Site { return gone }
	server := listen(t, p)
	server.Config.ErrorLog = log.New(failing{t}, "", 0)
	for range 20 { // the connection is reused unless the response closes it
		response, err := server.Client().Post(server.URL, "text/plain", strings.NewReader("hello"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, response.Body); err != nil || response.StatusCode != http.StatusBadGateway {
			t.Errorf("got %s, %v, want 502", response.Status, err)
		}
		response.Body.Close()
	}
}

// failing is a log writer that fails the test on any output.
type failing struct{ t *testing.T }

func (f failing) Write(line []byte) (int, error) {
	f.t.Errorf("logged: %s", line)
	return len(line), nil
}
