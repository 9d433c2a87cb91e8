// Package socket serves HTTP requests that arrive as messages on a WebSocket (RFC 6455), many at a time.
//
// A message is one line of JSON, the head, followed by the body. An ID pairs each request with its response:
//
//	{"id":1,"method":"GET","path":"/v1/session","headers":{"Klatch-Session":"…"}}
//	{"id":1,"status":200,"headers":{"Content-Type":"application/json"}}
//
// The message {"id":1,"cancel":true} cancels the request's context. Every request gets exactly one response, so a
// client knows how far behind the node is. docs/contributing/clients.md specifies the protocol.
package socket

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/gorilla/websocket"
	"go.uber.org/zap"

	"klatch/internal/budget"
	"klatch/internal/http/problem"
)

// Protocol is the subprotocol that a client must offer.
const Protocol = "klatch.v1"

// The limits of one socket.
const (
	// maxCalls limits the requests whose response has not been sent yet.
	maxCalls = 1024
	// freeCalls of them count as part of the cost of the connection, so that other sockets cannot keep out a client's
	// probes and logouts. Each further one reserves callBytes, for its goroutine and a tiny message.
	freeCalls = 32
	callBytes = 16 << 10
	// slotTimeout is how long a request waits for its callBytes.
	slotTimeout = 100 * time.Millisecond
	// maxHeadBytes is the same as the listeners' limit on HTTP headers.
	maxHeadBytes = 64 << 10
	// idleTimeout is how long a client may send no message.
	idleTimeout = 2 * time.Minute
	// transferTimeout is how long one message may take, in either direction.
	transferTimeout = 30 * time.Second
	// closeTimeout is how long the client has to acknowledge a close frame.
	closeTimeout = time.Second
)

// Options configures one socket.
type Options struct {
	// Handler serves the requests. Its responses are buffered, so it cannot stream.
	Handler http.Handler
	// Recheck is called for each message, before its body is read, with what the socket's requests inherit. A body over
	// maxBody bytes is discarded. If the client is no longer allowed, as after its token was revoked, the socket closes
	// after the handler's response.
	Recheck func(*http.Request) (maxBody int, allowed bool)
	// Inherited names the headers that each request gets from the upgrade request, as it does the host, the client's
	// address and the TLS state. Settable names those that a message may set. All names are in canonical form.
	Inherited, Settable []string
	// Memory is an empty reservation with the budgets and the account for the requests. Its SmallBudget also bounds the
	// number of requests on all sockets that share it.
	Memory budget.Reservation
	// Logger reports panics of the handler.
	Logger *zap.Logger
}

// Server owns open sockets, which an [http.Server] no longer tracks. The zero value is ready to use. It is safe for
// concurrent use.
type Server struct {
	serving sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	conns    map[*conn]struct{}
	shutDown bool
}

// Upgrade turns the connection of r, which the caller has authorized, into a socket, and serves it in the background.
// If it refuses the request, it writes nothing and returns a [problem.Problem].
func (s *Server) Upgrade(w http.ResponseWriter, r *http.Request, opts Options) error {
	// Any page can open a WebSocket to any host, with the browser's client certificate or from its loopback address.
	if r.Header["Origin"] != nil {
		return problem.New(http.StatusForbidden, "cross-origin", "Browsers cannot open a socket",
			"The request has an Origin header. Call the API from a server.")
	}
	if !slices.Contains(websocket.Subprotocols(r), Protocol) {
		return problem.BadRequest("Send a WebSocket handshake with the subprotocol %s.", Protocol)
	}
	var refusal error
	upgrader := websocket.Upgrader{
		Subprotocols: []string{Protocol},
		Error: func(_ http.ResponseWriter, _ *http.Request, _ int, cause error) {
			refusal = problem.BadRequest("The upgrade failed: %v. A proxy must pass it on, with HTTP/1.1.", cause)
		},
	}
	w.Header().Del("Connection") // a draining node sets it, but the handshake has its own
	ws, err := upgrader.Upgrade(w, r, w.Header())
	if err != nil {
		return refusal // nil if the client is gone
	}
	if !s.start(newConn(ws, r, opts)) {
		_ = ws.Close() // it has carried no request
	}
	return nil
}

// start serves c in the background, unless s has shut down.
func (s *Server) start(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shutDown {
		return false
	}
	if s.conns == nil {
		s.conns = map[*conn]struct{}{}
	}
	s.conns[c] = struct{}{}
	s.serving.Go(func() {
		c.serve()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, c)
	})
	return true
}

// Shutdown refuses new requests, and closes each socket after its last response. If ctx is done first, it cancels the
// remaining requests, and returns the error of ctx once their handlers have returned.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.shutDown = true
	open := len(s.conns)
	for c := range s.conns {
		s.serving.Go(c.drain)
		defer context.AfterFunc(ctx, c.abort)()
	}
	s.mu.Unlock()
	s.serving.Wait()
	if open == 0 {
		return nil
	}
	return ctx.Err()
}

// Reservation returns the memory that covers r and its response, or nil if r is not a message. The handler may extend
// it. The socket releases it once the response has been sent.
func Reservation(r *http.Request) *budget.Reservation {
	if c, ok := r.Body.(*call); ok {
		return &c.held
	}
	return nil
}
