package upstream

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/netsim"
	"klatch/module/proxy/internal/origins"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// rig is a client with origins on a simulated network. Use it in a synctest bubble.
type rig struct {
	*Client
	t          *testing.T
	list       *origins.List
	healthPath string

	mu       sync.Mutex // guards all fields below
	servers  map[string]*netsim.Listener
	received map[string]int // requests by IP address, without health checks
	dials    int
	names    []string // the addresses of every name; nil makes lookups fail
}

const timeout = time.Minute

// newRig returns a client for a list of origins. Connections to them are refused until serve is called.
func newRig(t *testing.T, list string) *rig {
	r := &rig{t: t, list: parse(t, list), servers: map[string]*netsim.Listener{}, received: map[string]int{}}
	r.Client = New(Options{
		Timeout: timeout, IdleTimeout: time.Minute, MaxConnections: 200, Logger: zap.NewNop(),
		Problems: health.New(zap.NewNop()),
	})
	t.Cleanup(r.Close)
	r.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		ip, _, _ := net.SplitHostPort(address)
		r.mu.Lock()
		r.dials++
		listener := r.servers[ip]
		r.mu.Unlock()
		if listener == nil {
			return nil, syscall.ECONNREFUSED
		}
		return listener.Dial(ctx, network, address)
	}
	r.Lookup = func(_ context.Context, _, host string) (ips []netip.Addr, err error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, ip := range r.names {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		if ips == nil {
			err = &net.DNSError{Err: "server misbehaving", Name: host}
		}
		return ips, err
	}
	return r
}

func parse(t testing.TB, text string) *origins.List {
	t.Helper()
	list, err := origins.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

const (
	a, b, c = "10.0.0.1", "10.0.0.2", "10.0.0.3"
	one     = "http://" + a
	two     = one + ",http://" + b
	three   = two + ",http://" + c
)

// connKey is the context key of the connection on which an origin received a request.
type connKey struct{}

// serve starts an origin at ip.
func (r *rig) serve(ip string, handler http.HandlerFunc) {
	listener := netsim.Listen(r.t)
	server := &httptest.Server{Listener: listener, Config: &http.Server{}}
	server.Config.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, conn)
	}
	server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if request.URL.Path != r.healthPath {
			r.mu.Lock()
			r.received[ip]++
			r.mu.Unlock()
		}
		handler(w, request)
	})
	server.Start()
	r.t.Cleanup(server.Close)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.servers[ip] = listener
}

func (r *rig) resolveTo(ips ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.names = ips
}

// outcome is the result of a request, including its body.
type outcome struct {
	status int
	body   string
	err    error
}

func (r *rig) send(method, path, body string) outcome {
	request, err := http.NewRequestWithContext(r.t.Context(), method, "http://shop.example"+path, nil)
	if err != nil {
		return outcome{err: err}
	}
	if body != "" { // like a server's request body, it cannot be rewound
		request.Body, request.ContentLength = io.NopCloser(io.MultiReader(strings.NewReader(body))), int64(len(body))
	}
	response, err := r.Do(r.list, r.healthPath, request)
	if err != nil {
		return outcome{err: err}
	}
	defer response.Body.Close()
	all, err := io.ReadAll(response.Body)
	return outcome{response.StatusCode, string(all), err}
}

// get sends n GET requests for path, in which # stands for a letter that changes, and expects status.
func (r *rig) get(n int, path string, status int) {
	r.t.Helper()
	for i := range n {
		got := r.send(http.MethodGet, strings.ReplaceAll(path, "#", string(rune('a'+i%26))), "")
		if got.status != status || got.err != nil {
			r.t.Fatalf("GET %s = %d, %v; want %d", path, got.status, got.err, status)
		}
	}
}

// take returns and resets the numbers of requests that a, b and c have received.
func (r *rig) take() [3]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer clear(r.received)
	return [3]int{r.received[a], r.received[b], r.received[c]}
}

func (r *rig) expect(when string, want ...int) {
	r.t.Helper()
	if got := r.take(); !slices.Equal(got[:len(want)], want) {
		r.t.Errorf("%s: the origins received %v requests, want %v", when, got, want)
	}
}

func (r *rig) expectDown(want ...string) {
	r.t.Helper()
	if _, got := r.census(); !slices.Equal(got, want) {
		r.t.Errorf("down = %q, want %q", got, want)
	}
}

// echo responds with the request's body.
func echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, _ = w.Write(body)
}

func status(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "failed", code) }
}

func reset(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func hang(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}
