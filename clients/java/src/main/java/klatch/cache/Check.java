package klatch.cache;

import java.util.concurrent.CompletableFuture;

/** One call that asks a node what has been invalidated. It serves the requests that began before it was sent. */
public final class Check {
    /** Completes when the check has succeeded or failed. It never completes exceptionally. */
    final CompletableFuture<Void> done = new CompletableFuture<>();

    /** Checks are numbered in the order of sending. One that waits to be sent has the highest number. */
    volatile long serial = Long.MAX_VALUE;

    volatile long sentAt;
    /** When the check stops covering its requests. It is set before {@link #done} completes. */
    volatile long coversUntil;
    /** The Purges that have the response. It is null until then, and if the check has failed. */
    volatile Purges purges;

    volatile long epoch;
    /** Why the check has failed. It is null if it has succeeded, or was never sent. */
    volatile RuntimeException error;

    Check() {}

    boolean hasSucceeded() {
        return purges != null;
    }
}
