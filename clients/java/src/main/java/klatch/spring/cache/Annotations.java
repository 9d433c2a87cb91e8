package klatch.spring.cache;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import klatch.cache.Check;
import klatch.cache.Lookup;
import klatch.cache.SharedCache;

/**
 * What Spring's interceptor does for one call of an annotated method. It tells the put of {@code @Cacheable} from that of
 * {@code @CachePut}. It is thread-safe.
 */
final class Annotations {
    /** The last check from before the method could change its data. It is null unless it has a {@code @CachePut}. */
    volatile Check beforeChange;
    /** Completes when {@link #beforeChange} is final. */
    volatile CompletableFuture<Void> checked = CompletableFuture.completedFuture(null);
    /** The thread that is running the interceptor, and not the method's body, or null. */
    volatile Thread interceptor;

    private final Map<List<Object>, Lookup> misses = new HashMap<>(2);
    private String lastMissed;

    boolean isIntercepting() {
        return Thread.currentThread().equals(interceptor);
    }

    synchronized void missed(SharedCache cache, String key, Lookup miss) {
        misses.put(List.of(cache, key), miss);
        lastMissed = key;
    }

    /** Reports whether the interceptor may still put a key, as it does for a Flux whose subscriber has cancelled. */
    synchronized boolean isLoading(String key) {
        return key.equals(lastMissed);
    }

    /** Notes that the interceptor will put nothing more. */
    synchronized void finish() {
        lastMissed = null;
    }

    /**
     * Returns the miss for which the interceptor puts a value, or null if it does so for {@code @CachePut}. Spring may not
     * have read that key: it reads only the first cache of an asynchronous method, and a method may change its argument.
     * Nothing then shows that the key's value is not private.
     */
    synchronized Lookup takeMiss(SharedCache cache, String key) {
        Lookup miss = misses.remove(List.of(cache, key));
        return miss == null && beforeChange == null ? Lookup.PRIVATE_MISS : miss;
    }
}
