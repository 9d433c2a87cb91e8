package klatch.spring.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.io.IOException;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import klatch.cache.Value;
import org.springframework.cache.concurrent.ConcurrentMapCache;
import org.springframework.cache.support.SimpleValueWrapper;

/**
 * A cache without a node, whose keys, values and TTLs are those of {@link KlatchCache}. Its map has a {@link Value} for
 * each key's text.
 */
@SuppressWarnings("PMD.MissingOverride") // Spring 5, against which this also compiles, has no "retrieve"
final class InMemoryCache extends ConcurrentMapCache {
    private final Encoder encoder;
    /** For each {@linkplain Keys#aliasesOf alias}, the texts of the keys that have it. */
    private final Map<String, Set<String>> aliases = new HashMap<>();
    /** A monitor for each key that is being loaded. */
    private final Map<String, Object> loads = new ConcurrentHashMap<>();

    InMemoryCache(String name, Encoder encoder) {
        super(name);
        this.encoder = encoder;
    }

    @Override
    protected Object lookup(Object key) {
        Value value = find(Keys.textOf(key));
        try {
            return value == null ? null : toStoreValue(encoder.decode(value.bytes));
        } catch (IOException e) {
            return null;
        }
    }

    private Value find(String text) {
        var value = (Value) getNativeCache().get(text);
        return value == null || value.isExpired() ? null : value;
    }

    @Override
    @SuppressWarnings("unchecked")
    public <T> T get(Object key, Callable<T> loader) {
        String text = Keys.textOf(key);
        Object monitor = loads.computeIfAbsent(text, ignored -> new Object());
        synchronized (monitor) {
            try {
                ValueWrapper found = get(key);
                return found != null ? (T) found.get() : keep(key, KlatchCache.load(key, loader));
            } finally {
                loads.remove(text, monitor);
            }
        }
    }

    private <T> T keep(Object key, T value) {
        store(key, encoder.encode(getName(), key, value, true));
        return value;
    }

    public CompletableFuture<?> retrieve(Object key) {
        return completedFuture(get(key));
    }

    @SuppressWarnings("unchecked")
    public <T> CompletableFuture<T> retrieve(Object key, Supplier<CompletableFuture<T>> loader) {
        ValueWrapper found = get(key);
        return found != null ? completedFuture((T) found.get()) : loader.get().thenApply(value -> keep(key, value));
    }

    @Override
    public void put(Object key, Object value) {
        store(key, encoder.encode(getName(), key, value, false));
    }

    private synchronized void store(Object key, Value value) {
        String text = Keys.textOf(key);
        remove(text);
        getNativeCache().put(text, value);
        for (String alias : Keys.aliasesOf(key)) {
            aliases.computeIfAbsent(alias, ignored -> new HashSet<>()).add(text);
        }
    }

    @Override
    public synchronized ValueWrapper putIfAbsent(Object key, Object object) {
        Value value = encoder.encode(getName(), key, object, false);
        Value existing = find(Keys.textOf(key));
        if (existing == null) {
            store(key, value);
            return null;
        }
        try {
            return new SimpleValueWrapper(encoder.decode(existing.bytes));
        } catch (IOException e) {
            throw KlatchCache.unreadable(getName(), e);
        }
    }

    @Override
    public void evict(Object key) {
        evictIfPresent(key);
    }

    @Override
    public synchronized boolean evictIfPresent(Object key) {
        boolean present = false;
        for (String text : Keys.evictedBy(key)) {
            present |= remove(text);
        }
        return present;
    }

    private boolean remove(String text) {
        boolean present = find(text) != null;
        getNativeCache().remove(text);
        aliases.getOrDefault(text, Set.of()).forEach(getNativeCache()::remove);
        aliases.remove(text);
        return present;
    }

    @Override
    public void clear() {
        invalidate();
    }

    @Override
    public synchronized boolean invalidate() {
        aliases.clear();
        super.invalidate();
        return false;
    }
}
