package upstream

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"
)

// errDropped is returned where [http.Transport] would resend a request: a reused connection was closed before the
// response began, or an HTTP/2 stream was rejected.
var errDropped = errors.New("the origin dropped the request without a response")

// delivery sends a request at most once, and tracks whether the origin may have received it. By itself, the transport
// would resend it on one idle connection after another. A delivery is also the request's body.
type delivery struct {
	reuseTime time.Duration // a connection that has been idle for this long is not used; 0 for no limit

	body   io.ReadCloser
	trace  httptrace.ClientTrace
	cancel context.CancelCauseFunc

	sent atomic.Bool // there is evidence besides the count of conn; see maybeSent

	// The remaining fields describe the last connection that the transport chose.
	reused   bool          // it is an HTTP/1 connection that had been used before
	declined bool          // gotConn has closed it
	conn     *countingConn // nil with TLS, which writes on its own, so that a count would prove nothing
	written  int64         // its count before this request
}

// roundTrip sends request, whose context must end eventually.
func (d *delivery) roundTrip(transport *http.Transport, request *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(request.Context())
	d.cancel = cancel
	d.trace = httptrace.ClientTrace{GotConn: d.gotConn, WroteHeaders: d.wroteHeaders}
	out := request.WithContext(httptrace.WithClientTrace(ctx, &d.trace))
	if out.Body != nil && out.Body != http.NoBody {
		d.body = out.Body
		out.Body = d
	}
	response, err := transport.RoundTrip(out)
	if err != nil && errors.Is(context.Cause(ctx), errDropped) {
		return nil, errDropped
	}
	return response, err
}

// gotConn is called before the transport writes to a connection. The transport may try several.
func (d *delivery) gotConn(info httptrace.GotConnInfo) {
	replay := d.maybeSent()
	if replay {
		d.sent.Store(true)
		d.cancel(errDropped)
	}
	d.conn, _ = info.Conn.(*countingConn)
	if d.conn != nil {
		d.written = d.conn.written.Load()
	}
	secure, ok := info.Conn.(*tls.Conn)
	http1 := !ok || secure.ConnectionState().NegotiatedProtocol != "h2"
	expired := d.reuseTime > 0 && info.IdleTime >= d.reuseTime
	d.reused = http1 && info.Reused
	d.declined = http1 && (replay || expired)
	if d.declined {
		info.Conn.Close() // unlike HTTP/2, HTTP/1 would write even a canceled request
	}
}

// wroteHeaders is called even if the header has only been buffered.
func (d *delivery) wroteHeaders() {
	if d.conn == nil && !d.declined {
		d.sent.Store(true)
	}
}

// maybeSent reports whether the origin may have received the request, or its body has been read.
func (d *delivery) maybeSent() bool {
	return d.sent.Load() || d.conn != nil && d.conn.written.Load() != d.written
}

// Read implements io.Reader.
func (d *delivery) Read(p []byte) (int, error) {
	d.sent.Store(true)
	return d.body.Read(p)
}

// Close implements io.Closer. It leaves the body open if another attempt may need it.
func (d *delivery) Close() error {
	if !d.sent.Load() {
		return nil
	}
	return d.body.Close()
}
