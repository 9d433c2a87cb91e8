package session

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// responseWriter wraps a handler's ResponseWriter to save the session when the response starts.
//
// It is safe for concurrent use, and refuses writes once the handler has returned. The ResponseWriter of net/http has
// neither protection: a goroutine that outlives its handler may crash the process, or write into the next response on
// the connection, which behind a load balancer may belong to another user. See release for the cases in which a
// responseWriter must still accept writes after the handler has returned.
type responseWriter struct {
	to      http.ResponseWriter
	current *requestState
	room    [2]string   // limitCaches stores its two header values here, to avoid allocations
	outer   http.Header // in Gin and Echo, the headers from before the handler ran; an error page keeps them

	sending sync.Mutex   // guards the next four fields, and serializes writes to the client
	stream  *eventStream // nil for other responses
	settled bool         // the final save has run, or will never run
	begun   bool         // the header has been sent
	err     error        // the save error, or ErrGone for a stream; if set, the handler's output is discarded

	mu       sync.Mutex  // guards the fields below; to set closed or released, hold the mutex sending as well
	header   http.Header // the handler's headers, sent when the response starts; allocated lazily
	shared   bool        // the field header is the same map as to.Header(), not a copy
	personal bool        // the handler has used the session; set only after the final save
	closed   bool
	released bool // the handler has returned
}

var errReturned = fmt.Errorf("%w: the handler has returned", ErrLate)

// open prepares w to write to the client through to.
func (w *responseWriter) open(to http.ResponseWriter, current *requestState) {
	w.to, w.current = to, current
	header := to.Header()
	if len(header) > 0 {
		w.header = maps.Clone(header)
	}
	// In Gin and Echo, a handler can also set headers through the framework's own writer, so both writers must use the
	// same map.
	if inFramework(to) {
		w.outer = w.header
		w.header = header
		w.shared = true
	}
}

// send calls do to write to the client, saving the session before the first such write. If the save fails, send writes
// an error page instead, and this and all later calls return the error.
func (w *responseWriter) send(do func() error) error { return w.sendStatus(0, do) }

// sendStatus is like send for a response with the given status. Zero leaves the status implicit.
func (w *responseWriter) sendStatus(status int, do func() error) error {
	w.sending.Lock()
	defer w.sending.Unlock()
	if w.closed {
		return errReturned
	}
	w.prepare(status)
	if w.err != nil {
		return w.err
	}
	if !w.begun && isEventStream(w.to.Header()) && w.stream == nil {
		w.stream = new(eventStream)
	}
	if w.stream != nil {
		w.watchStream()
	}
	err := do()
	w.begun = w.begun || !errors.Is(err, http.ErrNotSupported) // a handler may respond after a refused Hijack
	return err
}

// prepare runs the request's final save, unless it has already run, and adds the session cookie and the caching headers
// to the response. It does nothing once the header has been sent. The caller must hold w.sending.
func (w *responseWriter) prepare(status int) {
	if w.begun {
		return
	}
	if !w.settled {
		o, err := w.current.saveLast(w.current.request.Context(), cmp.Or(status, w.implicitStatus()))
		if err != nil {
			w.fail(o, err)
			return
		}
		w.settle(o)
	}
	personal := w.current.wasUsed() // a framework's error handler may read the session after the final save
	w.mu.Lock()
	defer w.mu.Unlock()
	w.personal = personal
	if w.header == nil {
		limitCaches(w.to.Header(), personal, &w.room)
		return
	}
	limitCaches(w.header, personal, &w.room)
	w.publish()
}

// implicitStatus returns the status of a response that starts without WriteHeader.
func (w *responseWriter) implicitStatus() int {
	if gin, ok := w.to.(ginWriter); ok { // Gin holds the status back until the first write
		return gin.Status()
	}
	return http.StatusOK
}

// settle notes that no further save will run, and adds the Set-Cookie header if o asks for one.
func (w *responseWriter) settle(o outcome) {
	w.settled = true
	if o.setCookie {
		w.addCookie(w.Header(), o)
	}
}

func (w *responseWriter) addCookie(header http.Header, o outcome) {
	header.Add("Set-Cookie", w.current.tenant.Policy.Cookie(w.current.request, o.session).String())
	w.current.tenant.Policy.ReportPlainHTTP(w.current.request)
}

// fail replaces the handler's response, including its headers, with an error page. If an earlier Login or Save in this
// request has succeeded, the error page still sets the resulting session cookie.
func (w *responseWriter) fail(o outcome, err error) {
	w.settled = true
	w.begun = true
	w.err = err
	w.mu.Lock()
	if w.shared {
		w.header = maps.Clone(w.header)
		w.shared = false
		replace(w.to.Header(), w.outer)
	}
	w.mu.Unlock()
	if o.setCookie {
		w.addCookie(w.to.Header(), o)
	}
	w.current.fail(w.to, err)
	if gin, ok := w.to.(ginWriter); ok {
		gin.WriteHeaderNow() // Gin delays the status, so the handler could still replace that of the error page
	}
}

// publish copies the handler's headers to the underlying response. The caller must hold w.mu.
func (w *responseWriter) publish() {
	if !w.shared {
		replace(w.to.Header(), w.header)
	}
}

