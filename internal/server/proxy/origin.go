package proxy

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"time"

	"klatch/httpcache"
	"klatch/internal/telemetry/tracing"
)

const (
	// maxIdle limits idle connections per origin.
	maxIdle  = 512
	idleTime = 90 * time.Second
	dialTime = 10 * time.Second
	// busyTime is how long a request waits for a connection once the per-origin limit is reached.
	busyTime = 5 * time.Second
)

// errOriginBusy is returned when no connection to the origin became free within busyTime.
var errOriginBusy = errors.New("all connections to the origin are in use")

// originTransport is the transport for origin requests. It limits connections per origin.
type originTransport struct{ *http.Transport }

func newOriginTransport(timeout time.Duration, maxConnections int) originTransport {
	dialer := &net.Dialer{Timeout: dialTime, KeepAlive: 30 * time.Second}
	return originTransport{&http.Transport{
		DialContext:           dialer.DialContext,
		ForceAttemptHTTP2:     true,
		MaxConnsPerHost:       maxConnections,
		MaxIdleConns:          2 * maxIdle,
		MaxIdleConnsPerHost:   maxIdle,
		IdleConnTimeout:       idleTime,
		TLSHandshakeTimeout:   dialTime,
		ResponseHeaderTimeout: timeout,
		ExpectContinueTimeout: time.Second,
		DisableCompression:    true, // leave content encoding to the client
	}}
}

// RoundTrip implements [http.RoundTripper]. It returns errOriginBusy if the request gets no connection in time.
func (t originTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(request.Context())
	waiting := time.AfterFunc(busyTime, func() { cancel(errOriginBusy) })
	// Once dialing starts, dialTime applies instead.
	return t.Transport.RoundTrip(request.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn:      func(httptrace.GotConnInfo) { waiting.Stop() },
		DNSStart:     func(httptrace.DNSStartInfo) { waiting.Stop() },
		ConnectStart: func(string, string) { waiting.Stop() },
	})))
}

// callOrigin sends a request to the origin on behalf of m, and counts and traces it. The exchange describes the
// response to the caching policy.
func (p *Proxy) callOrigin(m *miss, request *http.Request) (*http.Response, httpcache.Exchange, error) {
	exchange := httpcache.Exchange{Method: request.Method, Request: m.client.Header, Requested: p.opts.Now()}
	counts := p.countsOf(m.site.Tenant)
	counts.Fetches.Add(1)
	span := tracing.StartCall(request.Context(), "origin", request.Header)
	response, err := p.origin.RoundTrip(request)
	if err == nil {
		err = repairResponse(response, request.Method)
	}
	span.Fail(err)
	span.End()
	exchange.Received = p.opts.Now()
	counts.Origin.Observe(exchange.Received.Sub(exchange.Requested))
	if err == nil {
		exchange.Status, exchange.Header = response.StatusCode, response.Header
	}
	return response, exchange, err
}
