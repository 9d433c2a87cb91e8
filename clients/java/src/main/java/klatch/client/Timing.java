package klatch.client;

import static java.util.concurrent.TimeUnit.SECONDS;

/** The times of a {@link Client} that only tests change, in nanoseconds. */
final class Timing {
    static final Timing DEFAULT =
            new Timing(SECONDS.toNanos(2), SECONDS.toNanos(3), SECONDS.toNanos(10), SECONDS.toNanos(13));

    /** Between two rounds of probes. */
    final long interval;
    /** For each step of an attempt or a probe: getting a connection, and getting the response. */
    final long attempt;
    /** For one dial at a time. A node gives up on a handshake after the same time. */
    final long longDial;
    /** Longer than a lock's TTL, so that a failed holder causes only a delay. */
    final long lockWait;

    Timing(long interval, long attempt, long longDial, long lockWait) {
        this.interval = interval;
        this.attempt = attempt;
        this.longDial = longDial;
        this.lockWait = lockWait;
    }
}
