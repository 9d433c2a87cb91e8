package klatch.spring.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.lang.reflect.Modifier;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.interceptor.CacheAspectSupport;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;

/**
 * The cache of the release between one that caches elsewhere, such as on Redis, and one that caches on klatch. It
 * returns no value, and evicts from both. A server that merely had no cache would evict from neither, so the servers of
 * the other release would show old values.
 */
@SuppressWarnings("PMD.MissingOverride") // Spring 5, against which this also compiles, has no "retrieve"
final class EvictOnlyCache implements Cache {
    /** Makes the application's own managers return such caches. The beans keep their types. */
    static final class Installer implements BeanPostProcessor, SmartInitializingSingleton {
        private final ObjectProvider<CacheAspectSupport> interceptors;
        private final Supplier<KlatchCacheManager> klatch;
        private final Set<Object> proxies =
                Collections.synchronizedSet(Collections.newSetFromMap(new IdentityHashMap<>()));

        Installer(ObjectProvider<CacheAspectSupport> interceptors, Supplier<KlatchCacheManager> klatch) {
            this.interceptors = interceptors;
            this.klatch = klatch;
        }

        @Override
        public void afterSingletonsInstantiated() {
            interceptors.ifUnique(interceptor -> {
                CacheManager manager = StartCheck.managerOf(interceptor.getCacheResolver());
                Assert.state(
                        manager == null || proxies.contains(manager),
                        "klatch.cache.evict-only cannot reach a CacheManager that is no bean. Add @Bean to the method that creates it");
            });
        }

        @Override
        public Object postProcessAfterInitialization(Object bean, String name) {
            if (!(bean instanceof CacheManager)) {
                return bean;
            }
            var proxy = new ProxyFactory(bean);
            proxy.setProxyTargetClass(
                    !Modifier.isFinal(ClassUtils.getUserClass(bean).getModifiers()));
            proxy.addAdvice((MethodInterceptor) invocation -> wrap(invocation.proceed()));
            Object wrapped = proxy.getProxy();
            proxies.add(wrapped);
            return wrapped;
        }

        private Object wrap(Object result) {
            if (!(result instanceof Cache) || result instanceof EvictOnlyCache) {
                return result;
            }
            return new EvictOnlyCache((Cache) result, klatch.get().getCache(((Cache) result).getName()));
        }
    }

    private final Cache former;
    private final KlatchCache klatch;

    EvictOnlyCache(Cache former, KlatchCache klatch) {
        this.former = former;
        this.klatch = klatch;
    }

    @Override
    public String getName() {
        return former.getName();
    }

    @Override
    public Object getNativeCache() {
        return former.getNativeCache();
    }

    @Override
    public ValueWrapper get(Object key) {
        return null;
    }

    @Override
    public <T> T get(Object key, Class<T> type) {
        return null;
    }

    @Override
    public <T> T get(Object key, Callable<T> loader) {
        return KlatchCache.load(key, loader);
    }

    public CompletableFuture<?> retrieve(Object key) {
        return completedFuture(null);
    }

    public <T> CompletableFuture<T> retrieve(Object key, Supplier<CompletableFuture<T>> loader) {
        return loader.get();
    }

    @Override
    public void put(Object key, Object value) {
        if (!klatch.isFill(key)) {
            evict(key);
        }
    }

    /** Leaves the decision to the former cache, so that a lock still excludes the other servers that use it. */
    @Override
    public ValueWrapper putIfAbsent(Object key, Object value) {
        return former.putIfAbsent(key, value);
    }

    @Override
    public void evict(Object key) {
        both(() -> former.evict(key), () -> klatch.evict(key));
    }

    @Override
    public boolean evictIfPresent(Object key) {
        try {
            return former.evictIfPresent(key);
        } finally {
            klatch.evict(key);
        }
    }

    @Override
    public void clear() {
        both(former::clear, klatch::clear);
    }

    @Override
    public boolean invalidate() {
        both(former::invalidate, klatch::clear);
        return false;
    }

    private static void both(Runnable first, Runnable second) {
        try {
            first.run();
        } finally {
            second.run();
        }
    }
}
