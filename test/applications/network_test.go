//go:build e2e

package applications

import (
	"bytes"
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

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
		forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.API})
		forward.Transport = transport
		forward.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
		p := &proxy{address: testkit.ReserveAddress(t), handler: n.handler(i, forward), close: func() {}}
		n.proxies = append(n.proxies, p)
	}
	t.Cleanup(n.disconnect)
	n.connect(t)
	return n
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
		n.calls = append(n.calls, call{index, r.RemoteAddr, r.Header.Clone(), body})
		intercept := n.interceptor
		n.mu.Unlock()
		if intercept != nil {
			intercept(w, r, node)
		} else {
			node.ServeHTTP(w, r)
		}
	}
}

// isBackground reports whether a client requests a path on its own: to probe, to discover, or to claim ended sessions.
func isBackground(path string) bool {
	return path == "/readyz" || path == "/v1/members" || strings.HasPrefix(path, "/v1/listeners/")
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
	server := &http.Server{Handler: p.handler, ErrorLog: log.New(io.Discard, "", 0)}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // returns when the server is closed
	p.close = func() {
		server.Close()
		serving.Wait()
	}
}
