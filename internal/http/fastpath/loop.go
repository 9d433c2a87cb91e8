package fastpath

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"os"
	"runtime/debug"
	"time"
)

// linger is how long a loop waits for a request. Then it ends, so that an idle connection holds less memory.
const linger = 5 * time.Second

var errIdle = errors.New("no request has arrived")

// loop is the coroutine that serves the fast path of a connection. It runs only while the server's goroutine for that
// connection waits in resume, so the two need no locks.
type loop struct {
	conn     *conn
	remote   string
	response response
	idleAt   time.Time // when the latest response ended

	// ctx is the context of all requests up to and including the next one that leaves.
	ctx    context.Context
	cancel context.CancelFunc

	next     func() (error, bool)
	yield    func(error) bool
	stop     func()
	leaving  bool // a handler waits for the server to read its request
	panicked any
}

func newLoop(c *conn) *loop {
	l := &loop{conn: c, remote: c.RemoteAddr().String()}
	l.response = response{loop: l, header: http.Header{}, out: bufio.NewWriter(c.Conn)}
	l.next, l.stop = iter.Pull(l.run)
	return l
}

// resume runs the loop until it needs the server or the connection fails. It passes a handler's panic on to the server.
func (l *loop) resume() error {
	err, running := l.next()
	if !running {
		panic(l.panicked)
	}
	return err
}

func (l *loop) run(yield func(error) bool) {
	defer func() {
		l.panicked = recover()
		if l.panicked != nil && l.panicked != http.ErrAbortHandler { //nolint:errorlint // as in net/http
			l.panicked = fmt.Sprintf("%v\n%s", l.panicked, debug.Stack())
		}
	}()
	l.yield = yield
	for yield(l.serveHits()) {
	}
}

// serveHits serves requests until one is for the server, or has been finished on the normal path.
func (l *loop) serveHits() error {
	c := l.conn
	l.ctx, l.cancel = context.WithCancel(c.ctx)
	defer l.cancel()
	for {
		l.idleAt = time.Now()
		_ = c.SetReadDeadline(l.idleAt.Add(min(linger, c.listener.idleTimeout))) // if this fails, so does the read
		if _, err := c.in.Peek(1); errors.Is(err, os.ErrDeadlineExceeded) {
			return errIdle
		} else if err != nil {
			return err
		}
		r := c.frame()
		if r == nil || !isPlain(r) {
			return nil
		}
		if hit, err := l.serve(r); !hit || err != nil {
			return err
		}
		_, _ = c.in.Discard(int(c.left)) // cannot fail
	}
}

// serve calls the handler, unless the server is stopping. It reports whether it responded on the fast path.
func (l *loop) serve(r *http.Request) (hit bool, err error) {
	w := &l.response
	l.conn.listener.serving.Add(1)
	defer func() {
		if w.normal == nil {
			l.conn.listener.serving.Add(-1)
		}
		clear(w.header)
		w.normal = nil
		w.started = false
	}()
	if l.conn.listener.closed.Load() {
		return false, nil
	}
	r.RemoteAddr = l.remote
	*r = *r.WithContext(l.ctx) // saves an allocation
	w.head = r.Method == http.MethodHead
	l.conn.listener.handler.ServeHTTP(w, r)
	err = w.finish()
	return w.normal == nil, err
}

// awaitServer suspends the handler until the server has read its request and called continueWith.
func (l *loop) awaitServer() {
	l.leaving = true
	if !l.yield(nil) {
		panic(http.ErrAbortHandler) // the server has been closed
	}
}

// continueWith runs the rest of a suspended handler. r is the server's copy of its request.
func (l *loop) continueWith(w http.ResponseWriter, r *http.Request) {
	l.leaving = false
	l.response.normal = w
	maps.Copy(w.Header(), l.response.header)
	l.conn.listener.serving.Add(-1) // the server now knows that the connection is active
	defer context.AfterFunc(r.Context(), l.cancel)()
	_ = l.resume() // only the fast path returns errors
}
