package klatch.client;

import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Creates the library's own threads. */
public final class Threads {
    private static final int MAX_QUEUED = 10_000;

    private Threads() {}

    /**
     * Returns a factory of daemon threads. They inherit neither their creator's class loader nor its thread locals,
     * which would keep a stopped application in memory.
     */
    public static ThreadFactory named(String name, ClassLoader loader) {
        return task -> {
            var thread = new Thread(null, task, name, 0, false);
            thread.setContextClassLoader(loader);
            thread.setDaemon(true);
            return thread;
        };
    }

    /** Returns a pool with a bounded queue, whose threads end when they are idle. */
    public static ThreadPoolExecutor pool(int size, ThreadFactory threads) {
        var pool = new ThreadPoolExecutor(
                size, size, 10, TimeUnit.SECONDS, new LinkedBlockingQueue<>(MAX_QUEUED), threads);
        pool.allowCoreThreadTimeOut(true);
        return pool;
    }
}
