package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.uber.org/zap"

	"klatch/internal/cli"
)

// newTraces returns a tracer provider that exports to an OTLP collector, or nil if the environment configures none. The
// SDK reads the remaining OTEL_* variables itself.
func newTraces(ctx context.Context, node string, logger *zap.Logger) (*sdk.TracerProvider, error) {
	endpoint := cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"), os.Getenv("OTEL_EXPORTER_OTLP_ENDPOINT"))
	if endpoint == "" || os.Getenv("OTEL_SDK_DISABLED") == "true" || os.Getenv("OTEL_TRACES_EXPORTER") == "none" {
		return nil, nil
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { logger.Warn("cannot export traces", zap.Error(err)) }))
	var exporter *otlptrace.Exporter
	var err error
	switch protocol := cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"), os.Getenv("OTEL_EXPORTER_OTLP_PROTOCOL"),
		"http/protobuf"); protocol {
	case "http/protobuf":
		exporter, err = otlptracehttp.New(ctx)
	case "grpc":
		exporter, err = otlptracegrpc.New(ctx)
	default:
		err = fmt.Errorf("%q is not supported: use http/protobuf or grpc", protocol)
	}
	if err != nil {
		return nil, cli.Usagef("OTEL_EXPORTER_OTLP_PROTOCOL: %w", err)
	}
	about, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(
		attribute.String("service.name", "klatch"), attribute.String("service.version", release),
		attribute.String("service.instance.id", node),
	), resource.WithFromEnv())
	if err != nil {
		return nil, cli.Usagef("OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	return sdk.NewTracerProvider(sdk.WithBatcher(exporter), sdk.WithResource(about)), nil
}

// checkTraces returns the error of newTraces. It makes no connection, because there are no spans to export.
func checkTraces(ctx context.Context) error {
	traces, err := newTraces(ctx, "", zap.NewNop())
	if traces == nil {
		return err
	}
	return traces.Shutdown(ctx)
}

// maxTraceFlush is how long a stopping node waits for the collector to accept its last spans. The exporter alone would
// retry an unreachable collector for most of the time that a supervisor allows for the whole stop.
const maxTraceFlush = 2 * time.Second

// flushTraces exports the remaining spans, or drops them after maxTraceFlush. The process must exit afterwards, because
// an export that has timed out goes on in the background.
func flushTraces(traces *sdk.TracerProvider, logger *zap.Logger) {
	ctx, cancel := context.WithTimeout(context.Background(), maxTraceFlush)
	defer cancel()
	if err := traces.Shutdown(ctx); err != nil {
		logger.Warn("dropped the last spans, because the trace collector did not accept them in time", zap.Error(err))
	}
}
