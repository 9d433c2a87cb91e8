package klatch.cache;

import static klatch.client.TracingTest.inSpan;
import static klatch.client.TracingTest.traceparent;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.opentelemetry.context.Scope;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import klatch.client.FakeNode;
import org.junit.jupiter.api.Test;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;

/** The cache makes its calls on threads of its own, which must continue the caller's trace. */
class SpringCacheTracingTest extends SpringCacheFixture {
    /** A response that serves for a check, a get and a put. */
    private static final FakeNode.Response RESPONSE = new FakeNode.Response(
            200,
            Map.of("source", "s", "epoch", 1, "reset", true, "items", List.of(Map.of("status", "load", "epoch", 1))));

    @Test
    void callsContinueTheCallersTraceExceptTheSharedCheck() throws Exception {
        Set<String> calls = ConcurrentHashMap.newKeySet();
        try (var fake = new FakeNode("a", null);
                var application = start(Base.class, NO_WEB, "klatch.nodes=http://" + fake.address())) {
            fake.handler = request -> {
                String operation = request.target().replaceAll(".*/", "");
                calls.add(operation + " " + request.headers().getFirst("traceparent"));
                return RESPONSE;
            };
            Cache cache = application.getBean(CacheManager.class).getCache("prices");
            try (Scope span = inSpan(1)) {
                cache.get("a", () -> "loaded");
            }
            try (Scope span = inSpan(2)) {
                cache.put("b", "written");
            }
            try (Scope span = inSpan(3)) {
                cache.evict("b");
            }
            try (Scope span = inSpan(5)) {
                cache.clear();
            }
            try (Scope span = inSpan(4)) {
                // Spring 5's interface lacks this asynchronous read.
                var retrieve = cache.getClass().getMethod("retrieve", Object.class);
                retrieve.setAccessible(true);
                ((CompletableFuture<?>) retrieve.invoke(cache, "c")).get();
            }
            until(() -> calls.stream().anyMatch(call -> call.startsWith("fill")));
        }
        assertEquals(
                Set.of(
                        "check null",
                        "get " + traceparent(1),
                        "fill " + traceparent(1),
                        "put " + traceparent(2),
                        "put " + traceparent(3),
                        "invalidate " + traceparent(5),
                        "get " + traceparent(4)),
                calls);
    }
}
