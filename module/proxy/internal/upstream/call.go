package upstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxSends limits the backends that receive a request, in case it is what makes them fail.
	maxSends = 3
	// maxDialing is the time spent on failed connection attempts after which a request tries no further backend.
	maxDialing = 3 * dialTime
)

// failureKind classifies a failed attempt.
type failureKind int

const (
	unsent    failureKind = iota // the backend provably received nothing
	broken                       // the connection broke, or the response was malformed
	timedOut                     // the response did not begin in time
	badStatus                    // see isBadStatus
	failureKinds
)

// isBadStatus reports whether a status describes the server rather than the request.
func isBadStatus(status int) bool {
	return status == http.StatusBadGateway || status == http.StatusServiceUnavailable ||
		status == http.StatusGatewayTimeout
}

// failure is a failed attempt.
type failure struct {
	backend *backend
	kind    failureKind
	err     error
}

// call is a request, with the attempts made so far.
type call struct {
	pool     *pool
	backends []*backend
	request  *http.Request
	safe     bool // may be sent more than once (RFC 9110, section 9.2.1)

	failures []failure
	charged  []*retryBudget // to refund on success
	dialing  time.Duration  // spent on unsent attempts
	first    attempt        // saves an allocation
}

func newCall(p *pool, backends []*backend, request *http.Request) *call {
	p.overloadRetries.add(1)
	p.brokenRetries.add(1)
	c := &call{pool: p, backends: backends, request: request}
	switch request.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		c.safe = request.Body == nil || request.Body == http.NoBody
	}
	return c
}

// do makes the first attempt and any retries.
func (c *call) do() (*http.Response, error) {
	b := pick(c.backends, c.safe, func(*backend) bool { return true })
	b.turn.Store(c.pool.turns.Add(1))
	a, err := c.try(b)
	if err != nil {
		return nil, err
	}
	if c.canResume(a.response) {
		a.response.Body = newResumingBody(c, a)
	}
	return a.response, nil
}

// try sends the request to b, and then to further backends until one succeeds or no retry is allowed. It returns the
// last attempt that got a response, or else the last error.
func (c *call) try(b *backend) (last *attempt, err error) {
	for b != nil {
		var a *attempt
		if a, err = c.send(b); err == nil {
			if last != nil {
				last.Close()
			}
			last = a
			if !isBadStatus(a.response.StatusCode) {
				break
			}
			b = c.retry(failure{b, badStatus, fmt.Errorf("status %d", a.response.StatusCode)})
		} else if a == nil || c.request.Context().Err() != nil {
			break
		} else {
			b = c.retry(failure{b, a.classify(err), err})
		}
	}
	if last == nil {
		return nil, err
	}
	return last, nil
}

// send makes one attempt on b. The attempt is nil if b is busy.
func (c *call) send(b *backend) (*attempt, error) {
	for stale := 0; ; stale++ {
		if err := b.acquire(c.request.Context()); err != nil {
			return nil, err
		}
		a := &c.first
		if a.backend != nil { // the transport may still be reading it
			a = new(attempt)
		}
		began := c.pool.client.now()
		err := a.send(c, b)
		if err == nil {
			return a, nil
		}
		if _, ok := errors.AsType[dialError](err); ok {
			c.dialing += c.pool.client.now() - began
			b.update(err, func(down uint32) uint32 { return down | unreachable })
		} else if stale < maxIdle && a.delivery.wasStale() && c.request.Context().Err() == nil {
			continue
		}
		return a, err
	}
}

// retry records a failure and returns the backend to try next, or nil if the request must not be repeated.
func (c *call) retry(f failure) *backend {
	c.failures = append(c.failures, f)
	sends := 0
	for _, f := range c.failures {
		if f.kind != unsent {
			sends++
		}
	}
	if sends > 0 && !c.safe || sends >= maxSends || c.dialing >= maxDialing {
		return nil
	}
	b := pick(c.backends, c.safe, c.mayTry)
	if b == nil {
		return nil
	}
	if f.kind != unsent {
		budget := &c.pool.overloadRetries
		if f.kind == broken {
			budget = &c.pool.brokenRetries
		}
		if !budget.take() {
			c.pool.client.refused.Add(1)
			return nil
		}
		c.charged = append(c.charged, budget)
	}
	c.pool.client.retries[f.kind].Add(1)
	return b
}

// mayTry reports whether b is a candidate for a retry.
func (c *call) mayTry(b *backend) bool {
	return !slices.ContainsFunc(c.failures, func(f failure) bool {
		sameServer := f.backend.origin == b.origin && f.backend.fallback != b.fallback
		// An error response is better than one from a server that is being taken out of service.
		return f.backend == b || f.kind != unsent && sameServer || f.kind == badStatus && b.down.Load()&unhealthy != 0
	})
}

// succeeded records that b has sent a complete response, so the earlier failures were not the request's fault.
func (c *call) succeeded(b *backend) {
	if b.strikes.Load() != 0 {
		b.strikes.Store(0)
	}
	for _, f := range c.failures {
		if f.kind != unsent {
			f.backend.strike(f, c.request.URL.Path)
		}
	}
	for _, budget := range c.charged {
		budget.add(retryCost)
	}
	c.failures, c.charged = nil, nil
}

