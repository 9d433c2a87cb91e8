package klatch.cache;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/** An encoded value that is about to be cached. Its TTL runs from its creation. */
public final class Value {
    /** The largest value that an owner takes. */
    public static final int MAX_BYTES = 900 << 10;
    /** The nodes forget invalidations soon after this time. */
    public static final Duration MAX_TTL = Duration.ofDays(28);

    public final byte[] bytes;
    /** Another key whose deletion or write also removes this value, or null. */
    final String alias;

    private final long expires;

    /** "bytes" must not be empty. */
    public Value(byte[] bytes, Duration ttl, String alias) {
        this.bytes = bytes;
        this.alias = alias;
        expires = System.nanoTime() + (ttl.compareTo(MAX_TTL) < 0 ? ttl : MAX_TTL).toNanos();
    }

    public boolean isTooLarge() {
        return bytes.length > MAX_BYTES;
    }

    public boolean isExpired() {
        return System.nanoTime() - expires >= 0;
    }

    /** Returns at least 1, since a node refuses a lower TTL. */
    long millisLeft() {
        return Math.max(TimeUnit.NANOSECONDS.toMillis(expires - System.nanoTime()), 1);
    }
}
