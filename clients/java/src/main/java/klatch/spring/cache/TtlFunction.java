package klatch.spring.cache;

import java.time.Duration;

/** A bean of this type chooses the TTL of single values, such as a token's from its expiry. It must be thread-safe. */
@FunctionalInterface
public interface TtlFunction {
    /**
     * Returns the TTL of a value that is about to be cached, or null for the cache's own TTL. Zero means no expiry,
     * as in Spring Data Redis. With a negative one, the value expires at once.
     *
     * @param value may be null
     */
    Duration getTimeToLive(String cache, Object key, Object value);
}
