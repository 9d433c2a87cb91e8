package klatch.cache;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import klatch.client.Client;

/** Sends the invalidations of all caches of an application, and retries those that have failed. It is thread-safe. */
final class Invalidations {
    /** The node's limit for one call. */
    private static final int MAX_SCOPES = 1_024;
    /** Beyond this many failed invalidations, the next one is widened to its whole cache. */
    private static final int MAX_FAILED = 16_384;

    private static final long RETRY_MILLIS = 1_000;

    private final Calls calls;
    private final Checks checks;
    private final Client.Log log;
    /** For each scope, an object that identifies its last failure. */
    private final Map<String, Object> failed = new ConcurrentHashMap<>();

    private final AtomicBoolean retrying = new AtomicBoolean();
    private volatile boolean closed;

    Invalidations(Calls calls, Checks checks, Client.Log log) {
        this.calls = calls;
        this.checks = checks;
        this.log = log;
    }

    /** Reports whether one of the scopes has an invalidation that has failed, and that no retry has made good. */
    boolean haveFailed(List<String> scopes) {
        return !failed.isEmpty() && scopes.stream().anyMatch(failed::containsKey);
    }

    /** Takes over scopes whose invalidation or put has failed. This process uses none of their values meanwhile. */
    void retryLater(List<String> scopes, String all) {
        var failure = new Object();
        for (String scope : failed.size() + scopes.size() > MAX_FAILED ? List.of(all) : scopes) {
            failed.put(scope, failure);
        }
        scheduleRetry();
    }

    /** Invalidates scopes. If that fails, the caller must call {@link #retryLater}. */
    CompletableFuture<Void> send(List<String> scopes) {
        CompletableFuture<Void> sent = CompletableFuture.completedFuture(null);
        for (int start = 0; start < scopes.size(); start += MAX_SCOPES) {
            List<String> batch = scopes.subList(start, Math.min(start + MAX_SCOPES, scopes.size()));
            sent = sent.thenCompose(ignored -> calls.invalidate(batch)).thenApply(response -> null);
        }
        return sent;
    }

    private void scheduleRetry() {
        if (!closed && !failed.isEmpty() && retrying.compareAndSet(false, true)) {
            calls.delay(RETRY_MILLIS).thenRun(this::retry);
        }
    }

    /** Ignores an error: the callers have had the first one, and the client logs an outage. */
    private void retry() {
        var batch = new HashMap<>(failed);
        send(new ArrayList<>(batch.keySet())).whenComplete((ignored, error) -> {
            if (error == null) {
                checks.expire();
                // A scope that has failed again meanwhile stays, because the data may have changed after this retry.
                batch.forEach(failed::remove);
            }
            retrying.set(false);
            scheduleRetry();
        });
    }

    /** Stops the retries. */
    void close() {
        closed = true;
        if (!failed.isEmpty()) {
            String message = " failed invalidations may be lost, so other servers may keep the old values";
            log.write(Level.WARNING, "klatch: " + failed.size() + message, null);
        }
    }
}
