package klatch.spring.session;

import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import klatch.client.KlatchException;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/**
 * Runs Monos, here called steps, one after another if they have the same key, such as a session's ID. A step that waits
 * for the earlier ones occupies no thread.
 */
final class StepQueues {
    /** For each key, a future that completes when its running and waiting steps have all ended. */
    private final Map<Object, CompletableFuture<Void>> last = new ConcurrentHashMap<>();

    /**
     * Runs a step after the earlier steps with the same key. If the earlier steps take longer than maxWait, the request
     * fails with 503. The step also runs if its subscriber cancels, as when the browser disconnects.
     */
    <T> Mono<T> take(Object key, Visit visit, Duration maxWait, Mono<T> step) {
        Mono<Void> overdue = Mono.error(
                () -> visit.fail(new KlatchException(503, "The session has been locked for too long", null)));
        return Mono.deferContextual(context -> {
            var own = new CompletableFuture<Void>();
            CompletableFuture<Void> earlier =
                    Objects.requireNonNullElse(last.put(key, own), CompletableFuture.completedFuture(null));
            Runnable pass = () -> {
                last.remove(key, own);
                own.complete(null);
            };
            CompletableFuture<T> result = Mono.fromFuture(earlier, true)
                    .timeout(maxWait, overdue)
                    .then(step)
                    // When this step and the earlier ones have ended, let the next step start. Do that on another
                    // thread, to avoid a stack overflow: if a long line of waiting steps has timed out, each of them
                    // only lets the next start, and on one thread each would do so inside its predecessor's call.
                    .doOnTerminate(() -> earlier.thenRunAsync(pass, Schedulers.parallel()::schedule))
                    .contextWrite(context)
                    .toFuture();
            return Mono.fromFuture(result, true);
        });
    }
}
