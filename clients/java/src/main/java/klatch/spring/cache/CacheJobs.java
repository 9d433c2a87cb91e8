package klatch.spring.cache;

import java.util.function.Supplier;
import klatch.cache.Request;

/**
 * Lets background work use the caches as a web request does. Elsewhere outside a request, each read asks a node what has
 * been invalidated, even if the process has the value.
 *
 * <pre>{@code
 * @Scheduled(fixedDelay = 60_000)
 * void sendReminders() {
 *     CacheJobs.job(() -> orders.open().forEach(order -> remind(order, prices.find(order.product()))));
 * }
 * }</pre>
 */
public final class CacheJobs {
    private static final ThreadLocal<Caller> CURRENT = new ThreadLocal<>();

    private CacheJobs() {}

    /** Like {@link #job(Supplier)}, for work without a result. */
    public static void job(Runnable work) {
        job(() -> {
            work.run();
            return null;
        });
    }

    /**
     * Runs work on the calling thread as a new request, and returns its result. The work sees every invalidation that has
     * returned before this call. If klatch does not provide the caches, the work simply runs.
     */
    public static <T> T job(Supplier<T> work) {
        Caller outer = CURRENT.get();
        var caller = new Caller(new Request());
        CURRENT.set(caller);
        try {
            return work.get();
        } finally {
            caller.end();
            CURRENT.set(outer);
        }
    }

    /** Returns the Caller of this thread's job, or null. */
    static Caller current() {
        return CURRENT.get();
    }
}
