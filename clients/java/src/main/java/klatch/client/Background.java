package klatch.client;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.ThreadPoolExecutor.DiscardPolicy;
import java.util.concurrent.TimeUnit;

/** The threads of one {@link Client}. Tasks that arrive after {@link #close} are dropped. */
final class Background {
    private static final ThreadFactory THREADS = Threads.named("klatch-client", Background.class.getClassLoader());

    private final ScheduledThreadPoolExecutor timer = new ScheduledThreadPoolExecutor(1, THREADS, new DiscardPolicy());
    private final ThreadPoolExecutor workers = new ThreadPoolExecutor(
            0, Integer.MAX_VALUE, 10, TimeUnit.SECONDS, new SynchronousQueue<>(), THREADS, new DiscardPolicy());
    private final Set<Object> running = ConcurrentHashMap.newKeySet();

    Background() {
        timer.setRemoveOnCancelPolicy(true);
    }

    /**
     * Starts a task that may block, unless one with an equal key is still running. So a hung node or DNS lookup
     * occupies one thread, however often its task is started.
     */
    void run(Object key, Runnable task) {
        if (running.add(key)) {
            workers.execute(() -> {
                try {
                    task.run();
                } finally {
                    running.remove(key);
                }
            });
        }
    }

    /** Runs a task, which must not block, when System.nanoTime() reaches the deadline. */
    Future<?> at(long deadline, Runnable task) {
        return timer.schedule(task, deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
    }

    /** Runs a task at once, and again after each interval. The task must not block. */
    void every(long nanos, Runnable task) {
        timer.scheduleWithFixedDelay(task, 0, nanos, TimeUnit.NANOSECONDS);
    }

    /** Stops the threads. It waits for them only briefly, because a DNS lookup cannot be interrupted. */
    void close() {
        timer.shutdown(); // the deadlines of attempts in flight still apply
        workers.shutdownNow();
        try {
            workers.awaitTermination(1, TimeUnit.SECONDS);
            timer.awaitTermination(1, TimeUnit.SECONDS);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }
}
