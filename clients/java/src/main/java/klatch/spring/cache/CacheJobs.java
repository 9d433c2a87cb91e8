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
    private static final ThreadLocal<Job> CURRENT = new ThreadLocal<>();

    /** A job that is running. Only its own thread uses it. */
    private static final class Job {
        final Caller caller = new Caller(new Request());
        final Job outer = CURRENT.get();
        private boolean hasUsedCache;

        /** The job learns only at its first use of a cache what it was called from. */
        Caller innermost(Caller ofThread) {
            if (ofThread != null && caller.equals(ofThread.web)) {
                return ofThread;
            }
            if (!hasUsedCache) {
                hasUsedCache = true;
                caller.continueFrom(outer == null ? ofThread : outer.innermost(ofThread));
            }
            return caller;
        }
    }

    private CacheJobs() {}

    /** Like {@link #job(Supplier)}, for work without a result. */
    public static void job(Runnable work) {
        job(() -> {
            work.run();
            return null;
        });
    }

    /**
     * Runs work on the calling thread as a request, and returns its result. The work sees every invalidation that has
     * returned before this call. Inside a request or another job, it continues that one. If klatch does not provide the
     * caches, the work simply runs.
     */
    public static <T> T job(Supplier<T> work) {
        var job = new Job();
        CURRENT.set(job);
        try {
            return work.get();
        } finally {
            job.caller.end();
            CURRENT.set(job.outer);
        }
    }

    /** Returns the Caller of this thread's job, unless there is none, or the given one is inside it. Both may be null. */
    static Caller innermost(Caller ofThread) {
        Job job = CURRENT.get();
        return job == null ? ofThread : job.innermost(ofThread);
    }
}
