package klatch.spring.cache;

import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import klatch.cache.SharedCache;
import org.springframework.cache.CacheManager;

/** Creates each cache at its first use. */
final class KlatchCacheManager implements CacheManager {
    private final Callers callers;
    private final CacheProperties properties;
    private final Encoder encoder;
    private final Map<String, KlatchCache> caches = new ConcurrentHashMap<>();
    private final List<Consumer<KlatchCache>> observers = new ArrayList<>();

    KlatchCacheManager(Callers callers, CacheProperties properties, Encoder encoder) {
        this.callers = callers;
        this.properties = properties;
        this.encoder = encoder;
        properties.names().forEach(this::getCache);
    }

    /**
     * Spring's interceptor calls this for each call of a method. An asynchronous method's put may come on any thread,
     * so the result remembers the Caller.
     */
    @Override
    public KlatchCache getCache(String name) {
        KlatchCache cache = caches.get(name);
        if (cache == null) {
            cache = create(name);
        }
        Caller caller = callers.current();
        return caller == null || caller == caller.web ? cache : new KlatchCache(cache, caller);
    }

    private synchronized KlatchCache create(String name) {
        KlatchCache cache = caches.get(name);
        if (cache == null) {
            SharedCache shared = callers.caches.create(name, properties.maxBytes(name), encoder);
            cache = new KlatchCache(name, shared, encoder, callers, properties.ignoresErrors);
            caches.put(name, cache);
            for (Consumer<KlatchCache> observer : observers) {
                observer.accept(cache);
            }
        }
        return cache;
    }

    /** Passes each present and future cache to an observer. */
    synchronized void observe(Consumer<KlatchCache> observer) {
        observers.add(observer);
        caches.values().forEach(observer);
    }

    @Override
    public Collection<String> getCacheNames() {
        return Collections.unmodifiableSet(caches.keySet());
    }
}
