package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"sync/atomic"

	"klatch/internal/http/problem"
)

// sessionCookie has the value <secret>~<version>.<route>.
const sessionCookie = "klatch"

// policy determines how a balancer picks a node.
type policy int

const (
	// roundRobin rotates through the ready nodes.
	roundRobin policy = iota
	// sticky prefers the node named by the route in the session cookie and falls back to round-robin.
	sticky
	// failover picks the oldest ready node. If none is ready it tries any node, since that is when the console is
	// needed most.
	failover
)

// balancer forwards requests to the nodes of a pool.
type balancer struct {
	pool   *pool
	policy policy
	turn   atomic.Uint64
}

// newBalancer returns a reverse proxy for the nodes of p. It preserves the Host header, which nodes check to reject
// cross-origin requests and DNS rebinding.
func newBalancer(p *pool, policy policy) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.SetXForwarded() },
		Transport:    &balancer{pool: p, policy: policy},
		BufferPool:   &buffers{},
		ErrorHandler: writeFailure,
		ErrorLog:     log.New(io.Discard, "", 0), // errors are reported in the response
	}
}

// errNoNode means that the request was not delivered to any node.
var errNoNode = errors.New("no node is ready")

// RoundTrip implements http.RoundTripper. It tries each candidate until one responds. A dial error is always retried,
// because nothing was sent. If the connection breaks later, the node may have processed the request, so only safe
// methods are retried.
func (b *balancer) RoundTrip(r *http.Request) (*http.Response, error) {
	body := &heldBody{ReadCloser: r.Body}
	for _, node := range b.candidates(r) {
		response, err := b.pool.transport.RoundTrip(attempt(r, node, body))
		switch {
		case err == nil:
			return response, nil
		case r.Context().Err() != nil:
			return nil, err
		case isDialError(err):
			if !isTimeout(err) { // a slow node may still be ready; leave that to the health checks
				node.ready.Store(false)
			}
		case !isSafe(r.Method) || isTimeout(err) || body.touched.Load():
			return nil, fmt.Errorf("%s: %w", node.name, err)
		}
	}
	return nil, errNoNode
}

// attempt returns a shallow copy of r addressed to node. Attempts cannot share a request, because the transport may
// still be reading it after a failure.
func attempt(r *http.Request, node *backend, body *heldBody) *http.Request {
	out := r.WithContext(r.Context())
	target := *r.URL
	target.Scheme, target.Host = node.url.Scheme, node.url.Host
	out.URL = &target
	if r.Body != nil {
		out.Body = body
	}
	return out
}

// candidates returns the nodes to try, in order.
func (b *balancer) candidates(r *http.Request) []*backend {
	all := b.pool.all()
	if len(all) == 0 {
		return nil
	}
	if b.policy == failover {
		return readyFirst(all)
	}
	route := ""
	if b.policy == sticky {
		route = routeOf(r)
	}
	start := int(b.turn.Add(1) % uint64(len(all)))
	candidates := make([]*backend, 0, len(all))
	for i := range all {
		node := all[(start+i)%len(all)]
		if !node.ready.Load() {
			continue
		}
		candidates = append(candidates, node)
		if last := len(candidates) - 1; node.name == route {
			candidates[0], candidates[last] = candidates[last], candidates[0]
		}
	}
	return candidates
}

// readyFirst returns the ready nodes followed by the others, each in their original order.
func readyFirst(all []*backend) []*backend {
	var ready, others []*backend
	for _, node := range all {
		if node.ready.Load() {
			ready = append(ready, node)
		} else {
			others = append(others, node)
		}
	}
	return append(ready, others...)
}

// routeOf returns the name of the node that last served the session: the part of the cookie after the last dot.
func routeOf(r *http.Request) string {
	cookie, err := r.Cookie(sessionCookie)
	if err != nil {
		return ""
	}
	dot := strings.LastIndexByte(cookie.Value, '.')
	if dot < 0 {
		return ""
	}
	return cookie.Value[dot+1:]
}

// writeFailure writes the error response for a request that no node responded to.
func writeFailure(w http.ResponseWriter, r *http.Request, err error) {
	switch {
	case errors.Is(err, context.Canceled) && r.Context().Err() != nil:
		panic(http.ErrAbortHandler) // the client is gone; drop the connection
	case errors.Is(err, errNoNode):
		problem.Problem{
			Name: "no-node", Status: http.StatusServiceUnavailable, Title: "No node is ready", RetryAfter: 1,
			Detail: "All nodes are down or draining; the request was not sent. Start a node with klatch demo add.",
		}.Write(w)
	default:
		problem.Problem{
			Name: "node-lost", Status: http.StatusBadGateway, Title: "Connection to the node lost",
			Detail: "The connection to the node broke after the request was sent. " +
				"The request may have been applied; read the session to find out.",
		}.Write(w)
	}
}

// buffers is a buffer pool for ReverseProxy, which otherwise allocates 32 KiB per response.
type buffers struct{ free sync.Pool }

const bufferSize = 16 << 10

func (b *buffers) Get() []byte {
	if p, ok := b.free.Get().(*[bufferSize]byte); ok {
		return p[:]
	}
	return make([]byte, bufferSize)
}

func (b *buffers) Put(p []byte) { b.free.Put((*[bufferSize]byte)(p)) }
