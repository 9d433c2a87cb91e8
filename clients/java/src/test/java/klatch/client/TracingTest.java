package klatch.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.opentelemetry.api.baggage.Baggage;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.common.ComponentLoader;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.ContextStorage;
import io.opentelemetry.context.Scope;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The rules of "Tracing" in docs/contributing/clients.md. TestTraces in test/applications runs the real tracers. */
public class TracingTest extends FakeCluster {
    private FakeNode node;

    /** Makes a span current whose trace ID and span ID are both the number. */
    public static Scope inSpan(int number) {
        return Application.inSpan(number, TraceState.getDefault());
    }

    public static String traceparent(int number) {
        return "00-%032x-%016x-01".formatted(number, number);
    }

    /** The code of an application, which may have a copy of OpenTelemetry of its own. */
    public static final class Application implements Supplier<AutoCloseable> {
        private final AtomicBoolean wrapped = new AtomicBoolean();

        /** Wraps the context storage, as Spring Boot does. That has no effect once a span has been read. */
        public Application() {
            ContextStorage.addWrapper(storage -> {
                wrapped.set(true);
                return storage;
            });
        }

        static Scope inSpan(int number, TraceState state) {
            String traceId = "%032x".formatted(number);
            String spanId = "%016x".formatted(number);
            return Span.wrap(SpanContext.create(traceId, spanId, TraceFlags.getSampled(), state))
                    .makeCurrent();
        }

        @Override
        public AutoCloseable get() {
            Scope scope = inSpan(2, TraceState.getDefault());
            if (!wrapped.get()) {
                throw new AssertionError("klatch has initialized the context storage");
            }
            return scope;
        }
    }

    @BeforeEach
    void connect() throws Exception {
        node = node("a");
        connect(node);
        client.tracing.start(getClass().getClassLoader());
    }

    private List<String> sent(String header) {
        return node.calls.stream()
                .map(call -> Objects.toString(call.headers().getFirst(header), "none"))
                .toList();
    }

    @Test
    void eachAttemptHasTheTraceContextButNoBaggage() {
        node.handler = request -> node.calls.size() == 1 ? FakeNode.error(503, "overloaded", false) : FakeNode.OK;
        TraceState state = TraceState.builder().put("vendor", "value").build();
        try (Scope baggage = Baggage.builder().put("user", "ann").build().makeCurrent();
                Scope span = Application.inSpan(1, state)) {
            client.send(save());
        }
        client.send(read());
        assertEquals(List.of(traceparent(1), traceparent(1), "none"), sent("traceparent"));
        assertEquals(List.of("vendor=value", "vendor=value", "none"), sent("tracestate"));
        assertEquals(List.of("none", "none", "none"), sent("baggage"));
    }

    @Test
    void contextOutlivesItsSpanOnAnotherThread() throws Exception {
        TraceContext trace;
        try (Scope span = inSpan(1)) {
            trace = client.tracing.current();
        }
        threads.submit(() -> {
                    trace.run(() -> client.send(read()));
                    client.send(read());
                })
                .get();
        assertEquals(List.of(traceparent(1), "none"), sent("traceparent"));
    }

    @Test
    void longTracestateIsLeftOut() {
        String value = "x".repeat(250);
        TraceState state = TraceState.builder()
                .put("a", value)
                .put("b", value)
                .put("c", value)
                .build();
        try (Scope span = Application.inSpan(1, state)) {
            client.send(read());
        }
        assertEquals(List.of(traceparent(1)), sent("traceparent"));
        assertEquals(List.of("none"), sent("tracestate"));
    }

    @Test
    void failureOfOpenTelemetryFailsNoCallAndIsLoggedOnce() {
        var broken = (Span) Proxy.newProxyInstance(
                getClass().getClassLoader(), new Class<?>[] {Span.class}, (span, method, arguments) -> {
                    if (method.isDefault()) {
                        return InvocationHandler.invokeDefault(span, method, arguments);
                    }
                    throw new NoSuchMethodError();
                });
        try (Scope span = broken.makeCurrent()) {
            client.send(read()).orThrow();
            client.send(read()).orThrow();
        }
        assertEquals(List.of("none", "none"), sent("traceparent"));
        assertEquals(
                1, log.stream().filter(line -> line.contains("OpenTelemetry")).count());
    }

    @Test
    void missingOpenTelemetryIsNoProblem() {
        var tracing = new Tracing((level, message, cause) -> assertEquals(System.Logger.Level.DEBUG, level));
        tracing.start(ClassLoader.getPlatformClassLoader());
        try (Scope span = inSpan(1)) {
            assertEquals(TraceContext.NONE, tracing.current());
        }
    }

    @Test
    void usesTheApplicationsOwnCopyOfOpenTelemetryAndLeavesItsSetupToTheApplication() throws Exception {
        URL[] libraries = Stream.of(Span.class, Context.class, ComponentLoader.class, Application.class)
                .map(type -> type.getProtectionDomain().getCodeSource().getLocation())
                .toArray(URL[]::new);
        try (var loader = new URLClassLoader(libraries, ClassLoader.getPlatformClassLoader())) {
            client.tracing.start(loader);
            var application = (Supplier<?>) loader.loadClass(Application.class.getName())
                    .getConstructor()
                    .newInstance();
            try (Scope other = inSpan(1);
                    var own = (AutoCloseable) application.get()) {
                client.send(read());
            }
        }
        assertEquals(List.of(traceparent(2)), sent("traceparent"));
    }

    @Test
    void closedClientReleasesTheApplicationsClasses() {
        assertTrue(client.tracing.hasOpenTelemetry());
        client.close();
        assertFalse(client.tracing.hasOpenTelemetry());
    }
}
