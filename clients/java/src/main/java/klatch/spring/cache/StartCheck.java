package klatch.spring.cache;

import java.lang.System.Logger.Level;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.function.BiConsumer;
import java.util.stream.Stream;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.beans.factory.NoSuchBeanDefinitionException;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.annotation.BeanFactoryAnnotationUtils;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.cache.CacheManager;
import org.springframework.cache.interceptor.AbstractCacheResolver;
import org.springframework.cache.interceptor.CacheAspectSupport;
import org.springframework.cache.interceptor.CacheEvictOperation;
import org.springframework.cache.interceptor.CacheOperation;
import org.springframework.cache.interceptor.CacheOperationSource;
import org.springframework.cache.interceptor.CacheResolver;
import org.springframework.core.ResolvableType;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Reads the application's cache annotations at the start, and reports all at once what would otherwise fail one page at
 * a time, or never reach klatch. It also creates the annotations' caches, so that the actuator lists them.
 */
final class StartCheck implements SmartInitializingSingleton {
    private static final String BEAN = "klatchCacheManager";
    private static final List<String> REDIS_SETTINGS = List.of(
            "org.springframework.data.redis.cache.RedisCacheConfiguration",
            "org.springframework.boot.autoconfigure.cache.RedisCacheManagerBuilderCustomizer",
            "org.springframework.boot.cache.autoconfigure.RedisCacheManagerBuilderCustomizer");

    private final ConfigurableListableBeanFactory beans;
    private final CacheProperties properties;
    /** Whether there is a node. A test without one may well replace the manager. */
    private final boolean isShared;

    private final Set<String> problems = new TreeSet<>();
    private final SerializableTypes types = new SerializableTypes();
    /** The caches that annotations keep in other managers, by the manager's class. */
    private final Map<String, Set<String>> elsewhere = new TreeMap<>();
    /** The caches that annotations name, except those. */
    private final Set<String> names = new TreeSet<>();

    private boolean mayBeUsed;

    StartCheck(ConfigurableListableBeanFactory beans, CacheProperties properties, boolean isShared) {
        this.beans = beans;
        this.properties = properties;
        this.isShared = isShared;
    }

    @Override
    public void afterSingletonsInstantiated() {
        CacheManager klatch = beans.getBean(BEAN, CacheManager.class);
        CacheAspectSupport interceptor =
                beans.getBeanProvider(CacheAspectSupport.class).getIfUnique();
        CacheManager standard = defaultManager(interceptor == null ? null : interceptor.getCacheResolver());
        if (interceptor != null) {
            forEachOperation(
                    interceptor.getCacheOperationSource(),
                    (use, operation) -> examine(use, operation, managerOf(use, operation, standard), klatch));
        }
        if (isShared) {
            reportOtherManagers(klatch, standard);
            reportRedisSettings(klatch);
        }
        reportTypes();
        Assert.state(problems.isEmpty(), () -> "klatch's cache cannot start:\n- " + String.join("\n- ", problems));

        names.addAll(klatch.getCacheNames());
        List<String> unmatched = properties.unmatched(names);
        if (!unmatched.isEmpty()) {
            report("the properties " + unmatched + " match none of the caches " + names
                    + ". They apply only if your code creates such a cache");
        }
    }

    /** Returns the manager of the annotations that name none, or null if that is unknown. The resolver may be null. */
    private CacheManager defaultManager(CacheResolver resolver) {
        return resolver == null ? beans.getBeanProvider(CacheManager.class).getIfUnique() : managerOf(resolver);
    }

    /** Returns the manager of a resolver, or null if that is unknown. */
    static CacheManager managerOf(Object resolver) {
        return resolver instanceof AbstractCacheResolver ? ((AbstractCacheResolver) resolver).getCacheManager() : null;
    }

    /** Returns the manager of an annotation, or null if that is unknown. */
    private CacheManager managerOf(Use use, CacheOperation operation, CacheManager standard) {
        if (!operation.getCacheResolver().isEmpty()) {
            return managerOf(beans.getSingleton(operation.getCacheResolver()));
        }
        if (operation.getCacheManager().isEmpty()) {
            return standard;
        }
        try {
            return BeanFactoryAnnotationUtils.qualifiedBeanOfType(
                    beans, CacheManager.class, operation.getCacheManager());
        } catch (NoSuchBeanDefinitionException e) {
            problems.add(use + " names the cacheManager \"" + operation.getCacheManager()
                    + "\", which is no bean. Remove that attribute");
            return null;
        }
    }

