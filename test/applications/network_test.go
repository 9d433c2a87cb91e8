//go:build e2e

package applications

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"log"
	"math"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/http/problem"
	"klatch/internal/http/socket"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcert"
	"klatch/internal/testkit/testcluster"
)

// network puts a TLS proxy in front of each node, to record the clients' calls and to inject faults.
type network struct {
	ca      *testcert.Authority
	proxies []*proxy

	mu          sync.Mutex
	calls       []call
	interceptor interceptor
}

// call is a request of a client to a node.
type call struct {
	node       int    // index in the cluster
	connection string // the client's address
	path       string
	header     http.Header
	body       []byte
}

// interceptor handles a call in place of the node.
type interceptor func(w http.ResponseWriter, r *http.Request, node http.Handler)

// proxy is the way to one node.
type proxy struct {
	address string
	handler http.Handler
	close   func() // closes the listener and all connections; may be called repeatedly
}

func startNetwork(t *testing.T, nodes testcluster.Cluster) *network {
	n := &network{ca: testcert.New(t)}
	for i, node := range nodes {
		p := &proxy{address: testkit.ReserveAddress(t), handler: n.handler(i, forwardTo(node)), close: func() {}}
		n.proxies = append(n.proxies, p)
	}
	t.Cleanup(n.disconnect)
	n.connect(t)
	return n
}

// forwardTo passes calls to a node's API. If the node is down, it closes the client's connection.
func forwardTo(node *testcluster.Node) http.Handler {
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.API})
	forward.Transport = transport
	forward.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	return forward
}

func (n *network) handler(index int, node http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		if isBackground(r.URL.Path) {
			node.ServeHTTP(w, r)
			return
		}

		n.mu.Lock()
		n.calls = append(n.calls, call{index, r.RemoteAddr, r.URL.Path, r.Header.Clone(), body})
		intercept := n.interceptor
		n.mu.Unlock()
		if intercept != nil {
			intercept(w, r, node)
		} else {
			node.ServeHTTP(w, r)
		}
	}
}

// isBackground reports whether a client requests a path on its own: to probe, to discover, to open its WebSocket, or to
// claim ended sessions.
func isBackground(path string) bool {
	return path == "/readyz" || path == "/v1/members" || path == socketPath || strings.HasPrefix(path, "/v1/listeners/")
}

const socketPath = "/v1/socket"

// connectionKey is the context key of a request's net.Conn.
type connectionKey struct{}

// withSockets ends WebSockets at the proxy, so that next gets each message as a request. As in net/http, a handler that
// panics with [http.ErrAbortHandler] closes its connection.
func withSockets(sockets *socket.Server, next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, upgrade *http.Request) {
		if upgrade.URL.Path != socketPath {
			next.ServeHTTP(w, upgrade)
			return
		}
		connection, _ := upgrade.Context().Value(connectionKey{}).(net.Conn)
		serve := func(w http.ResponseWriter, r *http.Request) {
			defer func() {
				if recover() != nil {
					connection.Close()
				}
			}()
			next.ServeHTTP(w, r)
		}
		err := sockets.Upgrade(w, upgrade, socket.Options{
			Handler: http.HandlerFunc(serve), Logger: zap.NewNop(),
			Recheck:   func(*http.Request) (int, bool) { return math.MaxInt, true }, // the node decides
			Inherited: []string{"Authorization", "Klatch-Member"},
			Settable: []string{
				"Accept", "Content-Type", "Idempotency-Key", "Prefer", "Klatch-Application", "Klatch-Remember",
				"Klatch-After", "Klatch-Lock", "Klatch-Proof", "Klatch-Session", "Klatch-Weak-Session",
				"Klatch-Action", "Klatch-Turn", "Klatch-Cache-Check",
			},
		})
		if err != nil {
			problem.Of(err).Write(w)
		}
	}
}

// urls returns the list of nodes for a client.
func (n *network) urls() string {
	var urls []string
	for _, p := range n.proxies {
		urls = append(urls, "https://localhost:"+testcluster.Port(p.address))
	}
	return strings.Join(urls, ",")
}

// record returns the calls that arrive while f runs.
func (n *network) record(f func()) []call {
	n.mu.Lock()
	n.calls = nil
	n.mu.Unlock()
	f()
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.calls
}

// intercept passes all calls to f, until the test ends or sets another interceptor, which may be nil.
func (n *network) intercept(t *testing.T, f interceptor) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.interceptor = f
	if f != nil {
		t.Cleanup(func() { n.intercept(t, nil) })
	}
}

// connect restarts all proxies with valid certificates.
func (n *network) connect(t *testing.T) {
	for _, p := range n.proxies {
		p.listen(t, n.ca, "localhost", time.Hour)
	}
}

// disconnect makes all nodes refuse connections.
func (n *network) disconnect() {
	for _, p := range n.proxies {
		p.close()
	}
}

// listen restarts the proxy with a new certificate.
func (p *proxy) listen(t *testing.T, ca *testcert.Authority, host string, lifetime time.Duration) {
	dir := filepath.Dir(ca.File)
	certFile, keyFile := filepath.Join(dir, "node.pem"), filepath.Join(dir, "node.key")
	ca.Issue(t, certFile, keyFile, time.Now().Add(lifetime), host, host)
	certificate, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	p.close()
	listener, err := tls.Listen("tcp", p.address, &tls.Config{Certificates: []tls.Certificate{certificate}})
	if err != nil {
		t.Fatal(err)
	}
	var sockets socket.Server
	running, stop := context.WithCancel(context.Background())
	server := &http.Server{
		Handler: withSockets(&sockets, p.handler), ErrorLog: log.New(io.Discard, "", 0),
		ConnContext: func(ctx context.Context, connection net.Conn) context.Context {
			return context.WithValue(ctx, connectionKey{}, connection)
		},
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // returns when the server is closed
	p.close = func() {
		server.Close()
		stop()
		_ = sockets.Shutdown(running) // reports that it has aborted them
		serving.Wait()
	}
}
