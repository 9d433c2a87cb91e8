package klatch.spring.cache;

import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.Tags;
import io.micrometer.core.instrument.binder.MeterBinder;
import io.micrometer.core.instrument.binder.cache.CacheMeterBinder;
import org.springframework.beans.factory.ObjectProvider;

/**
 * Gives each cache Micrometer's standard meters, with the tags that Spring Boot adds for other managers. Spring Boot's
 * own registrar would miss the caches that are created after the start.
 */
final class CacheMeters implements MeterBinder {
    private final ObjectProvider<KlatchCacheManager> manager;

    CacheMeters(ObjectProvider<KlatchCacheManager> manager) {
        this.manager = manager;
    }

    @Override
    public void bindTo(MeterRegistry registry) {
        manager.ifAvailable(caches -> caches.observe(cache -> new Binder(cache).bindTo(registry)));
    }

    private static final class Binder extends CacheMeterBinder<KlatchCache> {
        private final KlatchCache cache;

        Binder(KlatchCache cache) {
            super(cache, cache.getName(), Tags.of("cache.manager", "klatch", "name", cache.getName()));
            this.cache = cache;
        }

        @Override
        protected Long size() {
            return cache.shared.localSize();
        }

        @Override
        protected long hitCount() {
            return cache.statistics.hits.sum();
        }

        @Override
        protected Long missCount() {
            return cache.statistics.misses.sum();
        }

        @Override
        protected Long evictionCount() {
            return cache.shared.localEvictions();
        }

        @Override
        protected long putCount() {
            return cache.statistics.puts.sum();
        }

        @Override
        protected void bindImplementationSpecificMetrics(MeterRegistry registry) {
            // The nodes have the other figures.
        }
    }
}
