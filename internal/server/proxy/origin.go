package proxy

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"time"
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
	dialing := func(string, string) { waiting.Stop() } // once dialing starts, dialTime applies instead
	return t.Transport.RoundTrip(request.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn:      func(httptrace.GotConnInfo) { waiting.Stop() },
		DNSStart:     func(httptrace.DNSStartInfo) { waiting.Stop() },
		ConnectStart: dialing,
	})))
}
