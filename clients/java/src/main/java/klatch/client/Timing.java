package klatch.client;

import static java.util.concurrent.TimeUnit.SECONDS;

/** A {@link Client}'s intervals and timeouts, in nanoseconds. Only tests use other values than the default. */
final class Timing {
    static final Timing DEFAULT =
            new Timing(SECONDS.toNanos(2), SECONDS.toNanos(3), SECONDS.toNanos(10), SECONDS.toNanos(13));

    /** The time between two rounds of probes. */
    final long interval;
    /**
     * The timeout for each of the two steps of an attempt or a probe: getting a connection, and getting the response.
     */
    final long attempt;
    /**
     * The timeout of a dial. It equals a node's own limit for a TLS handshake. Only one dial per address gets it at a
     * time, and a second one gets the shorter {@link #attempt}.
     */
    final long longDial;
    /**
     * How long a call waits for a lock. This is longer than a lock's TTL, so if the holder has crashed, its lock
     * expires before the call gives up.
     */
    final long lockWait;

    Timing(long interval, long attempt, long longDial, long lockWait) {
        this.interval = interval;
        this.attempt = attempt;
        this.longDial = longDial;
        this.lockWait = lockWait;
    }
}
