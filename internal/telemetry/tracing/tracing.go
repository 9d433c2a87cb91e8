// Package tracing creates OpenTelemetry spans.
//
// A span is recorded only if its context already has a parent span, from either an incoming request or the host
// program. Otherwise nothing is recorded or allocated.
package tracing

import (
	"context"
	"net/http"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Scope is the OpenTelemetry instrumentation scope of klatch's spans.
const Scope = "klatch"

// Span is a unit of work within a request. The zero value records nothing.
type Span struct{ span trace.Span }

// Start starts a span. The caller must end it.
func Start(ctx context.Context, name string) (context.Context, Span) {
	parent := trace.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return ctx, Span{}
	}
	ctx, span := parent.TracerProvider().Tracer(Scope).Start(ctx, name)
	return ctx, Span{span}
}

// Continue returns ctx with the span of from, for background work that outlives from.
func Continue(ctx, from context.Context) context.Context {
	if span := trace.SpanFromContext(from); span.IsRecording() {
		return trace.ContextWithSpan(ctx, span)
	}
	return ctx
}

// StartCall starts a client span for an outgoing request, and injects it into header (W3C Trace Context).
func StartCall(ctx context.Context, name string, header http.Header) Span {
	parent := trace.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return Span{}
	}
	ctx, span := parent.TracerProvider().Tracer(Scope).Start(ctx, name, trace.WithSpanKind(trace.SpanKindClient))
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(header))
	return Span{span}
}

// Label sets an attribute of the span.
func (s Span) Label(key, value string) {
	if s.span != nil {
		s.span.SetAttributes(attribute.String(key, value))
	}
}

// Fail marks the span as failed. It does nothing if err is nil.
func (s Span) Fail(err error) {
	if s.span != nil && err != nil {
		s.span.SetStatus(codes.Error, err.Error())
	}
}

// End ends the span.
func (s Span) End() {
	if s.span != nil {
		s.span.End()
	}
}
