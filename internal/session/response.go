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

// responseWriter is the ResponseWriter of a handler. It saves the session when the answer begins.
//
// Several goroutines may use an answer, also after the handler has returned. The ResponseWriter of net/http does not allow this:
// it may panic and end the process. It may also write into the next answer on the same connection. Behind a balancer, that answer
// can be for another user.
type responseWriter struct {
	to      http.ResponseWriter
	request *http.Request
	opts    *MiddlewareOptions
	current *Current
	room    [2]string // for limitCaches

	sending sync.Mutex // guards begun and err. A write to the client holds sending, so that only one call writes at a time
	begun   bool
	err     error // the error of the save. If it is set, the output of the handler is not sent

	mu       sync.Mutex  // guards the fields below. To change ended, hold sending too
	header   http.Header // what the handler sets; sent when the answer begins. Nil while it is empty and unused
	personal bool        // the answer has begun, and may depend on the session
	ended    bool        // the handler has returned
}

var errReturned = fmt.Errorf("%w: the handler has returned", ErrLate)

// send calls do, which sends something to the client. Before the first call of do, it saves the session. If the save fails, send
// writes an error page instead, and returns the error. All later calls return the same error.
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
	o, err := w.current.saveLast(w.request.Context())
	if err != nil {
		w.opts.fail(w.to, w.request, err)
		return err
	}
	if o.setCookie {
		w.Header().Add("Set-Cookie", w.opts.cookie(w.request, o.session).String())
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

// publish copies the headers of the handler into the answer. The caller holds w.mu.
func (w *responseWriter) publish() {
	clear(w.to.Header())
	maps.Copy(w.to.Header(), w.header)
}

// publishTrailers copies only the trailers. The other headers are already sent, or another middleware has set them. The caller
// holds w.mu.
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

// close is called when the handler has returned. It waits until no other goroutine is sending.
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

// Header implements http.ResponseWriter. After the handler has returned, changes of the result are not sent.
func (w *responseWriter) Header() http.Header {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		return http.Header{}
	}
	if w.header == nil {
		w.header = http.Header{}
		if w.personal { // a cache inside this middleware must see what was sent
			limitCaches(w.header, true, new([2]string))
		}
	}
	return w.header
}

// WriteHeader saves the session, then sends the header. Informational answers (1xx) do not save.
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
	before := maps.Clone(w.to.Header()) // an error page must not have headers of the handler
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

// SetReadDeadline is for http.ResponseController, like the next two methods. There is no method Unwrap, because a handler could
// use it to write to the client after close.
func (w *responseWriter) SetReadDeadline(deadline time.Time) error {
	return w.control(func(c *http.ResponseController) error { return c.SetReadDeadline(deadline) })
}

// SetWriteDeadline also ends a write that is blocked.
func (w *responseWriter) SetWriteDeadline(deadline time.Time) error {
	return w.control(func(c *http.ResponseController) error { return c.SetWriteDeadline(deadline) })
}

// EnableFullDuplex lets the handler read the request while it answers.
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
