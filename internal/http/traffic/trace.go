package traffic

import (
	"net/http"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"klatch/internal/telemetry/tracing"
)

// TraceWith enables a span per request, except for health checks and metrics scrapes. Call it before the first request.
func (m *Meter) TraceWith(provider trace.TracerProvider) {
	if provider != nil {
		m.tracer = provider.Tracer(tracing.Scope)
	}
}

// untraced lists the paths polled by monitoring systems. They are also omitted from the access log.
var untraced = map[string]bool{"/healthz": true, "/readyz": true, "/metrics": true}

var asServer = []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindServer)}

// trace starts a server span that continues the client's trace. The caller must end the span if it is non-nil.
func (m *Meter) trace(r *http.Request, listener string) (*http.Request, trace.Span) {
	if m.tracer == nil || untraced[r.URL.Path] {
		return r, nil
	}
	ctx := r.Context()
	if r.Header["Traceparent"] != nil { // Extract allocates even without this field
		ctx = propagation.TraceContext{}.Extract(ctx, propagation.HeaderCarrier(r.Header))
	}
	ctx, span := m.tracer.Start(ctx, r.Method, asServer...)
	if !span.IsRecording() { // keep unsampled requests cheap
		return r, span
	}
	span.SetAttributes(
		attribute.String("http.request.method", r.Method), attribute.String("url.path", r.URL.Path),
		attribute.String("server.address", r.Host), attribute.String("klatch.listener", listener))
	return r.WithContext(ctx), span
}

// endSpan ends the span of the request.
func (a *recorder) endSpan() {
	if a.span == nil || !a.span.IsRecording() {
		return
	}
	a.span.SetAttributes(attribute.Int("http.response.status_code", a.status),
		attribute.String("klatch.tenant", a.tenant.Name))
	if a.status >= http.StatusInternalServerError {
		a.span.SetStatus(codes.Error, "")
	}
	a.span.End()
}
