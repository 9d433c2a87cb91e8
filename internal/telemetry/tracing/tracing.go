// Package tracing makes the spans of a node for OpenTelemetry, and measures what each request waits for: see [Waits].
//
// A span is recorded only if its context already has a span. This is the span of a request to the node, or a span of the Go program
// that runs the node. Otherwise nothing is recorded and nothing is allocated.
package tracing

import (
	"context"
	"net/http"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Scope is the name under which OpenTelemetry knows the spans of klatch.
const Scope = "klatch"

// Span is a part of the work for a request. The zero value records nothing.
type Span struct{ span trace.Span }

// Start begins a span. The caller must end it.
func Start(ctx context.Context, name string) (context.Context, Span) {
	parent := trace.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return ctx, Span{}
	}
	ctx, span := parent.TracerProvider().Tracer(Scope).Start(ctx, name)
	return ctx, Span{span}
}

// Continue returns ctx with the span of another context. It is for work that goes on after the end of that one.
func Continue(ctx, from context.Context) context.Context {
	if span := trace.SpanFromContext(from); span.IsRecording() {
		return trace.ContextWithSpan(ctx, span)
	}
	return ctx
}

// StartCall begins the span of a request to another server, and writes it into the header of this request (W3C Trace Context).
func StartCall(ctx context.Context, name string, header http.Header) Span {
	parent := trace.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return Span{}
	}
	ctx, span := parent.TracerProvider().Tracer(Scope).Start(ctx, name, trace.WithSpanKind(trace.SpanKindClient))
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(header))
	return Span{span}
}

// Fail notes why the work has failed. It does nothing if err is nil.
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
