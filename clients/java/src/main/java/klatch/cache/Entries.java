package klatch.cache;

import com.github.benmanes.caffeine.cache.Cache;
import com.github.benmanes.caffeine.cache.Caffeine;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.LongAdder;

/** The values that one cache keeps in this process. It is thread-safe. */
final class Entries {
    /** The approximate memory of an entry, without its key and value. */
    private static final int ENTRY_BYTES = 300;

    /** The reads that needed neither a load nor a call of their own. */
    final AtomicLong hits;
    /** The values that were dropped for lack of space. */
    final LongAdder evictions = new LongAdder();

    private final Caches caches;
    private final Cache<String, Entry> entries;

    Entries(Caches caches, String name, long maxBytes) {
        this.caches = caches;
        hits = caches.checks.hitsOf(name);
        entries = Caffeine.newBuilder()
                .maximumWeight(maxBytes)
                .weigher((String key, Entry entry) -> ENTRY_BYTES + 2 * key.length() + entry.bytes.length)
                .evictionListener((key, entry, cause) -> evictions.increment())
                .executor(Runnable::run) // evicts in the thread that adds, so that a flood cannot outrun the eviction
                .build();
    }

    /** Returns the entry of a key, or null unless a request with this check may use it. */
    Entry find(String key, Check check) {
        Entry entry = check.hasSucceeded() ? entries.getIfPresent(key) : null;
        if (entry == null) {
            return null;
        }
        if (entry.isExpired() || !isValid(entry)) {
            entries.asMap().remove(key, entry);
            return null;
        }
        hits.incrementAndGet();
        return entry;
    }

    /** Reports whether a key has an entry that a check may confirm. */
    boolean has(String key) {
        Entry entry = entries.policy().getIfPresentQuietly(key);
        return entry != null && !entry.isExpired() && isValid(entry);
    }

    /** Stores an entry if it is valid, and reports whether it is. */
    boolean keep(String key, Entry entry) {
        boolean valid = isValid(entry);
        if (valid) {
            entries.put(key, entry);
        }
        return valid;
    }

    void drop(String key) {
        entries.invalidate(key);
    }

    void drop(String key, Entry entry) {
        entries.asMap().remove(key, entry);
    }

    long size() {
        return entries.estimatedSize();
    }

    /**
     * Reports whether a request may use what an owner has returned for its own get, which was sent with these Purges. An
     * invalidation that has arrived since does not matter, because the request began before it.
     */
    boolean mayUse(List<String> scopes, Purges purges) {
        return purges == caches.checks.purges && !caches.invalidations.haveFailed(scopes);
    }

    /** Reports whether an entry has survived all invalidations that this process knows of. */
    boolean isValid(Entry entry) {
        Purges purges = caches.checks.purges;
        return purges != null && !caches.invalidations.haveFailed(entry.scopes) && purges.advance(entry);
    }
}
