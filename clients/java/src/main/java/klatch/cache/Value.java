package klatch.cache;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** An encoded value that is about to be cached. Its TTL runs from its creation. */
public final class Value {
    /** The largest value that an owner takes. */
    public static final int MAX_BYTES = 900 << 10;
    /** The nodes forget invalidations soon after this time. */
    public static final Duration MAX_TTL = Duration.ofDays(28);

    public final byte[] bytes;
    /** The few other keys whose deletion or write also removes this value. */
    final List<String> aliases;
    /** A tag that no other value has, for {@link SharedCache#revoke}, or null. */
    public final String tag;
    /** Whether a transaction writes the value by hand after its own clear, whose {@link ClearRepeat} must spare it. */
    final boolean followsClear;

    private final long expires;

    /** "bytes" must not be empty. */
    public Value(byte[] bytes, Duration ttl, List<String> aliases) {
        this.bytes = bytes;
        this.aliases = aliases;
        tag = null;
        followsClear = false;
        expires = System.nanoTime() + (ttl.compareTo(MAX_TTL) < 0 ? ttl : MAX_TTL).toNanos();
    }

    private Value(Value original, boolean followsClear) {
        bytes = original.bytes;
        aliases = original.aliases;
        tag = Scopes.random();
        this.followsClear = followsClear;
        expires = original.expires;
    }

    /** Returns this value with a {@link #tag}. */
    public Value revocable(boolean afterClear) {
        return new Value(this, afterClear);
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
