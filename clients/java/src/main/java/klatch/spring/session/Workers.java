package klatch.spring.session;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.Semaphore;
import java.util.function.Supplier;
import klatch.client.KlatchException;
import klatch.client.Threads;
import klatch.client.TraceContext;
import klatch.client.Tracing;
import klatch.common.Key;
import reactor.core.publisher.Mono;
import reactor.util.context.ContextView;

/**
 * The threads that call the cluster for WebFlux, whose event loop must not block. Calls that may wait for a session's
 * lock have a pool of their own. With a single pool, the waiting calls could take all threads, and the request that has
 * the lock would find no thread on which to save and release it.
 */
final class Workers implements AutoCloseable {
    private static final int MAX_THREADS = 200;
    /**
     * How long a save or a lock request may wait in this JVM for the same session's earlier calls; see
     * {@link #callWaiting}. It is the same time for which a call waits at the node for a session's lock.
     */
    private static final Duration MAX_WAIT = Duration.ofSeconds(13);

    final StepQueues queues = new StepQueues();
    /** Keeps half of the threads of {@link #load} free of waits for turns. */
    final Semaphore turnWaits = new Semaphore(MAX_THREADS / 2);

    private final ExecutorService prompt = Threads.pool(MAX_THREADS, Sessions.threads("klatch-call-"));
    private final ExecutorService waiting = Threads.pool(MAX_THREADS, Sessions.threads("klatch-wait-"));
    private final ExecutorService loading = Threads.pool(MAX_THREADS, Sessions.threads("klatch-load-"));
    private final Tracing tracing;

    Workers(Sessions sessions) {
        tracing = sessions.client.tracing;
    }

    /** Runs a step that waits for no session's lock. If the step returns null, the Mono is empty. */
    <T> Mono<T> call(Supplier<T> step) {
        return on(prompt, step);
    }

    /** Runs a request's load. An action's load may wait for its turn, so loads share no thread with saves. */
    <T> Mono<T> load(Supplier<T> step) {
        return on(loading, step);
    }

    Mono<Void> run(Runnable step) {
        return call(withoutResult(step));
    }

    /**
     * Runs a step that may wait for a session's lock, such as a save. Such steps run one at a time for each session, so
     * even a thousand requests for one locked session occupy only one thread. A step skips that queue if its request
     * already has the lock, or has no stored session.
     */
    <T> Mono<T> callWaiting(StoredSession session, Supplier<T> step) {
        return Mono.defer(() -> {
            Key key = session.key;
            return key == null || session.ended || session.remote.hasLock()
                    ? call(step)
                    : queues.take(key.id(), session.visit, MAX_WAIT, on(waiting, step));
        });
    }

    /**
     * Runs a session's save. An ordinary save queues behind the session's other saves, which may be waiting for the
     * session's lock. A logout skips that queue, because a logout must never wait for a lock.
     */
    Mono<Void> save(StoredSession session, Runnable save) {
        return Mono.defer(() -> session.logsOut() ? run(save) : callWaiting(session, withoutResult(save)));
    }

    private static Supplier<Void> withoutResult(Runnable step) {
        return () -> {
            step.run();
            return null;
        };
    }

    /**
     * Runs a step in a pool, even if the subscriber cancels. If a cancellation stopped the step, a visitor could
     * disconnect to keep a change from being saved, such as a failed attempt or a spent credit.
     */
    private <T> Mono<T> on(Executor pool, Supplier<T> step) {
        return Mono.deferContextual(context -> {
                    TraceContext trace = traceOf(context);
                    return Mono.fromFuture(CompletableFuture.supplyAsync(() -> trace.call(step), pool), true);
                })
                .onErrorMap(
                        RejectedExecutionException.class,
                        e -> new KlatchException(503, "Too many calls are waiting for klatch", null));
    }

    /**
     * Returns the trace of a subscriber. Micrometer keeps the span in the Reactor context. By default, Reactor makes
     * that span current only inside the operators handle and tap:
     * https://projectreactor.io/docs/core/release/reference/advanced-contextPropagation.html
     */
    private TraceContext traceOf(ContextView context) {
        if (!tracing.hasOpenTelemetry()) {
            return TraceContext.NONE;
        }
        return Mono.just(tracing)
                .<TraceContext>handle((reader, sink) -> sink.next(reader.ofCurrentSpan()))
                .contextWrite(context)
                .onErrorReturn(TraceContext.NONE)
                .toFuture()
                .getNow(TraceContext.NONE);
    }

    @Override
    public void close() {
        prompt.shutdown();
        waiting.shutdown();
        loading.shutdown();
    }
}
