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

	"klatch/internal/telemetry/tracing"
)

// answer measures the answer to one request. Each connection has one, which its requests use one after the other, so that a request
// allocates nothing.
type answer struct {
	http.ResponseWriter
	conn   expecter // nil for other connections, such as those with TLS
	head   bool     // net/http does not send the body
	tenant *Tenant
	space  string // of the tenant, which may share its counts with others
	waits  *tracing.Waits
	began  time.Time
	took   time.Duration // until the answer began
	status int           // 0: it has not begun
	sent   int64
	span   trace.Span // nil: the request is not traced
}

// expecter is a connection of package pace. It sends an answer with fewer system calls if it knows how many bytes follow.
type expecter interface{ Expect(bytes int) }

type connectionKey struct{}

// Connection is for http.Server.ConnContext.
func Connection(ctx context.Context, c net.Conn) context.Context {
	conn, _ := c.(expecter)
	waits := &tracing.Waits{Context: ctx}
	return context.WithValue(waits, connectionKey{}, &answer{conn: conn, waits: waits})
}

// separate gives a request an answer and waits of its own, in one allocation.
func separate(r *http.Request) (*answer, *http.Request) {
	own := &struct {
		answer  answer
		waits   tracing.Waits
		request http.Request
	}{}
	own.waits.Context, own.answer.waits = r.Context(), &own.waits
	own.request = *r.WithContext(&own.waits)
	return &own.answer, &own.request
}

// Handler measures the requests of a listener, which must have [Connection].
func (m *Meter) Handler(listener string, next http.Handler) http.Handler {
	index := slices.Index(Listeners[:], listener)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a, ok := r.Context().Value(connectionKey{}).(*answer)
		if !ok || r.ProtoMajor == 2 { // a connection of HTTP/2 has several requests at a time
			a, r = separate(r)
		}
		a.waits.Reset()
		r, span := m.trace(r, listener)
		*a = answer{ResponseWriter: w, conn: a.conn, head: r.Method == http.MethodHead, tenant: m.nobody, waits: a.waits, began: time.Now(), span: span}
		defer m.end(a, index, r)
		next.ServeHTTP(a, r)
		a.begin(http.StatusOK)
	})
}

// Of says which tenant gets the request that w answers. space is the tenant's prefix of keys. Of does nothing if the request came to no
// listener of this node.
func Of(w http.ResponseWriter, t *Tenant, space string) {
	for t != nil {
		switch known := w.(type) {
		case *answer:
			known.tenant, known.space = t, space
			return
		case interface{ Unwrap() http.ResponseWriter }:
			w = known.Unwrap()
		default:
			return
		}
	}
}

// end counts a request, and writes its span and its line in the log.
func (m *Meter) end(a *answer, listener int, r *http.Request) {
	a.begin(http.StatusInternalServerError) // the handler has panicked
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
		m.log.write(a, r, Listeners[listener])
	}
	if a.took >= SlowAfter || failed(a.status) {
		// Health checks fail on purpose, and profiles and backups are always slow.
		if a.space != "" || !untraced[r.URL.Path] && Listeners[listener] != "admin" {
			m.slow.add(a, r)
		}
	}
	a.endSpan()
}

// begin notes that the answer begins, unless it has begun before.
func (a *answer) begin(status int) {
	if a.status == 0 {
		a.status, a.took = status, time.Since(a.began)
	}
}

// WriteHeader implements http.ResponseWriter.
func (a *answer) WriteHeader(status int) {
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols {
		a.begin(status)
	}
	a.ResponseWriter.WriteHeader(status)
}

// Write implements io.Writer.
func (a *answer) Write(p []byte) (int, error) {
	a.begin(http.StatusOK)
	if a.conn != nil && a.sent == 0 && !a.head {
		a.conn.Expect(len(p))
		defer a.conn.Expect(0)
	}
	n, err := a.ResponseWriter.Write(p)
	a.sent += int64(n)
	return n, err
}

// ReadFrom implements io.ReaderFrom. It lets net/http send files without copying them.
func (a *answer) ReadFrom(source io.Reader) (int64, error) {
	a.begin(http.StatusOK)
	n, err := io.Copy(a.ResponseWriter, source)
	a.sent += n
	return n, err
}

// Flush implements http.Flusher.
func (a *answer) Flush() { _ = a.FlushError() } // the interface returns no error

// FlushError is called by http.ResponseController.
func (a *answer) FlushError() error {
	a.begin(http.StatusOK)
	return http.NewResponseController(a.ResponseWriter).Flush()
}

// Hijack is called by http.ResponseController.
func (a *answer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	a.begin(http.StatusSwitchingProtocols)
	return http.NewResponseController(a.ResponseWriter).Hijack()
}

// Unwrap is called by http.ResponseController.
func (a *answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }
