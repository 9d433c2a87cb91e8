package klatch.client;

import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.LongSupplier;

/** Decides when retries would only occupy the application's threads. It is thread-safe. Times are in nanoseconds. */
final class Outage {
    /** Results this old say nothing, because the process was probably suspended. */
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

    /** Notes the end of a probe, or the start of a round. */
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

    /** Reports whether no address has been ready for the timeout. */
    synchronized boolean isTotal() {
        long now = clock.getAsLong();
        return unready && now - unreadySince >= timeout && now - lastResult < STALE_NANOS;
    }

    /** Notes a successful call, which may show a node's return before the next probe does. */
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
