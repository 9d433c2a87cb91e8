package klatch.manager;

import java.lang.System.Logger.Level;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;

/**
 * Limits how many of an application's requests wait for locks and turns at once. It is thread-safe.
 *
 * <p>A request occupies one of the container's threads while it waits. A visitor could hold his session's lock with one slow
 * request, and send a few hundred more. The waiting requests would occupy all threads, so that nobody else would be
 * served. An asynchronous lock holder would not even get a thread on which to finish and release the lock.
 */
final class LockWaiters {
    /**
     * At least this many requests may wait for locks at once, however few threads there are. One page may send dozens
     * of requests to locked paths, and none of them should be refused.
     */
    private static final int MIN_LIMIT = 64;

    private final SharedManager manager;
    private final AtomicInteger count = new AtomicInteger();
    private final AtomicInteger forTurns = new AtomicInteger();
    private final AtomicLong refusals = new AtomicLong();

    LockWaiters(SharedManager manager) {
        this.manager = manager;
    }

    /** Makes a call that waits for a lock. If too many requests are waiting already, it returns the refusal. */
    <T> T await(int workers, Supplier<T> call, T refusal) {
        int limit = Math.max(MIN_LIMIT, workers / 2);
        if (count.getAndUpdate(waiting -> waiting < limit ? waiting + 1 : waiting) < limit) {
            try {
                return call.get();
            } finally {
                count.decrementAndGet();
            }
        }
        if (refusals.getAndIncrement() == 0) {
            String message =
                    "klatch: %d requests are waiting for session locks, so further ones that find their session"
                            + " locked fail at once. List slow requests in noLockPaths, or raise %s";
            manager.log(Level.WARNING, String.format(message, limit, manager.nameOf("maxThreads")), null);
        }
        return refusal;
    }

    /**
     * Makes a call that waits for a turn. It returns null if half of the workers are waiting for locks or turns. These
     * waits do not count in {@link #await}, because a request that may not wait for its lock fails.
     */
    <T> T awaitTurn(int workers, Supplier<T> call) {
        try {
            return forTurns.incrementAndGet() + count.get() <= workers / 2 ? call.get() : null;
        } finally {
            forTurns.decrementAndGet();
        }
    }

    /** Returns how many requests have not been allowed to wait so far. */
    long refusals() {
        return refusals.get();
    }
}
