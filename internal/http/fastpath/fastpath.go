// Package fastpath serves cache hits without the per-request work of [http.Server], which costs more than a hit does.
//
// It wraps each connection, and gives the server the bytes of one request at a time. When the server is idle and reads
// the next request, a loop parses that with [http.ReadRequest] instead. If it is a plain GET or HEAD, the loop calls
// the server's handler, and sends the response in a single write. The server gets any other request as its original
// bytes, and the whole connection if the end of a request is in any doubt.
//
// Only the handler can tell a hit from a miss, and it must not run twice, since it counts, limits and logs requests.
// The loop is therefore a coroutine. [Leave] suspends it in the middle of the handler, the server reads the request,
// and the handler continues with the server's ResponseWriter.
package fastpath

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
)

// Listener accepts cleartext connections that have a fast path.
type Listener struct {
	net.Listener
	handler     http.Handler
	idleTimeout time.Duration
	closed      atomic.Bool
	serving     atomic.Int64 // requests on the fast path, whose connections the server takes for idle
}

type connKey struct{}

// Listen prepares an unstarted server to serve the returned listener, and no other. The server must have ConnContext,
// ConnState and IdleTimeout, no ReadTimeout or WriteTimeout, and a MaxHeaderBytes of at least 8 KiB.
func Listen(server *http.Server, socket net.Listener) *Listener {
	handler, connContext, connState := server.Handler, server.ConnContext, server.ConnState
	server.ConnContext = func(ctx context.Context, accepted net.Conn) context.Context {
		c := accepted.(*conn)
		c.ctx = connContext(ctx, c.Conn)
		return context.WithValue(c.ctx, connKey{}, c)
	}
	server.ConnState = func(accepted net.Conn, state http.ConnState) {
		c := accepted.(*conn)
		c.setState(state)
		connState(c.Conn, state)
	}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l := r.Context().Value(connKey{}).(*conn).loop; l != nil && l.leaving {
			l.continueWith(w, r)
			return
		}
		handler.ServeHTTP(w, r)
	})
	return &Listener{Listener: socket, handler: handler, idleTimeout: server.IdleTimeout}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &conn{Conn: accepted, listener: l, left: unknown, in: bufio.NewReaderSize(accepted, maxHeader)}, nil
}

// Close implements net.Listener. Later requests on open connections take the normal path.
func (l *Listener) Close() error {
	if l.closed.Swap(true) {
		return nil
	}
	return l.Listener.Close()
}

// Drain closes l, and waits for the requests on the fast path. Call it before [http.Server.Shutdown].
func (l *Listener) Drain(ctx context.Context) error {
	err := l.Close()
	for err == nil && l.serving.Load() > 0 {
		err = clock.Sleep(ctx, 10*time.Millisecond)
	}
	return err
}

// Leave moves the request of w to the normal path, unless it is there already. A handler must call it, on its own
// goroutine, before it waits for long: the fast path does not cancel the request's context when the client disconnects.
// Leave must precede WriteHeader, and invalidates the map that w.Header has returned.
func Leave(w http.ResponseWriter) {
	for {
		switch known := w.(type) {
		case *response:
			known.leave()
			return
		case interface{ Unwrap() http.ResponseWriter }:
			w = known.Unwrap()
		default:
			return
		}
	}
}
