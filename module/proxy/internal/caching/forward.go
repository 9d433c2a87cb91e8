package caching

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httputil"
	"sync"

	"go.uber.org/zap"

	"klatch/internal/http/fastpath"
	"klatch/internal/http/problem"
	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/upstream"
)

// forwarder relays a miss between the client and the [transport]. [httputil.ReverseProxy] implements the protocol.
type forwarder struct {
	opts     *Options
	ingress  *ingress
	hop      *hop
	counters *counters

	reverse           *httputil.ReverseProxy
	draining, overdue phase // see Proxy.Drain
}

// forward handles a miss.
func (fw *forwarder) forward(w http.ResponseWriter, r *http.Request, m *miss) {
	fastpath.Leave(w)
	m.site = m.site.routed(m.effect)
	fw.counters.of(m.site.Tenant).Miss(m.reason)
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	m.reply = w.Header()
	m.cancel = cancel
	if !r.ProtoAtLeast(1, 1) {
		w = finalOnly{w}
	}
	fw.drainRequest(m)
	defer m.neverInterrupt()
	fw.reverse.ServeHTTP(w, r.WithContext(context.WithValue(ctx, missKey{}, m)))
}

func (fw *forwarder) newReverseProxy(t *transport) *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Transport:    t,
		BufferPool:   copyBuffers,
		Rewrite:      fw.rewrite,
		ErrorHandler: fw.writeOriginError,

		ModifyResponse: func(response *http.Response) error {
			fw.opts.Policy.PrepareResponse(response.Header)
			m := missOf(response.Request)
			m.effect.RestoreQuery(m.client, m.query, response.StatusCode, response.Header)
			fw.drainResponse(m, response)
			closeAfterUpload(m.client, m.reply)
			if body := pacedBody(m.client); body != nil {
				body.StopPacing() // the client may now wait for output before it sends more
			}
			if response.Header["Content-Type"] == nil {
				m.reply["Content-Type"] = nil // disable content sniffing
			}
			return nil
		},
		ErrorLog: zap.NewStdLog(fw.opts.Logger.Named("proxy")),
	}
}

// rewrite directs a request to its origin. It preserves the client's Host, which may affect the response and is part of
// the cache key.
func (fw *forwarder) rewrite(r *httputil.ProxyRequest) {
	query := r.In.URL.RawQuery // SetURL drops unparsable parts, but they are in the cache key
	r.SetURL(missOf(r.In).site.Origin.Base())
	r.Out.URL.RawQuery = query
	fw.ingress.setForwarded(r)
	fw.opts.Policy.PrepareRequest(r.Out.Header)
	httpcache.RestoreTags(r.Out.Method, r.Out.Header)
	if missOf(r.In).cacheable {
		r.Out.Header["Accept-Encoding"] = []string{httpcache.OriginCoding(r.In.Header["Accept-Encoding"])}
	}
	missOf(r.In).effect.Forward(r.Out)
	r.Out.Header.Add("Via", fw.hop.via)
}

// writeOriginError writes the error response for a failed origin request.
func (fw *forwarder) writeOriginError(w http.ResponseWriter, r *http.Request, err error) {
	m := missOf(r)
	closeAfterUpload(m.client, w.Header())
	if body := pacedBody(m.client); body != nil && body.Slow() {
		clientSlow.WriteToVisitor(w, r)
		return
	}
	if m.client.Context().Err() != nil {
		w.WriteHeader(http.StatusBadGateway) // the client has already disconnected
		return
	}
	if body, ok := m.client.Body.(*upload); ok && body.broken.Load() {
		problem.BadRequest("The body of the request could not be read: "+
			"it ends too early, or its chunks are malformed.").WriteToVisitor(w, r)
		return
	}
	if errors.Is(context.Cause(r.Context()), errStopping) {
		nodeStopping.WriteToVisitor(w, r)
		return
	}
	fw.hop.addStatus(w.Header(), httpcache.Status{Forward: m.reason, Detail: "origin-failed"})
	failed, advice := originUnreachable, "check that the server runs at the address in --origin"
	if errors.Is(err, upstream.ErrBusy) {
		failed, advice = originBusy, "check whether the server is slow, or raise --origin.connections"
	} else if errors.Is(err, errMustValidate) || isTimeout(err) {
		failed.Name, failed.Status = "origin-timeout", http.StatusGatewayTimeout
		failed.Title = "The origin timed out"
		advice = "check that the server is reachable and not overloaded, or raise --origin.timeout"
	} else if isMalformed(err) {
		failed, advice = originMalformed, "fix the server's response, or check the scheme and port in --origin"
	}
	fw.opts.Logger.Warn("the origin failed", zap.String("advice", advice),
		zap.String("tenant", m.site.Tenant), zap.Stringer("origin", m.site.Origin), zap.Error(err))
	failed.WriteToVisitor(w, r)
}

func isTimeout(err error) bool {
	failed, ok := errors.AsType[net.Error](err)
	return ok && failed.Timeout()
}

// Visitors see these problems, so advice for operators belongs in the log.
var (
	originUnreachable = problem.New(http.StatusBadGateway, "origin-unreachable", "The origin is unreachable",
		"The server behind this proxy does not accept connections, breaks them or is too slow. Try again.").Retry(1)
	originMalformed = problem.New(http.StatusBadGateway, "origin-malformed", "The origin sent an invalid response",
		"The response of the server behind this proxy is not valid HTTP.")
	originBusy = problem.New(http.StatusServiceUnavailable, "origin-busy", "All connections to the origin are in use",
		"The server behind this proxy is busy. Try again.").Retry(1)
	clientSlow = problem.New(http.StatusRequestTimeout, "client-slow", "The body of the request came too slowly",
		"Send it again over a faster connection.")
)

// errMustValidate is returned when the origin is unreachable and the stored response requires revalidation (RFC 9111,
// section 5.2.2.2).
var errMustValidate = errors.New("the stored response must not be used without validation")

const bufferBytes = 32 << 10

// copyBuffers holds the buffers for copying bodies.
var copyBuffers = &buffers{sync.Pool{New: func() any { return new([bufferBytes]byte) }}}

// buffers is a pool of buffers of bufferBytes.
type buffers struct{ pool sync.Pool }

// Get implements httputil.BufferPool.
func (b *buffers) Get() []byte { return b.pool.Get().(*[bufferBytes]byte)[:] }

// Put implements httputil.BufferPool.
func (b *buffers) Put(buffer []byte) { b.pool.Put((*[bufferBytes]byte)(buffer)) }
