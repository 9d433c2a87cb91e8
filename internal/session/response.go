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

// answer is the ResponseWriter of a handler. It saves the session when the answer begins.
//
// Several goroutines may use an answer, also after the handler has returned. The ResponseWriter of net/http does not allow this:
// it may panic and end the process. It may also write into the next answer on the same connection. Behind a balancer, that answer
// can be for another user.
type answer struct {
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
func (a *answer) send(do func() error) error {
	a.sending.Lock()
	defer a.sending.Unlock()
	if a.ended {
		return errReturned
	}
	if !a.begun {
		a.begun = true
		a.err = a.begin()
	}
	if a.err != nil {
		return a.err
	}
	return do()
}

func (a *answer) begin() error {
	o, err := a.current.saveLast(a.request.Context())
	if err != nil {
		a.opts.fail(a.to, a.request, err)
		return err
	}
	if o.setCookie {
		a.Header().Add("Set-Cookie", a.opts.cookie(a.request, o.session).String())
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.personal = o.personal; a.header == nil {
		limitCaches(a.to.Header(), a.personal, &a.room)
		return nil
	}
	limitCaches(a.header, a.personal, &a.room)
	a.publish()
	return nil
}

// publish copies the headers of the handler into the answer. The caller holds a.mu.
func (a *answer) publish() {
	clear(a.to.Header())
	maps.Copy(a.to.Header(), a.header)
}

// publishTrailers copies only the trailers. The other headers are already sent, or another middleware has set them. The caller
// holds a.mu.
func (a *answer) publishTrailers() {
	for _, names := range a.header["Trailer"] {
		for name := range strings.SplitSeq(names, ",") {
			name = http.CanonicalHeaderKey(strings.TrimSpace(name))
			if values, ok := a.header[name]; ok {
				a.to.Header()[name] = values
			}
		}
	}
	for name, values := range a.header {
		if strings.HasPrefix(name, http.TrailerPrefix) {
			a.to.Header()[name] = values
		}
	}
}

// close is called when the handler has returned. It waits until no other goroutine is sending.
func (a *answer) close() {
	a.sending.Lock()
	defer a.sending.Unlock()
	a.current.close()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.begun && a.err == nil {
		a.publishTrailers()
	}
	a.ended = true
}

// Header implements http.ResponseWriter. After the handler has returned, changes of the result are not sent.
func (a *answer) Header() http.Header {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return http.Header{}
	}
	if a.header == nil {
		a.header = http.Header{}
		if a.personal { // a cache inside this middleware must see what was sent
			limitCaches(a.header, true, new([2]string))
		}
	}
	return a.header
}

// WriteHeader saves the session, then sends the header. Informational answers (1xx) do not save.
func (a *answer) WriteHeader(status int) {
	if status >= 100 && status < 200 && status != http.StatusSwitchingProtocols {
		a.inform(status)
		return
	}
	_ = a.send(func() error {
		a.to.WriteHeader(status)
		return nil
	})
}

func (a *answer) inform(status int) {
	a.sending.Lock()
	defer a.sending.Unlock()
	if a.ended || a.begun {
		return
	}
	before := maps.Clone(a.to.Header()) // an error page must not have headers of the handler
	a.mu.Lock()
	a.publish()
	a.mu.Unlock()
	a.to.WriteHeader(status)
	clear(a.to.Header())
	maps.Copy(a.to.Header(), before)
}

// Write saves the session before the first byte.
func (a *answer) Write(p []byte) (n int, err error) {
	err = a.send(func() error {
		n, err = a.to.Write(p)
		return err
	})
	return n, err
}

// FlushError saves the session and flushes. http.ResponseController calls it.
func (a *answer) FlushError() error { return a.send(http.NewResponseController(a.to).Flush) }

// Flush implements http.Flusher.
func (a *answer) Flush() { _ = a.FlushError() } // the interface returns no error

// Hijack saves the session and hands over the connection.
func (a *answer) Hijack() (conn net.Conn, rw *bufio.ReadWriter, err error) {
	err = a.send(func() error {
		conn, rw, err = http.NewResponseController(a.to).Hijack()
		return err
	})
	return conn, rw, err
}

// SetReadDeadline is for http.ResponseController, like the next two methods. There is no method Unwrap, because a handler could
// use it to write to the client after close.
func (a *answer) SetReadDeadline(deadline time.Time) error {
	return a.control(func(c *http.ResponseController) error { return c.SetReadDeadline(deadline) })
}

// SetWriteDeadline also ends a write that is blocked.
func (a *answer) SetWriteDeadline(deadline time.Time) error {
	return a.control(func(c *http.ResponseController) error { return c.SetWriteDeadline(deadline) })
}

// EnableFullDuplex lets the handler read the request while it answers.
func (a *answer) EnableFullDuplex() error {
	return a.control((*http.ResponseController).EnableFullDuplex)
}

func (a *answer) control(do func(*http.ResponseController) error) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return errReturned
	}
	return do(http.NewResponseController(a.to))
}
