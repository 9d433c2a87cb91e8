package klatch.cache;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * One request's attempt to get a key's value, from its owner or from the load function. Other requests can wait for it.
 * It is thread-safe.
 */
final class Flight {
    /**
     * A slow load looks like a hung one. So after this term, a waiting request starts another flight. Each further term
     * is twice as long, up to {@link #MAX_TERM_MILLIS}. The owners do the same with their leases.
     */
    private static final long FIRST_TERM_MILLIS = 3_000;

    private static final long MAX_TERM_MILLIS = 60_000;

    /** The first check of the request that has started the flight. */
    final Check since;

    /** It is set when the flight has succeeded. */
    volatile Entry entry;
    /** Whether the owner has returned a private value, for which each waiting request must send its own get. */
    volatile boolean isPrivateHit;
    /** It is set when the load has failed. */
    volatile Throwable error;
    /** Whether the load's own request was interrupted or canceled, so that its error is not for the waiters. */
    volatile boolean canceled;

    private final long termMillis;
    private final long began = System.nanoTime();
    /** The waiting requests, each with the number of its first check. */
    private final List<Map.Entry<Long, CompletableFuture<Void>>> waiters = new ArrayList<>();

    /** "previous" is the key's flight that this one replaces, or null. */
    Flight(Check since, Flight previous) {
        this.since = since;
        boolean takesOver = previous != null && previous.isOverdue();
        termMillis = takesOver ? Math.min(2 * previous.termMillis, MAX_TERM_MILLIS) : FIRST_TERM_MILLIS;
    }

    boolean isOverdue() {
        return millisLeft() <= 0;
    }

    private long millisLeft() {
        return termMillis - TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - began);
    }

    /**
     * Reports whether the result will be new enough for a request with these checks, whatever is invalidated meanwhile.
     * That is so if the flight uses no data from before that request began, nor from before the epoch that the request
     * gives its own loads. A check that is sent later can reach its node earlier, and so have the lower epoch.
     */
    boolean satisfies(Check first, Check latest) {
        if (!since.equals(latest) && since.serial < latest.barrier) {
            return false;
        }
        return !first.hasSucceeded() || (since.isIn(first.purges) && since.epoch >= first.epoch);
    }

    /**
     * Returns a future that completes at the next {@link #wake}, or when the flight becomes overdue. "first" is the
     * waiting request's first check.
     */
    CompletableFuture<Void> await(Check first, Calls timer) {
        var woken = new CompletableFuture<Void>();
        boolean isFirstWaiter;
        synchronized (this) {
            if (entry != null || error != null) {
                return CompletableFuture.completedFuture(null);
            }
            isFirstWaiter = waiters.isEmpty();
            waiters.add(Map.entry(first.serial, woken));
        }
        if (isFirstWaiter) {
            timer.delay(millisLeft()).thenRun(this::wake);
        }
        return woken;
    }

    /**
     * Resumes the waiting requests, the newest first. If they need another flight, the newest thus starts it, and that
     * flight satisfies all the others.
     */
    void wake() {
        List<Map.Entry<Long, CompletableFuture<Void>>> woken;
        synchronized (this) {
            woken = new ArrayList<>(waiters);
            waiters.clear();
        }
        woken.sort(Map.Entry.comparingByKey(Comparator.reverseOrder()));
        woken.forEach(waiter -> waiter.getValue().complete(null));
    }
}