// attempt is a request to one backend. It is also the body of the response, and holds a slot until that ends.
type attempt struct {
	call     *call
	backend  *backend
	request  http.Request
	url      url.URL
	delivery *delivery // nil for safe requests, which need no proof

	response *http.Response
	body     io.ReadCloser
	peeked   []byte      // read from body, but not yet returned
	stop     func() bool // cancels the release by the context
	released atomic.Bool
}

// send sends c's request to b, on which the caller has acquired a slot.
func (a *attempt) send(c *call, b *backend) (err error) {
	a.call = c
	a.backend = b
	a.request = *c.request
	a.url = *c.request.URL
	a.url.Scheme = b.scheme
	a.url.Host = b.host
	a.request.URL = &a.url
	if a.request.Header["Upgrade"] != nil {
		a.url.Host += http1Only
	}
	if a.request.Host == "" {
		a.request.Host = b.authority
	}
	request, was := &a.request, b.down.Load()
	if !c.safe {
		request.Header = withoutReplay(request.Header)
		a.delivery, request = watchDelivery(request, time.Duration(b.reuseTime.Load()))
	}
	if a.response, err = c.pool.client.RoundTrip(request); err != nil {
		a.release()
		return err
	}
	b.responded(a.response, was)
	a.response.Request, a.body = c.request, a.response.Body
	if a.body == http.NoBody || a.response.StatusCode == http.StatusSwitchingProtocols {
		a.finish()
		return nil
	}
	a.response.Body, a.stop = a, context.AfterFunc(c.request.Context(), a.release)
	if c.canResume(a.response) && a.response.ContentLength > 0 {
		if err = a.peek(c.pool.client.opts.Timeout); err != nil {
			a.Close()
		}
	}
	return err
}

// withoutReplay returns header, or a copy with the names of idempotency keys in lower case. Under their canonical
// names, they make [http.Transport] resend a write when a connection breaks, although the origin may ignore them.
func withoutReplay(header http.Header) http.Header {
	for _, name := range [...]string{"Idempotency-Key", "X-Idempotency-Key"} {
		if values, ok := header[name]; ok {
			header = maps.Clone(header)
			delete(header, name)
			header[strings.ToLower(name)] = values
		}
	}
	return header
}

// classify returns the kind of err, which send has returned.
func (a *attempt) classify(err error) failureKind {
	if _, dialing := errors.AsType[dialError](err); dialing && a.delivery == nil || a.delivery.isUnsent() {
		return unsent
	}
	if failed, ok := errors.AsType[net.Error](err); ok && failed.Timeout() {
		return timedOut
	}
	return broken
}

// delivery tracks whether any part of an unsafe request may have left this node. It is also the request's body.
type delivery struct {
	body      io.ReadCloser
	reuseTime time.Duration
	trace     httptrace.ClientTrace

	mu      sync.Mutex
	sent    bool          // possibly
	revoked bool          // the body now belongs to another attempt
	reused  bool          // the last connection had been used before
	conn    *countingConn // the last connection
	written int64         // its count before this request
}

// watchDelivery returns a copy of request whose delivery is tracked. The request is not sent on a connection that has
// been idle for reuseTime, unless that is 0.
func watchDelivery(request *http.Request, reuseTime time.Duration) (*delivery, *http.Request) {
	d := &delivery{body: request.Body, reuseTime: reuseTime}
	d.trace.GotConn = d.gotConn
	request = request.WithContext(httptrace.WithClientTrace(request.Context(), &d.trace))
	if d.body != nil && d.body != http.NoBody {
		request.Body = d
	}
	return d, request
}

// gotConn is called before the transport writes to a connection. The transport may try several.
func (d *delivery) gotConn(info httptrace.GotConnInfo) {
	expired := info.WasIdle && d.reuseTime > 0 && info.IdleTime >= d.reuseTime
	if expired {
		info.Conn.Close() // the only way to decline a connection
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sent = d.maybeSent()
	d.reused = info.Reused
	d.conn, _ = info.Conn.(*countingConn)
	if d.conn != nil {
		d.written = d.conn.written.Load()
	} else if !expired {
		d.sent = true // TLS and HTTP/2 write on their own, so a count would prove nothing
	}
}

func (d *delivery) maybeSent() bool {
	return d.sent || d.conn != nil && d.conn.written.Load() != d.written
}

// isUnsent reports whether nothing was sent and the body is unread. If so, it keeps the transport from reading it.
func (d *delivery) isUnsent() bool {
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.revoked = d.revoked || !d.maybeSent()
	return d.revoked
}

// wasStale reports whether the request was not sent because an idle connection had expired or was closed.
func (d *delivery) wasStale() bool {
	if !d.isUnsent() {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reused
}

// Read implements io.Reader.
func (d *delivery) Read(p []byte) (int, error) {
	d.mu.Lock()
	revoked := d.revoked
	d.sent = !revoked
	d.mu.Unlock()
	if revoked {
		return 0, http.ErrBodyReadAfterClose
	}
	return d.body.Read(p)
}

// Close implements io.Closer. It leaves the body open if another attempt may need it.
func (d *delivery) Close() error {
	d.mu.Lock()
	sent := !d.revoked && d.maybeSent()
	d.mu.Unlock()
	if !sent {
		return nil
	}
	return d.body.Close()
}
