package klatch.spring.cache;

import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Supplier;
import klatch.cache.Blocking;
import klatch.cache.Request;

/** Whoever uses a cache: a web request, or one call of a method with a cache annotation. It is thread-safe. */
final class Caller {
    /** A method that returns a publisher gets another one at each subscription. */
    volatile Request request;
    /** The Caller of the surrounding web request, which may be this one. It is null outside a request. */
    final Caller web;
    /** It stays empty unless the Caller is the call of a method. */
    final Annotations annotations = new Annotations();

    volatile Loads loads = Loads.NONE;
    /** The transaction that surrounds an asynchronous call, whose put may come on any thread. It may be null. */
    volatile Transaction transaction;
    /** What {@link #whenSubscribed} waits for, or null. */
    volatile CompletableFuture<Void> subscription;
    /** Collects the arguments of {@link #repeatInLaterTransaction} while a method builds its publisher, or is null. */
    volatile Queue<Consumer<Transaction>> earlyWrites;

    /** Whether the method returns a future or a publisher. It may run on an event loop, so it must not block. */
    private final boolean async;
    /** Completes when all writes so far have ended. It fails if one of them has. */
    private CompletableFuture<Void> writes = CompletableFuture.completedFuture(null);

    private volatile boolean ended;

    /** Creates the Caller of a web request or a job. */
    Caller(Request request) {
        this.request = request;
        web = this;
        async = false;
    }

    /** Creates the Caller of a method. "outer" is the Caller that it is called from, or null. */
    Caller(Caller outer, boolean async) {
        this.async = async;
        web = outer == null ? null : outer.web;
        request = requestOf(web);
        if (outer != null) {
            writes = outer.afterWrites(); // so that the method sees what its caller has just evicted
            loads = outer.loads;
        }
    }

    /**
     * Makes this job continue the work of another Caller, which may be null. The job may use what the other has read, or
     * put what the other has missed, so they share a Request.
     */
    void continueFrom(Caller outer) {
        if (outer != null) {
            request = outer.web == outer ? requestOf(outer) : outer.request;
            request.checkAgain();
            loads = outer.loads;
        }
    }

    /** Returns the Caller of a load function that this one has passed to a cache. */
    Caller forLoad() {
        var load = new Caller(this, false);
        load.request = request;
        load.transaction = transaction;
        load.end(); // a cache that the function gets, and stores in a field, must not remember this request
        return load;
    }

    /** Reports whether this thread is in Spring's interceptor, for a method whose puts all come on this thread. */
    boolean isInterceptingBlockingCall() {
        return !async && annotations.isIntercepting();
    }

    private static Request requestOf(Caller web) {
        if (web == null) {
            return new Request();
        }
        return web.ended ? web.request.afterEnd() : web.request;
    }

    /** Continues the call of a method for a subscriber, in its web request and transaction. Both may be null. */
    void resume(Caller web, Transaction transaction) {
        request = requestOf(web);
        this.transaction = transaction;
        ended = false;
    }

    /** Starts a read. If it is for a publisher, it waits for the subscriber, who has the request and the transaction. */
    <T> CompletableFuture<T> whenSubscribed(Supplier<CompletableFuture<T>> read) {
        CompletableFuture<Void> awaited = subscription;
        return awaited == null ? read.get() : awaited.thenCompose(ignored -> read.get());
    }

    /**
     * Notes an eviction for the transaction of a subscriber that is still to come. An eviction before the subscription,
     * as with beforeInvocation, would otherwise let another request cache the old row again before the commit.
     */
    void repeatInLaterTransaction(Consumer<Transaction> eviction) {
        Queue<Consumer<Transaction>> early = earlyWrites;
        if (early != null) {
            early.add(eviction);
        }
    }

    /** Marks the end of the request or the call. Work that outlives a request must not rely on its check. */
    void end() {
        ended = true;
    }

    boolean hasEnded() {
        return ended;
    }

    /**
     * Performs an invalidation or a put. Spring's methods for those return no future, so for an asynchronous method,
     * this only queues the write. {@link CallerAdvice} then holds back the method's result until {@link #takeWrites} is done.
     */
    void write(Supplier<CompletableFuture<?>> write) {
        synchronized (this) {
            if (async) {
                writes = CompletableFuture.allOf(writes, afterWrites().thenCompose(ignored -> write.get()));
                return;
            }
        }
        Blocking.join(write.get());
    }

    /** Returns the outcome of the writes so far. It reports a failure only once, so that a retry can succeed. */
    synchronized CompletableFuture<Void> takeWrites() {
        CompletableFuture<Void> taken = writes;
        writes = afterWrites();
        return taken;
    }

    /** Returns a future that completes when all writes so far have ended. It never fails. */
    synchronized CompletableFuture<Void> afterWrites() {
        return writes.exceptionally(error -> null);
    }
}
