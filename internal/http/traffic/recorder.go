package traffic

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"
)

// recorder is a ResponseWriter that records response metrics. Each connection reuses one across its requests to avoid
// allocations.
type recorder struct {
	http.ResponseWriter
	conn   expecter // nil if unsupported, e.g. with TLS
	head   bool     // HEAD request: net/http discards the body
	tenant *Tenant
	began  time.Time
	took   time.Duration // time to first byte
	status int           // 0 until the response starts
	sent   int64
	span   trace.Span // nil if not traced
}

// expecter is implemented by package pace's connections, which save system calls when given the response size.
type expecter interface{ Expect(bytes int) }

type connectionKey struct{}

// Connection is an http.Server.ConnContext hook that sets up per-connection state.
func Connection(ctx context.Context, c net.Conn) context.Context {
	conn, _ := c.(expecter)
	return context.WithValue(ctx, connectionKey{}, &recorder{conn: conn})
}

// Handler instruments the requests on one of the listeners given to New, whose server must use [Connection].
func (m *Meter) Handler(listener string, next http.Handler) http.Handler {
	index := slices.Index(m.listeners, listener)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a, ok := r.Context().Value(connectionKey{}).(*recorder)
		if !ok || r.ProtoMajor == 2 { // HTTP/2 multiplexes requests on a connection
			a = new(recorder)
		}
		r, span := m.trace(r, listener)
		*a = recorder{
			ResponseWriter: w, conn: a.conn, head: r.Method == http.MethodHead,
			tenant: m.none, began: time.Now(), span: span,
		}
		defer m.end(a, index, r)
		next.ServeHTTP(a, r)
		a.begin(http.StatusOK)
	})
}

// Of attributes w's request to tenant t. It is a no-op if the request did not arrive on one of this node's listeners.
func Of(w http.ResponseWriter, t *Tenant) {
	for t != nil {
		switch known := w.(type) {
		case *recorder:
			known.tenant = t
			return
		case interface{ Unwrap() http.ResponseWriter }:
			w = known.Unwrap()
		default:
			return
		}
	}
}

// end records a request's metrics, span and access log line.
func (m *Meter) end(a *recorder, listener int, r *http.Request) {
	a.begin(http.StatusInternalServerError) // takes effect only if the handler panicked
	c := &a.tenant.listeners[listener]
	c.classes[min(a.status/100, len(c.classes)-1)].Add(1)
	c.latency.Observe(a.took)
	if a.sent > 0 {
		c.sent.Add(uint64(a.sent))
	}
	if r.ContentLength > 0 {
		c.received.Add(uint64(r.ContentLength))
	}
	if m.log != nil && !untraced[r.URL.Path] {
		m.log.write(a, r, m.listeners[listener])
	}
	a.endSpan()
}

// begin records the status and time to first byte. Only the first call has an effect.
func (a *recorder) begin(status int) {
	if a.status == 0 {
		a.status, a.took = status, time.Since(a.began)
	}
}

// WriteHeader implements http.ResponseWriter.
func (a *recorder) WriteHeader(status int) {
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols {
		a.begin(status)
	}
	a.ResponseWriter.WriteHeader(status)
}

// Write implements io.Writer.
func (a *recorder) Write(p []byte) (int, error) {
	a.begin(http.StatusOK)
	if a.conn != nil && !a.head {
		a.conn.Expect(len(p))
		defer a.conn.Expect(0)
	}
	n, err := a.ResponseWriter.Write(p)
	a.sent += int64(n)
	return n, err
}

// ReadFrom implements io.ReaderFrom. It lets net/http send files without copying them.
func (a *recorder) ReadFrom(source io.Reader) (int64, error) {
	a.begin(http.StatusOK)
	n, err := io.Copy(a.ResponseWriter, source)
	a.sent += n
	return n, err
}

// Flush implements http.Flusher.
func (a *recorder) Flush() { _ = a.FlushError() } // http.Flusher cannot return an error

// FlushError is called by http.ResponseController.
func (a *recorder) FlushError() error {
	a.begin(http.StatusOK)
	return http.NewResponseController(a.ResponseWriter).Flush()
}

// Hijack is called by http.ResponseController.
func (a *recorder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	a.begin(http.StatusSwitchingProtocols)
	return http.NewResponseController(a.ResponseWriter).Hijack()
}

// Unwrap is called by http.ResponseController.
func (a *recorder) Unwrap() http.ResponseWriter { return a.ResponseWriter }
