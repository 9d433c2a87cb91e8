package klatch.spring.cache;

import java.util.concurrent.Executor;
import java.util.concurrent.ThreadPoolExecutor;
import klatch.cache.Caches;
import klatch.client.Threads;
import klatch.client.TraceContext;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.cache.interceptor.CacheAspectSupport;
import org.springframework.cache.interceptor.CacheErrorHandler;
import org.springframework.cache.interceptor.SimpleCacheErrorHandler;
import org.springframework.util.ClassUtils;

/** Knows the {@link Caller} of each thread, and has the threads on which asynchronous callers go on after a wait. */
final class Callers implements AutoCloseable {
    static final boolean HAS_TRANSACTIONS = isPresent("org.springframework.transaction.TransactionManager");
    static final boolean HAS_REACTOR = isPresent("reactor.core.publisher.Mono");

    private static final int MAX_THREADS = 64;

    final Caches caches;

    private final ThreadLocal<Caller> current = new ThreadLocal<>();
    private final ObjectProvider<CacheAspectSupport> interceptors;
    private final ThreadPoolExecutor pool;

    Callers(Caches caches, ObjectProvider<CacheAspectSupport> interceptors, ClassLoader loader) {
        this.caches = caches;
        this.interceptors = interceptors;
        pool = Threads.pool(MAX_THREADS, Threads.named("klatch-cache-caller", loader));
        // A task that was dropped would leave its request without a response.
        pool.setRejectedExecutionHandler((task, full) -> task.run());
    }

    private static boolean isPresent(String className) {
        return ClassUtils.isPresent(className, Callers.class.getClassLoader());
    }

    /** Returns an executor whose tasks continue the trace of the thread that has called this method. */
    Executor executor() {
        TraceContext trace = caches.tracing.current();
        return task -> pool.execute(() -> trace.run(task));
    }

    /** Returns the application's handler, or Spring's default one. */
    CacheErrorHandler errorHandler() {
        CacheAspectSupport interceptor = interceptors.getIfUnique();
        return interceptor == null ? new SimpleCacheErrorHandler() : interceptor.getErrorHandler();
    }

    /** Returns the Caller of this thread, or null. */
    Caller current() {
        return CacheJobs.innermost(current.get());
    }

    /** Sets the Caller of this thread, which may be null, and returns the previous one. */
    Caller swap(Caller caller) {
        Caller previous = current.get();
        if (caller == null) {
            current.remove();
        } else {
            current.set(caller);
        }
        return previous;
    }

    /** Returns the transaction that a Caller's use of a cache on this thread belongs to, or null. */
    Transaction transactionOf(Caller caller) {
        Transaction transaction = caller.transaction;
        return transaction != null ? transaction : threadTransaction();
    }

    /** Returns the transaction of this thread, or null. */
    Transaction threadTransaction() {
        return HAS_TRANSACTIONS ? ThreadTransactions.current(this) : null;
    }

    @Override
    public void close() {
        pool.shutdown();
    }
}