    private void examine(Use use, CacheOperation operation, CacheManager manager, CacheManager klatch) {
        if (manager != null && !klatch.equals(manager) && !wrapsKlatch(manager)) {
            elsewhere
                    .computeIfAbsent(ClassUtils.getUserClass(manager).getSimpleName(), ignored -> new TreeSet<>())
                    .addAll(operation.getCacheNames());
            return;
        }
        mayBeUsed = true;
        names.addAll(operation.getCacheNames());
        if (klatch.equals(manager)) {
            operation.getCacheNames().forEach(klatch::getCache);
            if (!(operation instanceof CacheEvictOperation)) {
                types.addResult(use.toString(), ResolvableType.forMethodReturnType(use.method, use.type));
            }
        }
    }

    /** Reports whether a manager's bean has got klatch's, as a TransactionAwareCacheManagerProxy does. */
    private boolean wrapsKlatch(CacheManager manager) {
        return Stream.of(beans.getDependentBeans(BEAN)).anyMatch(name -> manager.equals(beans.getSingleton(name)));
    }

    /** Reports whether one of the application's own beans has got klatch's manager. */
    private boolean isInjected() {
        return Stream.of(beans.getDependentBeans(BEAN))
                .filter(beans::containsBean)
                .map(beans::getType)
                .anyMatch(type ->
                        type == null || !type.getName().matches("(org.springframework.boot|klatch.spring)\\..*"));
    }

    private void reportOtherManagers(CacheManager klatch, CacheManager standard) {
        if (elsewhere.isEmpty()) {
            if (!mayBeUsed && standard != null && !klatch.equals(standard) && !isInjected()) {
                report("the application's primary CacheManager is not klatch's, but a "
                        + standard.getClass().getName() + ". Remove that bean");
            }
        } else if (mayBeUsed || isInjected()) {
            report("these caches stay in the application's own managers: " + elsewhere);
        } else {
            problems.add("No annotation uses klatch, because the application's own managers have all caches: "
                    + elsewhere + ". Remove those CacheManager beans, or klatch.cache.enabled");
        }
    }

    /** These beans may set a TTL, or a prefix that keeps tenants apart. Only a manager on Redis would use them. */
    private void reportRedisSettings(CacheManager klatch) {
        if (!beans.getBeansOfType(CacheManager.class).values().stream()
                .allMatch(own -> klatch.equals(own) || wrapsKlatch(own))) {
            return;
        }
        for (String name : REDIS_SETTINGS) {
            if (ClassUtils.isPresent(name, beans.getBeanClassLoader())) {
                Class<?> type = ClassUtils.resolveClassName(name, beans.getBeanClassLoader());
                for (String bean : beans.getBeanNamesForType(type, true, false)) {
                    problems.add("The bean " + bean + " is a " + type.getSimpleName() + ", which klatch would ignore. "
                            + "Move its TTLs to klatch.cache.ttl, its serializer to a CacheSerializer bean, and a prefix "
                            + "that depends on the request to a KeyGenerator. Then remove it");
                }
            }
        }
    }

    private void reportTypes() {
        if (beans.getBeanNamesForType(CacheSerializer.class).length > 0) {
            return;
        }
        problems.addAll(types.certain);
        if (problems.isEmpty()) {
            types.likely.forEach(StartCheck::report);
        } else {
            problems.addAll(types.likely);
        }
    }

    private void forEachOperation(CacheOperationSource source, BiConsumer<Use, CacheOperation> action) {
        var seen = new LinkedHashSet<Class<?>>();
        for (String name : beans.getBeanNamesForType(Object.class, true, false)) {
            Class<?> type = AutoProxyUtils.determineTargetClass(beans, name);
            if (type != null) { // a repository of Spring Data is a proxy without a class of its own
                seen.addAll(
                        Proxy.isProxyClass(type)
                                ? List.of(type.getInterfaces())
                                : List.of(ClassUtils.getUserClass(type)));
            }
        }
        for (Class<?> type : seen) {
            for (Method method : source.isCandidateClass(type) ? methodsOf(type) : List.<Method>of()) {
                Collection<CacheOperation> operations = source.getCacheOperations(method, type);
                if (operations != null && !method.isBridge()) {
                    operations.forEach(operation -> action.accept(new Use(type, method), operation));
                }
            }
        }
    }

    private static Collection<Method> methodsOf(Class<?> type) {
        try {
            var methods = new ArrayList<>(List.of(type.getMethods()));
            methods.addAll(List.of(ReflectionUtils.getUniqueDeclaredMethods(type)));
            return new LinkedHashSet<>(methods);
        } catch (NoClassDefFoundError | IllegalStateException e) {
            return List.of(); // a signature names a class of an optional library, so Spring cannot advise it either
        }
    }

    static void report(String message) {
        System.getLogger("klatch.spring.cache").log(Level.WARNING, "klatch: " + message);
    }

    /** An annotated method of a bean. */
    private static final class Use {
        final Class<?> type;
        final Method method;

        Use(Class<?> type, Method method) {
            this.type = type;
            this.method = method;
        }

        @Override
        public String toString() {
            return type.getSimpleName() + "." + method.getName();
        }
    }
}
