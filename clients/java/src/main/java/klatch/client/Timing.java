package klatch.client;

import static java.util.concurrent.TimeUnit.SECONDS;

/** The times of a {@link Client} that only tests change, in nanoseconds. */
final class Timing {
    static final Timing DEFAULT = new Timing(SECONDS.toNanos(2), SECONDS.toNanos(3), SECONDS.toNanos(13));

    /** Between two rounds of probes. */
    final long interval;
    /** For an attempt or a probe. */
    final long attempt;
    /** Longer than a lock's TTL, so that a failed holder causes only a delay. */
    final long lockWait;

    Timing(long interval, long attempt, long lockWait) {
        this.interval = interval;
        this.attempt = attempt;
        this.lockWait = lockWait;
    }
}
