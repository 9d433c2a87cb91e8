package klatch.cache;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;

/** One question to a node about what has been invalidated. It serves the requests that began before it was sent. */
public final class Check {
    /** Completes when the check has succeeded or failed. It never completes exceptionally. */
    final CompletableFuture<Void> done = new CompletableFuture<>();

    /** The Checks that have numbered this one, or null. */
    volatile Checks sender;
    /** Checks are numbered in the order of sending. One that waits to be sent has the highest number. */
    volatile long serial = Long.MAX_VALUE;
    /**
     * The check's requests accept what is loaded after any check from this number on. It is the check's own number,
     * unless a write or the request for a lock has carried it. What is loaded during such a call may be too old.
     */
    volatile long barrier = Long.MAX_VALUE;

    volatile long sentAt;
    /** When the check stops covering its requests. It is set before {@link #done} completes. */
    volatile long coversUntil;
    /** The Purges that have the response. It is null until then, and if the check has failed. */
    volatile Purges purges;

    volatile long epoch;

    private final AtomicBoolean ended = new AtomicBoolean();

    Check() {}

    boolean hasSucceeded() {
        return purges != null;
    }

    /** Reports whether the check has succeeded, and whether its epoch is one of these Purges, which may be null. */
    boolean isIn(Purges given) {
        return given != null && given.equals(purges);
    }

    /**
     * Ends the check. "result" is null if it has failed. Only the first call counts: a request that has gone on without
     * its check may have read data that is older than the late response.
     */
    Check end(Purges result, long resultEpoch, long coverNanos) {
        if (ended.compareAndSet(false, true)) {
            coversUntil = System.nanoTime() + coverNanos;
            epoch = resultEpoch;
            purges = result;
            done.complete(null);
        }
        return this;
    }

    /** Gives this check the result of one that was sent no earlier, and has ended. */
    void endLike(Check other) {
        end(other.purges, other.epoch, other.coversUntil - System.nanoTime());
    }
}
