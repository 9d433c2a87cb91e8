package klatch.spring.cache;

import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName.Form;
import org.springframework.boot.context.properties.source.ConfigurationPropertySource;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.context.properties.source.IterableConfigurationPropertySource;
import org.springframework.core.env.Environment;
import org.springframework.util.Assert;

/**
 * The name of a property of one cache, such as klatch.cache.caches.prices.ttl. Spring Boot's binder would make the
 * cache's name a key of a map. But an environment variable has lost the case of "usersByLogin", and a name such as
 * "shop:prices" or "com.shop.User" its punctuation. So only letters and digits count, unless the name is in brackets.
 */
final class CacheLimit {
    private static final ConfigurationPropertyName ROOT = ConfigurationPropertyName.of("klatch.cache.caches");

    final ConfigurationPropertyName property;
    /** Whether the property is "ttl", and not "max-bytes". */
    final boolean isTtl;

    private final String cache;
    private final boolean isExact;

    private CacheLimit(ConfigurationPropertyName property) {
        this.property = property;
        int start = ROOT.getNumberOfElements();
        int end = property.getNumberOfElements() - 1;
        String last = property.getElement(end, Form.UNIFORM);
        if ("bytes".equals(last) && "max".equals(property.getElement(end - 1, Form.UNIFORM))) {
            last = "maxbytes"; // from …_MAX_BYTES
            end--;
        }
        isTtl = "ttl".equals(last);
        Assert.state(
                end > start && (isTtl || "maxbytes".equals(last)),
                "klatch's cache cannot honor the property " + property + ". A cache has a ttl and max-bytes");
        var name = new StringBuilder();
        for (int i = start; i < end; i++) {
            name.append(property.getElement(i, Form.ORIGINAL));
        }
        isExact = end == start + 1 && property.chop(end).isLastElementIndexed();
        cache = isExact ? name.toString() : simplify(name.toString());
    }

    /** Returns the properties that are set. Of two that match a cache, the earlier one wins. */
    static List<CacheLimit> all(Environment environment) {
        var limits = new ArrayList<CacheLimit>();
        for (ConfigurationPropertySource source : ConfigurationPropertySources.get(environment)) {
            if (source instanceof IterableConfigurationPropertySource) {
                ((IterableConfigurationPropertySource) source)
                        .filter(ROOT::isAncestorOf)
                        .forEach(name -> limits.add(new CacheLimit(name)));
            }
        }
        return limits;
    }

    boolean matches(String name) {
        return cache.equals(isExact ? name : simplify(name));
    }

    private static String simplify(String name) {
        return name.toLowerCase(Locale.ROOT).replaceAll("[^\\p{L}\\p{N}]", "");
    }
}
