package klatch.cache;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** An encoded value that is about to be cached. Its TTL runs from its creation. */
public final class Value {
    /** The largest value that an owner takes: 8 MiB, and room for its encoding. */
    public static final int MAX_BYTES = (8 << 20) + 1024;
    /** The TTL of a value that does not expire. */
    public static final Duration MAX_TTL = Duration.ofDays(100 * 365);

    public final byte[] bytes;
    /** The few other keys whose deletion or write also removes this value. */
    final List<String> aliases;
    /** Whether a transaction writes the value by hand after its own clear, whose {@link ClearRepeat} must spare it. */
    final boolean followsClear;

    private final long expires;

    /** "bytes" must not be empty. */
    public Value(byte[] bytes, Duration ttl, List<String> aliases) {
        this.bytes = bytes;
        this.aliases = aliases;
        followsClear = false;
        expires = System.nanoTime() + (ttl.compareTo(MAX_TTL) < 0 ? ttl : MAX_TTL).toNanos();
    }

    private Value(Value original) {
        bytes = original.bytes;
        aliases = original.aliases;
        followsClear = true;
        expires = original.expires;
    }

    /** Returns this value with {@link #followsClear}. */
    public Value afterClear() {
        return new Value(this);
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
