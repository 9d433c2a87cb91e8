package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// maxSends limits how often a request is sent, in case it is what makes the backends fail.
	maxSends = 3
	// maxDialing is the time spent on failed connection attempts after which a request tries no further backend.
	maxDialing = 3 * dialTime
)

// failureKind classifies a failed attempt.
type failureKind int

const (
	unsent    failureKind = iota // the backend provably received nothing
	dropped                      // see errDropped; the connection may have been stale, so the backend is not blamed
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
	newConns bool           // a connection has dropped the request, and the other idle ones may be stale too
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
		} else if stale < maxIdle && a.delivery.reused && !a.delivery.maybeSent() && c.request.Context().Err() == nil {
			continue
		}
		return a, err
	}
}

// retry records a failure and returns the backend to try next, or nil if the request must not be repeated.
func (c *call) retry(f failure) *backend {
	c.failures = append(c.failures, f)
	c.newConns = c.newConns || f.kind == dropped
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
	if b == f.backend { // it has dropped the request, and may be crashing
		isBetter := func(other *backend) bool { return other != b && isUp(other) && !other.fallback && c.mayTry(other) }
		b = cmp.Or(pick(c.backends, c.safe, isBetter), b)
	}
	if b == nil {
		return nil
	}
	if f.kind != unsent {
		budget := &c.pool.overloadRetries
		if f.kind == broken || f.kind == dropped {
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
		if f.kind == dropped {
			return false
		}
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
		if f.kind != unsent && f.kind != dropped {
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
	url      url.URL
	delivery delivery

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
	a.url = *c.request.URL
	a.url.Scheme = b.scheme
	a.url.Host = b.host
	request := *c.request
	request.URL = &a.url
	request.Host = cmp.Or(request.Host, b.authority)
	if request.Header["Upgrade"] != nil {
		a.url.Host += http1Only
	}
	transport := c.pool.client.Transport
	if c.newConns {
		transport = c.pool.client.unpooled
	}
	was := b.down.Load()
	a.delivery.reuseTime = time.Duration(b.reuseTime.Load())
	a.response, err = a.delivery.roundTrip(transport, &request) //nolint:bodyclose // the attempt owns the body
	if err != nil {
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

// classify returns the kind of err, which send has returned.
func (a *attempt) classify(err error) failureKind {
	if !a.delivery.maybeSent() {
		return unsent
	}
	if errors.Is(err, errDropped) && !a.call.newConns {
		return dropped
	}
	if failed, ok := errors.AsType[net.Error](err); ok && failed.Timeout() {
		return timedOut
	}
	return broken
}
