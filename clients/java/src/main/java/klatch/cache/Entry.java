package klatch.cache;

import java.util.List;
import java.util.concurrent.TimeUnit;

/** A value in its encoded form, with what is needed to tell whether it is still valid. */
final class Entry {
    final byte[] bytes;
    /** The scopes whose invalidation makes the value outdated. */
    final List<String> scopes;
    /** The only Purges that can judge {@link #epoch}. It is null if the value must not be kept. */
    final Purges purges;
    /** The latest epoch at which the value is known to have been valid. It is guarded by {@link #purges}. */
    long epoch;

    private final long expires;

    Entry(byte[] bytes, List<String> scopes, Purges purges, long epoch, long ttlMillis) {
        this.bytes = bytes;
        this.scopes = scopes;
        this.purges = purges;
        this.epoch = epoch;
        expires = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(ttlMillis);
    }

    boolean isExpired() {
        return System.nanoTime() - expires >= 0;
    }
}
