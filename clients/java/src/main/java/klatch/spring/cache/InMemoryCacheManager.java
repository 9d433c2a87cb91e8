package klatch.spring.cache;

import org.springframework.cache.Cache;
import org.springframework.cache.concurrent.ConcurrentMapCacheManager;

/** For tests without a node. */
final class InMemoryCacheManager extends ConcurrentMapCacheManager {
    private final Encoder encoder;

    InMemoryCacheManager(Encoder encoder) {
        this.encoder = encoder;
    }

    @Override
    protected Cache createConcurrentMapCache(String name) {
        return new InMemoryCache(name, encoder);
    }
}
