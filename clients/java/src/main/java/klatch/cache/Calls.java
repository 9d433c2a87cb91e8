package klatch.cache;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.function.Supplier;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.client.Threads;

/**
 * Calls the nodes, and owns the threads for that. The caches share their connections with the sessions, which must not
 * queue behind a flood of misses or evictions. So each kind of call has only a few threads.
 */
final class Calls implements AutoCloseable {
    /** The extra time for each attempt of a write, since the node waits three seconds for an unreachable peer. */
    static final Duration WRITE_SLACK = Duration.ofSeconds(2);

    private static final long TICK_MILLIS = 400;
    private static final ThreadFactory FACTORY = Threads.named("klatch-cache", Calls.class.getClassLoader());

    /** How long a read waits for a call before it goes on without it. Only tests change this field. */
    volatile long maxReadNanos = SECONDS.toNanos(1);

    private final Supplier<Client> client;
    private final String application;

    private final List<ExecutorService> pools = new ArrayList<>();
    private final ScheduledThreadPoolExecutor timer = new ScheduledThreadPoolExecutor(1, FACTORY);
    /** The last call for which {@link #awaitBriefly} has given up. */
    private volatile CompletableFuture<?> overdue = CompletableFuture.completedFuture(null);

    /** The last result of {@link Client#findReadyNode}, or null. */
    private CompletableFuture<Void> search;
    /** Whether that search has ended in time. */
    private CompletableFuture<Boolean> found;

    Calls(Supplier<Client> client, String application) {
        this.client = client;
        this.application = application;
        timer.setRemoveOnCancelPolicy(true);
        // The timer's thread wakes whenever a new task is due first. With this one ahead, no call's deadline is.
        timer.scheduleWithFixedDelay(() -> {}, TICK_MILLIS, TICK_MILLIS, MILLISECONDS);
        pools.add(timer);
    }

    /** Returns the threads for one kind of call. Only constructors may call this. */
    ExecutorService newPool(int threads) {
        ExecutorService pool = Threads.pool(threads, FACTORY);
        pools.add(pool);
        return pool;
    }

    Call call(String operation, Map<String, Object> body) {
        if (!operation.equals("invalidate")) {
            body.put("application", application);
        }
        return new Call("POST /v1/application-caches/" + operation, null)
                .json(body)
                .affinity(application)
                .readOnly();
    }

    /** Sends a call on the calling thread. It throws KlatchException if that fails. */
    Reply send(Call call) {
        return client.get().send(call).orThrow();
    }

    /** Waits briefly for a call that never fails, and not at all while an earlier one is overdue, as in an outage. */
    CompletableFuture<Void> awaitBriefly(CompletableFuture<?> call) {
        if (call.isDone() || !overdue.isDone()) {
            return CompletableFuture.completedFuture(null);
        }
        CompletableFuture<Void> waited = call.thenApply(ignored -> null);
        unlessDone(waited, maxReadNanos, () -> {
            overdue = call;
            waited.complete(null);
        });
        return waited;
    }

    /** Reports whether any node is ready. It waits as long as a read, and not at all once that has shown an outage. */
    synchronized CompletableFuture<Boolean> isAnyNodeReady() {
        if (timer.isShutdown() || !client.get().isAvailable()) {
            return CompletableFuture.completedFuture(false);
        }
        CompletableFuture<Void> next = client.get().findReadyNode();
        if (!next.equals(search)) {
            CompletableFuture<Boolean> result = next.thenApply(ignored -> true);
            unlessDone(result, maxReadNanos, () -> result.complete(false));
            search = next;
            found = result;
        }
        return found;
    }

    /** Runs a task if a call is slow, and no node is ready. */
    void ifStuckInOutage(CompletableFuture<?> call, Runnable task) {
        unlessDone(
                call,
                maxReadNanos / 2,
                () -> isAnyNodeReady().thenAccept(isReady -> {
                    if (!isReady && !call.isDone()) {
                        task.run();
                    }
                }));
    }

    /** Runs a task after a delay, unless the future has completed by then, or the caches have been closed. */
    void unlessDone(CompletableFuture<?> future, long nanos, Runnable task) {
        try {
            Future<?> scheduled = timer.schedule(task, nanos, NANOSECONDS);
            future.whenComplete((result, error) -> scheduled.cancel(false));
        } catch (RejectedExecutionException ignored) {
            // A call that has outlived the caches ends by its own timeout.
        }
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

    static KlatchException refusal(ExecutorService pool) {
        String reason = pool.isShutdown() ? "The application has stopped" : "Too many calls are waiting for klatch";
        return new KlatchException(503, reason, null);
    }

    /** Ends each thread once its tasks are done, so that no caller waits forever. */
    @Override
    public void close() {
        pools.forEach(ExecutorService::shutdown);
    }
}
