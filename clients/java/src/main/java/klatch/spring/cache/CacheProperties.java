package klatch.spring.cache;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import klatch.spring.Settings;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.convert.DurationUnit;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.core.env.Environment;
import org.springframework.util.Assert;
import org.springframework.util.unit.DataSize;

/** The properties under "klatch.cache". */
final class CacheProperties {
    private static final ConfigurationPropertyName SPRING_CACHE = ConfigurationPropertyName.of("spring.cache");
    private static final Bindable<Duration> SECONDS = Bindable.of(Duration.class)
            .withAnnotations(AnnotationUtils.synthesizeAnnotation(
                    Map.of("value", ChronoUnit.SECONDS), DurationUnit.class, null));

    /** Whether a hand-written read misses in an outage, and the put after its miss does not fail either. */
    final boolean ignoresErrors;

    /** It is null unless the application has set one. */
    private final Duration defaultTtl;

    private final long defaultMaxBytes;
    private final List<String> names;
    private final Map<CacheLimit, Duration> ttls = new LinkedHashMap<>();
    private final Map<CacheLimit, Long> sizes = new LinkedHashMap<>();
    /** By the name of each cache that has stored a value. */
    private final Map<String, Optional<Duration>> matchedTtls = new ConcurrentHashMap<>();

    /** Reads the properties, and ignores those of another cache, which a test or a move to klatch may still have. */
    CacheProperties(Environment environment) {
        Set<ConfigurationPropertyName> unknown =
                new Settings(environment).names(ConfigurationPropertyName.of("klatch.cache"));
        List.of("enabled", "application", "evict-only", "ignore-errors", "ttl", "max-bytes", "caches")
                .forEach(name -> unknown.remove(ConfigurationPropertyName.of("klatch.cache." + name)));
        refuse(unknown, "");
        Binder binder = Binder.get(environment);
        ignoresErrors = binder.bind("klatch.cache.ignore-errors", Boolean.class).orElse(false);
        defaultTtl = ttl(binder, ConfigurationPropertyName.of("klatch.cache.ttl"));
        defaultMaxBytes = maxBytes(binder, ConfigurationPropertyName.of("klatch.cache.max-bytes"));
        names = binder.bind("spring.cache.cache-names", Bindable.listOf(String.class))
                .orElse(List.of());
        for (CacheLimit limit : CacheLimit.all(environment)) {
            if (limit.isTtl) {
                ttls.put(limit, ttl(binder, limit.property));
            } else {
                sizes.put(limit, maxBytes(binder, limit.property));
            }
        }
    }

    private static Duration ttl(Binder binder, ConfigurationPropertyName property) {
        Duration ttl = binder.bind(property, SECONDS).orElse(null);
        Assert.state(ttl == null || ttl.toMillis() > 0, property + " must be positive");
        return ttl;
    }

    private static long maxBytes(Binder binder, ConfigurationPropertyName property) {
        DataSize size = binder.bind(property, Bindable.of(DataSize.class)).orElse(DataSize.ofMegabytes(64));
        Assert.state(size.toBytes() > 0, property + " must be positive");
        return size.toBytes();
    }

    /** Stops the start if a property under "spring.cache" would have no effect. */
    static void refuseThoseOfOtherCaches(Environment environment) {
        Set<ConfigurationPropertyName> unknown = new Settings(environment).names(SPRING_CACHE);
        unknown.remove(SPRING_CACHE.append("cache-names"));
        // There, a number without a unit means milliseconds. Copied as it is, it would mean seconds.
        String advice = Binder.get(environment)
                .bind("spring.cache.redis.time-to-live", Duration.class)
                .map(ttl -> ", and set klatch.cache.ttl=" + ttl.toMillis() + "ms")
                .orElse("");
        refuse(unknown, advice);
    }

    private static void refuse(Set<ConfigurationPropertyName> unknown, String advice) {
        Assert.state(
                unknown.isEmpty(), "klatch's cache cannot honor the properties " + unknown + ". Remove them" + advice);
    }

    /** Returns the caches that spring.cache.cache-names lists. */
    List<String> names() {
        return names;
    }

    /** Returns the TTL that the application has set for a cache. */
    Optional<Duration> ttl(String cache) {
        return matchedTtls.computeIfAbsent(cache, name -> Optional.ofNullable(match(ttls, name, defaultTtl)));
    }

    long maxBytes(String cache) {
        return match(sizes, cache, defaultMaxBytes);
    }

    private static <T> T match(Map<CacheLimit, T> limits, String cache, T otherwise) {
        return limits.keySet().stream()
                .filter(limit -> limit.matches(cache))
                .findFirst()
                .map(limits::get)
                .orElse(otherwise);
    }

    /** Returns the properties of single caches that apply to none of these. */
    List<String> unmatched(Collection<String> caches) {
        return Stream.concat(ttls.keySet().stream(), sizes.keySet().stream())
                .filter(limit -> caches.stream().noneMatch(limit::matches))
                .map(limit -> limit.property.toString())
                .distinct()
                .collect(Collectors.toList());
    }
}
