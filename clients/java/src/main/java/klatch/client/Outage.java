package klatch.client;

import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.LongSupplier;

/**
 * Detects an outage in which calls should fail at once. Retries hide a restart, but in a longer outage they would
 * occupy the application's threads, until even pages without a session fail. docs/contributing/clients.md has the
 * rules, under "Failing fast". It is thread-safe. Times are in nanoseconds.
 */
final class Outage {
    /**
     * If {@link #probed} has not been called for this long, the process was probably suspended. The earlier probe
     * results are then too old to show an outage.
     */
    private static final long STALE_NANOS = TimeUnit.SECONDS.toNanos(10);

    private final long timeout;
    private final LongSupplier clock;

    private boolean unready;
    private long unreadySince;
    private long lastResult;

    private boolean writesFailing;
    private long lastWriteSuccess;
    private long lastWriteFailure;

    Outage(long timeout, LongSupplier clock) {
        this.timeout = timeout;
        this.clock = clock;
        lastResult = clock.getAsLong();
        lastWriteSuccess = lastResult;
    }

    /**
     * Records whether any address is ready. It is called when a probe ends, and when a round of probes starts. "began"
     * is the start of that probe or round, from which a new outage is counted.
     */
    synchronized void probed(long began, BooleanSupplier anyReady) {
        long now = clock.getAsLong();
        if (now - lastResult >= STALE_NANOS) {
            unreadySince = now;
        } else if (!unready) {
            unreadySince = began;
        }
        unready = !anyReady.getAsBoolean();
        lastResult = now;
    }

    /** Reports whether no address has been ready for as long as a call's timeout. */
    synchronized boolean isTotal() {
        long now = clock.getAsLong();
        return unready && now - unreadySince >= timeout && now - lastResult < STALE_NANOS;
    }

    /** Records a successful call. That ends an outage at once, without waiting for the next probe. */
    synchronized void succeeded(boolean write) {
        long now = clock.getAsLong();
        unreadySince = now;
        if (write) {
            writesFailing = false;
            lastWriteSuccess = now;
        }
    }

    synchronized void writeFailed(long began, boolean timedOut) {
        writesFailing = affectsWrites() || (timedOut && lastWriteSuccess - began <= 0);
        lastWriteFailure = clock.getAsLong();
    }

    /** Reports whether a write has used up its timeout, and writes have kept failing since. */
    synchronized boolean affectsWrites() {
        return writesFailing && clock.getAsLong() - lastWriteFailure < timeout;
    }
}
