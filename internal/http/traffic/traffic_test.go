package traffic

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"klatch/internal/http/pace"
)

// serve starts a server instrumented as the "http" listener.
func serve(t *testing.T, m *Meter, handler http.HandlerFunc) *httptest.Server {
	server := httptest.NewUnstartedServer(m.Handler("http", handler))
	server.Config.ConnContext = Connection
	server.Listener = pace.Listener(server.Listener, 1)
	server.Start()
	t.Cleanup(server.Close)
	return server
}

func TestMeterCountsPerTenant(t *testing.T) {
	m := New("http")
	shop := m.Tenant("shop~1", "shop")
	server := serve(t, m, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/healthz" {
			return
		}
		Of(w, shop)
		if r.URL.Path == "/panic" {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusEarlyHints)
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.Copy(w, io.LimitReader(strings.NewReader("not here, and more"), 8))
	})
	for _, path := range []string{"/healthz", "/a", "/b", "/panic"} {
		response, err := server.Client().Post(server.URL+path, "text/plain", strings.NewReader("abc"))
		if (err != nil) != (path == "/panic") {
			t.Fatal(path, err)
		}
		if err == nil {
			_, _ = io.Copy(io.Discard, response.Body)
			response.Body.Close()
		}
	}
	server.Close()
	counted := map[string]Counts{}
	for _, c := range m.Counts() {
		counted[c.Tenant] = c
	}
	if c := counted[NoTenant]; c.Classes != [6]uint64{2: 1} || c.Latency.Count != 1 || c.Listener != "http" {
		t.Errorf("counts without a tenant = %+v, want one 2xx on http", c)
	}
	c := counted["shop"]
	if c.Classes != [6]uint64{4: 2, 5: 1} || c.Sent != 16 || c.Received != 9 || c.Latency.Count != 3 {
		t.Errorf("tenant counts = %+v, want two 4xx, one 5xx, 16 bytes sent and 9 received", c)
	}
}

func TestMeterBoundsTenantCardinality(t *testing.T) {
	m := New("http")
	for i := range 10_000 {
		t := m.Tenant(fmt.Sprint("t~", i), fmt.Sprint("t", i))
		t.Limited.Add(1)
	}
	tenants := m.Tenants()
	if len(tenants) != maxNamed+2 || tenants[maxNamed].Name != Others ||
		tenants[maxNamed].Limited.Load() != 10_000-maxNamed {
		t.Errorf("len(Tenants()) = %d, want %d with the overflow counted in Others", len(tenants), maxNamed+2)
	}
	m.RemoveTenant("t~0")
	if m.Tenant("new~1", "new").Name != "new" {
		t.Error("RemoveTenant did not free the tenant's slot")
	}
}

type discard struct{ header http.Header }

func (d *discard) Header() http.Header         { return d.header }
func (d *discard) Write(p []byte) (int, error) { return len(p), nil }
func (d *discard) WriteHeader(int)             {}

func BenchmarkRequest(b *testing.B) {
	m := New("http")
	shop := m.Tenant("shop~1", "shop")
	page := make([]byte, 1000)
	handler := m.Handler("http", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		Of(w, shop)
		_, _ = w.Write(page) // cannot fail
	}))
	request := httptest.NewRequest(http.MethodGet, "/", nil)
	ours, theirs := net.Pipe()
	defer ours.Close()
	defer theirs.Close()
	request = request.WithContext(Connection(b.Context(), ours))
	w := &discard{}
	b.ReportAllocs()
	for b.Loop() {
		handler.ServeHTTP(w, request)
	}
}

func TestAccessLogResolvesClientBehindProxies(t *testing.T) {
	for format, want := range map[string]string{
		"combined": `192.0.2.7 - - [TIME] "GET /a?b=\"c HTTP/1.1" 404 5 "-" "tool \"1\""`,
		"json": `"client":"192.0.2.7","method":"GET","host":"HOST","uri":"/a?b=\"c","status":404,"bytes":5,` +
			`"seconds":TIME,"listener":"http","tenant":"none",` +
			`"referer":"","user_agent":"tool \"1\"","request_id":"r1","trace_id":"0af7651916cd43dd8448eb211c80319c"}`,
	} {
		var out strings.Builder
		m := New("http")
		m.LogTo(AccessLog{Out: &out, JSON: format == "json",
			Trusted: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
		server := serve(t, m, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, "where")
		})
		for _, path := range []string{"/readyz", "/a?b=\"c"} {
			request, err := http.NewRequest(http.MethodGet, server.URL, nil)
			if err != nil {
				t.Fatal(err)
			}
			request.URL.Opaque = path
			request.Header = http.Header{
				"User-Agent": {`tool "1"`}, "X-Request-Id": {"r1"},
				"X-Forwarded-For": {"10.9.9.9", "192.0.2.7, 127.0.0.9"},
				"Traceparent":     {"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"},
			}
			response, err := server.Client().Do(request)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
		}
		server.Close()
		line := regexp.MustCompile(`\[.*?\]`).ReplaceAllString(out.String(), "[TIME]")
		line = regexp.MustCompile(`"seconds":[^,]+`).ReplaceAllString(line, `"seconds":TIME`)
		line = strings.Replace(line, server.Listener.Addr().String(), "HOST", 1)
		if !strings.HasSuffix(line, want+"\n") || strings.Count(line, "\n") != 1 {
			t.Errorf("%s: got %s, want %s", format, line, want)
		}
	}
}

// Write coalescing holds back the start of a large response, but must not withhold it if nothing follows.
func TestFlushSendsHeldBytes(t *testing.T) {
	for _, size := range []int{1, 2049, 3900, 4096, 4097, 8192, 9000, 200_000} {
		for _, method := range []string{http.MethodGet, http.MethodHead} {
			want := strings.Repeat("1234567", size)[:size]
			server := serve(t, New("http"), func(w http.ResponseWriter, r *http.Request) {
				_, _ = w.Write([]byte(want)) // a failure surfaces on the client side
				w.(http.Flusher).Flush()
				<-r.Context().Done()
			})
			client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
			request, _ := http.NewRequest(method, server.URL, nil)
			response, err := client.Do(request)
			if err != nil {
				t.Fatalf("%s of %d bytes: %v", method, size, err)
			}
			got, err := io.ReadAll(io.LimitReader(response.Body, int64(size)))
			if response.Body.Close(); err != nil || method == http.MethodGet && string(got) != want {
				t.Fatalf("%s of %d bytes: got %d, %v", method, size, len(got), err)
			}
		}
	}
}
