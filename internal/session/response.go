package session

import (
	"bufio"
	"fmt"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// responseWriter wraps a handler's ResponseWriter to save the session when the response starts.
//
// It is safe for concurrent use, even after the handler has returned. The ResponseWriter of net/http is not: it may
// crash the process, or write into the next response on the connection, which behind a load balancer may belong to
// another user.
type responseWriter struct {
	to      http.ResponseWriter
	current *Current
	room    [2]string // for limitCaches

	sending sync.Mutex // guards begun and err, and serializes writes to the client
	begun   bool
	err     error // the save error; if set, the handler's output is discarded

	mu       sync.Mutex  // guards the fields below; writing ended also requires sending
	header   http.Header // the handler's headers, sent when the response starts; allocated lazily
	personal bool        // the response has started and may depend on the session
	ended    bool        // the handler has returned
}

var errReturned = fmt.Errorf("%w: the handler has returned", ErrLate)

// send calls do to write to the client, saving the session before the first such write. If the save fails, send writes
// an error page instead, and this and all later calls return the error.
func (w *responseWriter) send(do func() error) error {
	w.sending.Lock()
	defer w.sending.Unlock()
	if w.ended {
		return errReturned
	}
	if !w.begun {
		w.begun = true
		w.err = w.begin()
	}
	if w.err != nil {
		return w.err
	}
	return do()
}

func (w *responseWriter) begin() error {
	c := w.current
	o, err := c.saveLast(c.request.Context())
	if err != nil {
		c.fail(w.to, err)
		return err
	}
	if o.setCookie {
		w.Header().Add("Set-Cookie", c.mw.Cookie(c.request, o.session).String())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.personal = o.personal; w.header == nil {
		limitCaches(w.to.Header(), w.personal, &w.room)
		return nil
	}
	limitCaches(w.header, w.personal, &w.room)
	w.publish()
	return nil
}

// publish copies the handler's headers to the underlying response. The caller must hold w.mu.
func (w *responseWriter) publish() {
	clear(w.to.Header())
	maps.Copy(w.to.Header(), w.header)
}

// publishTrailers copies only the trailers; the other headers have been sent or belong to another middleware. The
// caller must hold w.mu.
func (w *responseWriter) publishTrailers() {
	for _, names := range w.header["Trailer"] {
		for name := range strings.SplitSeq(names, ",") {
			name = http.CanonicalHeaderKey(strings.TrimSpace(name))
			if values, ok := w.header[name]; ok {
				w.to.Header()[name] = values
			}
		}
	}
	for name, values := range w.header {
		if strings.HasPrefix(name, http.TrailerPrefix) {
			w.to.Header()[name] = values
		}
	}
}

// close is called when the handler returns. It waits for any write in progress.
func (w *responseWriter) close() {
	w.sending.Lock()
	defer w.sending.Unlock()
	w.current.close()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.begun && w.err == nil {
		w.publishTrailers()
	}
	w.ended = true
}

// Header implements http.ResponseWriter. Changes made after the handler has returned have no effect.
func (w *responseWriter) Header() http.Header {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		return http.Header{}
	}
	if w.header == nil {
		w.header = http.Header{}
		if w.personal { // a cache wrapped by this middleware must see the headers as sent
			limitCaches(w.header, true, new([2]string))
		}
	}
	return w.header
}

// WriteHeader saves the session and sends the header. Informational (1xx) responses do not trigger a save.
func (w *responseWriter) WriteHeader(status int) {
	if status >= 100 && status < 200 && status != http.StatusSwitchingProtocols {
		w.inform(status)
		return
	}
	_ = w.send(func() error {
		w.to.WriteHeader(status)
		return nil
	})
}

func (w *responseWriter) inform(status int) {
	w.sending.Lock()
	defer w.sending.Unlock()
	if w.ended || w.begun {
		return
	}
	before := maps.Clone(w.to.Header()) // keep the handler's headers out of a later error page
	w.mu.Lock()
	w.publish()
	w.mu.Unlock()
	w.to.WriteHeader(status)
	clear(w.to.Header())
	maps.Copy(w.to.Header(), before)
}

// Write saves the session before the first byte.
func (w *responseWriter) Write(p []byte) (n int, err error) {
	err = w.send(func() error {
		n, err = w.to.Write(p)
		return err
	})
	return n, err
}

// FlushError saves the session and flushes. http.ResponseController calls it.
func (w *responseWriter) FlushError() error { return w.send(http.NewResponseController(w.to).Flush) }

// Flush implements http.Flusher.
func (w *responseWriter) Flush() { _ = w.FlushError() } // the interface returns no error

// Hijack saves the session and hands over the connection.
func (w *responseWriter) Hijack() (conn net.Conn, rw *bufio.ReadWriter, err error) {
	err = w.send(func() error {
		conn, rw, err = http.NewResponseController(w.to).Hijack()
		return err
	})
	return conn, rw, err
}

// SetReadDeadline and the next two methods support http.ResponseController. Unwrap is deliberately missing, because it
// would let a handler write to the client after close.
func (w *responseWriter) SetReadDeadline(deadline time.Time) error {
	return w.control(func(c *http.ResponseController) error { return c.SetReadDeadline(deadline) })
}

// SetWriteDeadline also interrupts a blocked write.
func (w *responseWriter) SetWriteDeadline(deadline time.Time) error {
	return w.control(func(c *http.ResponseController) error { return c.SetWriteDeadline(deadline) })
}

// EnableFullDuplex lets the handler read the request body while writing the response.
func (w *responseWriter) EnableFullDuplex() error {
	return w.control((*http.ResponseController).EnableFullDuplex)
}

func (w *responseWriter) control(do func(*http.ResponseController) error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		return errReturned
	}
	return do(http.NewResponseController(w.to))
}
