package klatch.cache;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadFactory;
import java.util.function.Supplier;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.client.Threads;
import klatch.client.TraceContext;
import klatch.client.Tracing;

/**
 * Calls the nodes, on threads of its own. The caches share their connections with the sessions, which must not queue
 * behind a flood of misses. So each kind of call has only a few threads.
 */
final class Calls implements AutoCloseable {
    private static final int THREADS = 16;
    private static final ThreadFactory FACTORY = Threads.named("klatch-cache", Calls.class.getClassLoader());
    /** A get or a fill that has waited this long for a thread is skipped. */
    private static final Duration READ_QUEUE_TIME = Duration.ofSeconds(3);

    private static final Duration WRITE_QUEUE_TIME = Duration.ofSeconds(10);
    /** The extra time for each attempt of a write, since the node waits three seconds for an unreachable peer. */
    private static final Duration WRITE_SLACK = Duration.ofSeconds(2);

    private static final long BRIEF_WAIT_MILLIS = 1_000;

    private final Supplier<Client> client;
    private final String application;
    private final Tracing tracing;

    private final ExecutorService checking = Threads.pool(1, FACTORY);
    private final ExecutorService reading = Threads.pool(THREADS, FACTORY);
    private final ExecutorService writing = Threads.pool(THREADS, FACTORY);
    /** For the gets that wait for another process's load. Each needs one of the {@link #waitPermits}. */
    private final ExecutorService waiting = Threads.pool(THREADS, FACTORY);

    private final Semaphore waitPermits = new Semaphore(THREADS);
    private final ScheduledThreadPoolExecutor timer = new ScheduledThreadPoolExecutor(1, FACTORY);
    /** The last call for which {@link #awaitBriefly} has given up. */
    private volatile CompletableFuture<Void> overdue = CompletableFuture.completedFuture(null);

    Calls(Supplier<Client> client, String application, Tracing tracing) {
        this.client = client;
        this.application = application;
        this.tracing = tracing;
    }

    /** Starts the task that sends the checks. It returns false after {@link #close}. */
    boolean startChecking(Runnable task) {
        try {
            checking.execute(() -> TraceContext.NONE.run(task)); // a check serves many requests, so it has no trace
            return true;
        } catch (RejectedExecutionException e) {
            return false;
        }
    }

    /** Sends a check on the calling thread. It throws KlatchException if that fails. */
    Map<String, Object> check(Map<String, Object> body) {
        return send(call("check", body).optional());
    }

    /**
     * Asks the owner of one key, and returns the response's item. The future fails with KlatchException.
     * With "wait", the node may wait for up to a second for another process's load.
     */
    CompletableFuture<Map<String, Object>> get(Map<String, Object> body, boolean wait) {
        CompletableFuture<Map<String, Object>> response;
        if (wait && waitPermits.tryAcquire()) {
            body.put("wait", true);
            response = submit(waiting, READ_QUEUE_TIME, call("get", body).optional())
                    .whenComplete((json, error) -> waitPermits.release());
        } else {
            response = submit(reading, READ_QUEUE_TIME, call("get", body).optional());
        }
        return response.thenApply(Calls::itemOf);
    }

    /** Reports the result of a load. The future never fails: other processes then only have to load their own value. */
    CompletableFuture<Void> fill(Map<String, Object> body) {
        return submit(reading, READ_QUEUE_TIME, call("fill", body).optional()).handle((response, error) -> null);
    }

    /** The future fails with KlatchException. */
    CompletableFuture<Map<String, Object>> invalidate(List<String> scopes) {
        return submit(
                writing,
                WRITE_QUEUE_TIME,
                call("invalidate", Map.of("scopes", scopes)).slack(WRITE_SLACK));
    }

    /** The future fails with KlatchException. A put that is part of a read gives up as soon as a get would. */
    CompletableFuture<Map<String, Object>> put(Map<String, Object> body, boolean isPartOfRead) {
        Call call = call("put", body).slack(WRITE_SLACK);
        return isPartOfRead
                ? submit(writing, READ_QUEUE_TIME, call.optional())
                : submit(writing, WRITE_QUEUE_TIME, call);
    }

    private static Map<String, Object> itemOf(Map<String, Object> response) {
        return Reply.object(((List<?>) response.get("items")).get(0));
    }

    /** Waits briefly for a call that never fails, and not at all while an earlier one is overdue, as in an outage. */
    CompletableFuture<Void> awaitBriefly(CompletableFuture<Void> call) {
        if (call.isDone() || !overdue.isDone()) {
            return CompletableFuture.completedFuture(null);
        }
        return call.acceptEither(delay(BRIEF_WAIT_MILLIS), ignored -> {
            if (!call.isDone()) {
                overdue = call;
            }
        });
    }

    /** Returns a future that completes after a delay. */
    CompletableFuture<Void> delay(long millis) {
        var elapsed = new CompletableFuture<Void>();
        try {
            timer.schedule(() -> elapsed.complete(null), millis, MILLISECONDS);
        } catch (RejectedExecutionException e) {
            elapsed.completeOnTimeout(null, millis, MILLISECONDS); // a read has outlived the caches
        }
        return elapsed;
    }

    private Call call(String operation, Map<String, Object> body) {
        if (!operation.equals("invalidate")) {
            body.put("application", application);
        }
        return new Call("POST /v1/application-caches/" + operation, null)
                .json(body)
                .affinity(application)
                .readOnly();
    }

    private CompletableFuture<Map<String, Object>> submit(ExecutorService pool, Duration queueTime, Call call) {
        long deadline = System.nanoTime() + queueTime.toNanos();
        TraceContext trace = tracing.current();
        try {
            return CompletableFuture.supplyAsync(
                    () -> {
                        if (System.nanoTime() - deadline >= 0) {
                            throw refusal(pool);
                        }
                        return trace.call(() -> send(call));
                    },
                    pool);
        } catch (RejectedExecutionException e) {
            return CompletableFuture.failedFuture(refusal(pool));
        }
    }

    private static KlatchException refusal(ExecutorService pool) {
        String reason = pool.isShutdown() ? "The application has stopped" : "Too many calls are waiting for klatch";
        return new KlatchException(503, reason, null);
    }

    private Map<String, Object> send(Call call) {
        return client.get().send(call).orThrow().json();
    }

    /** Ends each thread once its tasks are done, so that no caller waits forever. */
    @Override
    public void close() {
        List.of(checking, reading, writing, waiting, timer).forEach(ExecutorService::shutdown);
    }
}
