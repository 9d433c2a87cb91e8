package upstream

import (
	"hash/maphash"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// peekBytes is how much of a body is awaited before its header is returned, so that an early truncation is retried like
// any other failure. It adds no latency, since net/http buffers as much before it writes to the client.
const peekBytes = 2<<10 + 1

func (a *attempt) peek(timeout time.Duration) error {
	timer := time.AfterFunc(timeout, a.timeOut)
	a.peeked = make([]byte, min(a.response.ContentLength, peekBytes))
	_, err := io.ReadFull(a.body, a.peeked)
	if !timer.Stop() {
		return os.ErrDeadlineExceeded
	}
	return err
}

// timeOut interrupts a Read. Closing the body would not do so at once: net/http first tries to drain it.
func (a *attempt) timeOut() { a.delivery.cancel(os.ErrDeadlineExceeded) }

// Read implements io.Reader.
func (a *attempt) Read(p []byte) (n int, err error) {
	if len(a.peeked) > 0 {
		n = copy(p, a.peeked)
		a.peeked = a.peeked[n:]
		if len(a.peeked) == 0 && a.response.ContentLength <= peekBytes {
			err = io.EOF
		}
	} else {
		n, err = a.body.Read(p)
	}
	if err == io.EOF {
		a.finish()
	}
	return n, err
}

// Close implements io.Closer. It may be called during a Read.
func (a *attempt) Close() error {
	err := a.body.Close()
	if a.stop != nil {
		a.stop()
	}
	a.release()
	return err
}

// finish records that the response is complete.
func (a *attempt) finish() {
	if !isBadStatus(a.response.StatusCode) {
		a.call.succeeded(a.backend)
	}
	a.release()
}

func (a *attempt) release() {
	if a.released.CompareAndSwap(false, true) {
		<-a.backend.slots
	}
}

// canResume reports whether another backend could supply the rest of response.
func (c *call) canResume(response *http.Response) bool {
	return len(c.backends) > 1 && c.safe && c.request.Method == http.MethodGet &&
		response.StatusCode >= http.StatusOK && !isBadStatus(response.StatusCode) &&
		response.Body != http.NoBody && response.Trailer == nil &&
		!strings.HasPrefix(response.Header.Get("Content-Type"), "text/event-stream")
}

// resumingBody is a response body that survives the loss of its backend. It repeats the request on another one, and
// continues with that response if it has the same description and begins with the bytes already returned. The reader
// therefore gets exactly the body of one response, never a splice of two that differ. Validators cannot prove that:
// most pages have none, and servers derive them from modification times.
type resumingBody struct {
	call        *call
	current     atomic.Pointer[attempt]
	closed      atomic.Bool
	description uint64 // computed in advance, since the caller modifies the header
	length      int64  // of the bytes returned
	digest      maphash.Hash
	err         error // sticky
}

func newResumingBody(c *call, a *attempt) *resumingBody {
	r := &resumingBody{call: c}
	r.current.Store(a)
	r.description = describe(r.digest.Seed(), a.response)
	return r
}

// describe returns a digest of the status, the length, and the fields that describe the body or say who may reuse it.
func describe(seed maphash.Seed, response *http.Response) uint64 {
	sum := maphash.Comparable(seed, [2]int64{int64(response.StatusCode), response.ContentLength})
	for name, values := range response.Header {
		name = http.CanonicalHeaderKey(strings.TrimRight(name, " "))
		switch { // the proxy repairs such names
		case name == "Expires": // usually relative to the current time
			sum += maphash.String(seed, name)
		case name == "Etag", name == "Last-Modified", name == "Vary", name == "Set-Cookie", name == "Location",
			name == "Pragma", strings.HasPrefix(name, "Content-"), strings.HasPrefix(name, "Surrogate-"),
			strings.Contains(name, "Cache-") && name != "Cache-Status", strings.HasSuffix(name, "-Control"):
			for _, value := range values {
				sum += maphash.Comparable(seed, [2]string{name, value})
			}
		}
	}
	return sum
}

// Read implements io.Reader.
func (r *resumingBody) Read(p []byte) (n int, err error) {
	for r.err == nil {
		n, err = r.current.Load().Read(p)
		r.length += int64(n)
		_, _ = r.digest.Write(p[:n]) // never fails
		if err == io.EOF || err != nil && !r.resume(err) {
			r.err = err
		}
		if n > 0 || err == nil {
			break
		}
	}
	return n, r.err
}

// resume replaces the current attempt, which failed with cause. It reports false if it could not.
func (r *resumingBody) resume(cause error) bool {
	c, failed := r.call, r.current.Load()
	if r.closed.Load() || c.request.Context().Err() != nil {
		return false
	}
	failed.Close()
	a, _ := c.try(c.retry(failure{failed.backend, broken, cause})) // on failure, the caller reports cause
	if a == nil {
		return false
	}
	r.current.Store(a)
	if r.closed.Load() || describe(r.digest.Seed(), a.response) != r.description {
		a.Close()
		return false
	}
	timer := time.AfterFunc(c.pool.client.opts.Timeout, a.timeOut)
	var digest maphash.Hash
	digest.SetSeed(r.digest.Seed())
	_, err := io.CopyN(&digest, a, r.length)
	if !timer.Stop() || err != nil || digest.Sum64() != r.digest.Sum64() {
		a.Close()
		return false
	}
	return true
}

// Close implements io.Closer. It may be called during a Read.
func (r *resumingBody) Close() error {
	r.closed.Store(true)
	return r.current.Load().Close()
}
