package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Collectors;
import klatch.cache.Batcher.Kind;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.TraceContext;
import klatch.client.Tracing;

/** Sends the invalidations of all caches of an application, and retries those that have failed. It is thread-safe. */
final class Invalidations {
    /** The node's limit for one call. */
    private static final int MAX_SCOPES = 1_024;
    /** Beyond this many failed invalidations, the next one is widened to its whole cache. */
    private static final int MAX_FAILED = 16_384;

    private static final long RETRY_MILLIS = 1_000;
    private static final int THREADS = 4;

    /** The further fields of an invalidation that stands in for a set. */
    static final Map<String, Object> REPEATS_SET = Map.of("repeats", "set");

    /** One failure of a scope. Only its identity tells it from a later one. */
    private static final class Failure {
        /** The further fields of its retry, which also stands for an earlier failure that has not been made good. */
        final Map<String, Object> fields;

        Failure(Failure earlier, Map<String, Object> own) {
            boolean sparesMore = earlier != null && (earlier.fields.isEmpty() || REPEATS_SET.equals(own));
            fields = sparesMore ? earlier.fields : own;
        }
    }

    private final Calls calls;
    private final Checks checks;
    private final Tracing tracing;
    private final Client.Log log;
    private final Batcher<Check> batcher;
    /** For {@link #retryNow}, which is part of a read, and so must not queue behind calls that wait out an outage. */
    private final Batcher<Check> optional;
    /** The last failure of each scope. */
    private final Map<String, Failure> failed = new ConcurrentHashMap<>();

    private final AtomicBoolean retrying = new AtomicBoolean();
    private volatile boolean closed;
    /** Whether a {@link #retryNow} has failed, and no invalidation has succeeded since. */
    private volatile boolean failing;

    Invalidations(Calls calls, Checks checks, Tracing tracing, Client.Log log) {
        this.calls = calls;
        this.checks = checks;
        this.tracing = tracing;
        this.log = log;
        batcher = new Batcher<>(calls, Kind.REQUIRED, THREADS, MAX_SCOPES);
        optional = new Batcher<>(calls, Kind.OPTIONAL, THREADS, MAX_SCOPES);
    }

    /** Reports whether one of the scopes has an invalidation that has failed, and that no retry has made good. */
    boolean haveFailed(List<String> scopes) {
        return !failed.isEmpty() && scopes.stream().anyMatch(failed::containsKey);
    }

    /**
     * Takes over scopes whose invalidation or write has failed. This process uses none of their values meanwhile. For
     * "fields", see docs/contributing/cache-protocol.md#invalidations.
     */
    void retryLater(List<String> scopes, String all, Map<String, Object> fields) {
        if (failed.size() + scopes.size() <= MAX_FAILED) {
            scopes.forEach(scope -> addFailure(scope, fields));
        } else if (!REPEATS_SET.equals(fields)) { // a set is no reason to erase all counters
            addFailure(all, Map.of());
        }
        scheduleRetry();
    }

    private void addFailure(String scope, Map<String, Object> fields) {
        failed.compute(scope, (ignored, earlier) -> new Failure(earlier, fields));
    }

    /** Sends the invalidations that have failed so far. The future fails if they do so again. */
    CompletableFuture<Void> retryAll() {
        Map<String, Failure> batch = Map.copyOf(failed);
        var byFields = new HashMap<Map<String, Object>, List<String>>();
        batch.forEach((scope, failure) -> byFields.computeIfAbsent(failure.fields, ignored -> new ArrayList<>())
                .add(scope));
        var retries = new ArrayList<CompletableFuture<?>>();
        byFields.forEach((fields, scopes) -> retries.add(send(scopes, fields)));
        // A scope that has failed again meanwhile stays, because the data may have changed after this retry.
        return CompletableFuture.allOf(retries.toArray(CompletableFuture[]::new))
                .thenRun(() -> batch.forEach(failed::remove));
    }

    /**
     * Retries a scope that {@link #retryLater} has taken over, unless there is an outage. If only one node hangs, other
     * servers still use the old value, so the caller has to wait for this. The future never fails.
     */
    CompletableFuture<Void> retryNow(String scope, String all) {
        Failure failure = failed.get(scope);
        TraceContext trace = tracing.current();
        CompletableFuture<Boolean> isWorthTrying = failing ? completedFuture(false) : calls.isAnyNodeReady();
        return isWorthTrying.thenCompose(tries -> {
            if (!tries) {
                return completedFuture(null);
            }
            return optional.add(Map.of(), List.of(new Item<>(scope)), trace, batch -> call(batch, Map.of(), true))
                    .getFirst()
                    .handle((check, error) -> {
                        if (error == null) {
                            failed.remove(scope, failure);
                        } else {
                            failing = true;
                            retryLater(List.of(scope), all, Map.of()); // its success ends the outage
                        }
                        return null;
                    });
        });
    }

    /**
     * Invalidates scopes. The result is a check from afterwards, or null. After a failure, the caller must call {@link
     * #retryLater}.
     */
    CompletableFuture<Check> send(List<String> scopes, Map<String, Object> fields) {
        List<Item<Check>> items = scopes.stream().map(Item<Check>::new).collect(Collectors.toList());
        List<CompletableFuture<Check>> sent =
                batcher.add(fields, items, tracing.current(), batch -> call(batch, fields, false));
        return CompletableFuture.allOf(sent.toArray(CompletableFuture[]::new)).thenApply(ignored -> {
            Check check = sent.get(0).join();
            return sent.stream().allMatch(result -> result.join() == check) ? check : null;
        });
    }

    private void call(List<Item<Check>> items, Map<String, Object> fields, boolean isOptional) {
        Map<String, Object> body = new HashMap<>(fields);
        body.put("scopes", Item.scopesOf(items));
        Call call = calls.call("invalidate", body).slack(Calls.WRITE_SLACK);
        var carried = new CarriedCheck(checks, call);
        Check check = checks.afterChange(carried.receive(calls.send(isOptional ? call.optional() : call)), true);
        failing = false;
        items.forEach(item -> item.result.complete(check));
    }

    private void scheduleRetry() {
        if (!closed && !failed.isEmpty() && retrying.compareAndSet(false, true)) {
            calls.delay(RETRY_MILLIS).thenRun(this::retry);
        }
    }

    /** Ignores an error: the callers have had the first one, and the client logs an outage. */
    private void retry() {
        retryAll().whenComplete((ignored, error) -> {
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