func replace(header, with http.Header) {
	clear(header)
	maps.Copy(header, with)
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

// finish saves the session of a handler that has returned without writing. It does not send the header, because the
// caller of the middleware may still respond.
func (w *responseWriter) finish() {
	w.sending.Lock()
	defer w.sending.Unlock()
	if gin, ok := w.to.(ginWriter); ok && !w.settled && gin.Written() && w.current.changed() {
		panic(bypassed)
	}
	w.prepare(0)
}

// release is called when the handler has returned or panicked. It waits for any write in progress.
//
// release normally closes w, so that goroutines that outlive the handler cannot write. But frameworks keep w in their
// request context, and write their error and panic pages to it after the middleware has returned. w cannot tell those
// writes from a stray goroutine's. So w stays open inside Gin and Echo. It also stays open if the response has not
// started and the underlying writer is a wrapper, which may belong to another framework.
func (w *responseWriter) release() {
	w.sending.Lock()
	defer w.sending.Unlock()
	// Without a final save, the handler has panicked. If it called Login or Save before, the error page that a recovery
	// middleware sends must still set the resulting cookie.
	if !w.settled {
		w.settle(w.current.abandon())
		w.prepare(http.StatusInternalServerError)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.released = true
	if w.stream != nil && w.stream.stopWatch != nil {
		w.stream.stopWatch()
	}
	_, wrapped := w.to.(unwrapper)
	switch {
	case w.shared:
	case w.err != nil:
		w.closed = !inFramework(w.to)
	case w.begun:
		w.publishTrailers()
		w.closed = true
	case wrapped:
		w.header = w.to.Header()
		w.shared = true
	default:
		w.closed = true
	}
}

// Header implements http.ResponseWriter. Changes made after w is closed have no effect.
func (w *responseWriter) Header() http.Header {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return http.Header{}
	}
	if w.header == nil {
		w.header = http.Header{}
		// The response was sent with headers that keep it out of shared caches. A caching middleware between this one
		// and the handler must see those headers too.
		if w.personal {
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
	_ = w.sendStatus(status, func() error {
		w.to.WriteHeader(status)
		return nil
	})
}

func (w *responseWriter) inform(status int) {
	w.sending.Lock()
	defer w.sending.Unlock()
	if w.closed || w.begun {
		return
	}
	before := maps.Clone(w.to.Header()) // keep the handler's headers out of a later error page
	w.mu.Lock()
	w.publish()
	shared := w.shared
	w.mu.Unlock()
	w.to.WriteHeader(status)
	if !shared {
		replace(w.to.Header(), before)
	}
}

// Write saves the session before the first byte.
func (w *responseWriter) Write(p []byte) (n int, err error) {
	err = w.send(func() error {
		n, err = w.to.Write(p)
		return err
	})
	return n, err
}

// WriteString implements io.StringWriter.
func (w *responseWriter) WriteString(s string) (n int, err error) {
	err = w.send(func() error {
		n, err = io.WriteString(w.to, s)
		return err
	})
	return n, err
}

// ReadFrom implements io.ReaderFrom, so that net/http can use sendfile. Any source other than a file is copied with
// Write, for two reasons. Reading it may block indefinitely, which must not happen while w.sending is held. And if its
// first read fails, the response must not have started, so that the handler can still send an error.
func (w *responseWriter) ReadFrom(source io.Reader) (n int64, err error) {
	to, ok := w.to.(io.ReaderFrom)
	if !ok || !isFile(source) {
		return io.Copy(struct{ io.Writer }{w}, source)
	}
	err = w.send(func() error {
		n, err = to.ReadFrom(source)
		return err
	})
	return n, err
}

// isFile reports whether source reads from a non-empty regular file.
func isFile(source io.Reader) bool {
	if limited, ok := source.(*io.LimitedReader); ok {
		source = limited.R
	}
	file, ok := source.(interface {
		fs.File
		Fd() uintptr
	})
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode().IsRegular() && info.Size() > 0
}

// CloseNotify implements the deprecated http.CloseNotifier, which Gin's Context.Stream requires.
func (w *responseWriter) CloseNotify() <-chan bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if to, ok := w.to.(interface{ CloseNotify() <-chan bool }); ok && !w.closed {
		return to.CloseNotify()
	}
	gone := make(chan bool, 1)
	context.AfterFunc(w.current.request.Context(), func() { gone <- true })
	return gone
}

// Push implements http.Pusher.
func (w *responseWriter) Push(target string, opts *http.PushOptions) error {
	w.sending.Lock()
	defer w.sending.Unlock()
	if w.closed {
		return errReturned
	}
	if to, ok := w.to.(http.Pusher); ok {
		return to.Push(target, opts)
	}
	return http.ErrNotSupported
}

// FlushError saves the session and flushes. http.ResponseController calls it.
func (w *responseWriter) FlushError() error { return w.send(http.NewResponseController(w.to).Flush) }

// Flush implements http.Flusher.
func (w *responseWriter) Flush() { _ = w.FlushError() } // the interface returns no error

// Hijack saves the session and hands over the connection; see closeWithLogin.
func (w *responseWriter) Hijack() (conn net.Conn, rw *bufio.ReadWriter, err error) {
	err = w.send(func() error {
		conn, rw, err = http.NewResponseController(w.to).Hijack()
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return w.current.closeWithLogin(conn), rw, nil
}

// SetReadDeadline and the next two methods support http.ResponseController. Unwrap is deliberately missing, because it
// would let a handler write to the client after w is closed.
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
	if w.closed {
		return errReturned
	}
	return do(http.NewResponseController(w.to))
}
