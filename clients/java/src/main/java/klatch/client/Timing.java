package klatch.client;

import static java.util.concurrent.TimeUnit.SECONDS;

/** The times of a {@link Client} that only tests change, in nanoseconds. */
final class Timing {
    static final Timing DEFAULT =
            new Timing(SECONDS.toNanos(2), SECONDS.toNanos(3), SECONDS.toNanos(10), SECONDS.toNanos(13));

    /** The time between two rounds of probes. */
    final long interval;
    /**
     * The timeout for each of the two steps of an attempt or a probe: getting a connection, and getting the response.
     */
    final long attempt;
    /** The longer timeout that one dial at a time gets. A node gives up on a TLS handshake after the same time. */
    final long longDial;
    /**
     * How long a call waits for a lock. That is longer than a lock's TTL, so a holder that has crashed only delays it.
     */
    final long lockWait;

    Timing(long interval, long attempt, long longDial, long lockWait) {
        this.interval = interval;
        this.attempt = attempt;
        this.longDial = longDial;
        this.lockWait = lockWait;
    }
}
