// Package pace enforces minimum transfer rates, so that slow clients cannot hold memory or origin connections
// indefinitely.
//
// Only time spent blocked on the client counts, so an event stream, long poll or WebSocket may stay idle for days.
package pace

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"
)

// ErrSlow is returned when a request body arrives below the minimum rate. The server closes the connection after the
// request.
var ErrSlow = errors.New("the client sends the body too slowly")

const (
	// Grace is the longest pause allowed in a request body, regardless of the minimum rate.
	Grace = 10 * time.Second
	// chunkBytes is the number of response bytes a client must read per deadline.
	chunkBytes = 64 << 10
)

// Handler wraps next to require that request bodies arrive at minRate bytes per second or more, with no pause longer
// than [Grace]. A minRate of 0 disables the limit.
func Handler(minRate int, next http.Handler) http.Handler {
	if minRate <= 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 {
			r.Body = newBody(w, r, minRate)
		}
		if r.ProtoMajor != 2 {
			next.ServeHTTP(w, r) // HTTP/1 responses are paced by Listener
			return
		}
		// HTTP/2 streams block independently of their connection, so each needs its own timeout.
		s := &stream{ResponseWriter: w, control: http.NewResponseController(w), maxWait: maxWait(minRate)}
		next.ServeHTTP(s, r)
		_ = s.control.SetWriteDeadline(time.Now().Add(s.maxWait)) // covers data still buffered by net/http
	})
}

// maxWait returns how long a client may take to read chunkBytes.
func maxWait(minRate int) time.Duration {
	return max(Grace, chunkBytes*time.Second/time.Duration(minRate))
}

// Body is a request body that enforces a minimum rate.
type Body struct {
	io.ReadCloser
	control *http.ResponseController
	minRate int
	// clearAfterRead is set for HTTP/2, where the deadline fires even while the handler is not reading.
	clearAfterRead bool
	stopped        atomic.Bool
	slow           atomic.Bool

	// Only Read uses the fields below.
	left     time.Duration // time left to receive the next minRate * Grace bytes
	received int           // bytes received in that window
}

func newBody(w http.ResponseWriter, r *http.Request, minRate int) *Body {
	b := &Body{
		ReadCloser: r.Body, control: http.NewResponseController(w),
		minRate: minRate, clearAfterRead: r.ProtoMajor == 2, left: Grace,
	}
	if !b.clearAfterRead {
		b.setDeadline(time.Now().Add(Grace)) // also bounds net/http's draining of an unread body
	}
	return b
}

// Read implements io.Reader.
func (b *Body) Read(p []byte) (int, error) {
	if b.stopped.Load() {
		return b.ReadCloser.Read(p)
	}
	began := time.Now()
	b.setDeadline(began.Add(b.left))
	n, err := b.ReadCloser.Read(p)
	if b.clearAfterRead || err == io.EOF { // after EOF, net/http keeps reading to detect disconnects
		b.setDeadline(time.Time{})
	}
	b.left -= time.Since(began)
	b.received += n
	if b.received >= b.minRate*int(Grace/time.Second) {
		b.left, b.received = Grace, 0
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		b.slow.Store(true)
		err = ErrSlow
	}
	return n, err
}

// Slow reports whether a read failed with [ErrSlow]. If so, the request context is canceled too, as if the client had
// disconnected.
func (b *Body) Slow() bool { return b.slow.Load() }

// StopPacing lifts the minimum rate for the rest of the body. Call it once the response has started, since the client
// may then wait for output before sending more.
func (b *Body) StopPacing() {
	b.stopped.Store(true)
	b.setDeadline(time.Time{})
}

// setDeadline sets the read deadline. It can fail only in tests, whose writers may have no connection.
func (b *Body) setDeadline(t time.Time) { _ = b.control.SetReadDeadline(t) }

// stream paces the response on one HTTP/2 stream.
type stream struct {
	http.ResponseWriter
	control *http.ResponseController
	maxWait time.Duration
}

// Write implements io.Writer.
func (s *stream) Write(p []byte) (written int, err error) {
	for {
		timeout := s.startTimeout()
		n, err := s.ResponseWriter.Write(p[written:min(written+chunkBytes, len(p))])
		timeout.Stop()
		written += n
		if err != nil || written == len(p) {
			return written, err
		}
	}
}

// FlushError is called by http.ResponseController.
func (s *stream) FlushError() error {
	defer s.startTimeout().Stop()
	return s.control.Flush()
}

// startTimeout starts a timer that aborts the stream after maxWait. The caller must stop it after the write.
func (s *stream) startTimeout() *time.Timer {
	return time.AfterFunc(s.maxWait, func() {
		_ = s.control.SetWriteDeadline(time.Unix(1, 0)) // never fails for HTTP/2
	})
}

// Unwrap is called by http.ResponseController.
func (s *stream) Unwrap() http.ResponseWriter { return s.ResponseWriter }
