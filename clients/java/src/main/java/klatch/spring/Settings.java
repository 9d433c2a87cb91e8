package klatch.spring;

import java.beans.PropertyDescriptor;
import java.lang.reflect.Method;
import java.util.HashSet;
import java.util.Locale;
import java.util.Set;
import klatch.tomcat.KlatchManager;
import org.apache.catalina.Manager;
import org.springframework.beans.BeanUtils;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertySource;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.context.properties.source.IterableConfigurationPropertySource;
import org.springframework.core.env.Environment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.util.Assert;
import org.springframework.util.ReflectionUtils;

/** The properties under "klatch". Apart from "enabled", they are the attributes of the Manager element. */
final class Settings {
    private static final ConfigurationPropertyName ROOT = ConfigurationPropertyName.of("klatch");
    private static final Set<String> LISTS = Set.of("klatch.nodes", "klatch.lock-paths", "klatch.no-lock-paths");

    private final Environment environment;
    private final Binder binder;

    Settings(Environment environment) {
        this.environment = environment;
        this.binder = Binder.get(environment);
    }

    /** Reports whether klatch is to be used. It fails if properties would be ignored by mistake. */
    boolean areEnabled() {
        if (!binder.bind("klatch.enabled", Boolean.class).orElse(true)) {
            return false;
        }
        String nodes = text("klatch.nodes");
        if (nodes != null && !nodes.isBlank()) {
            return true;
        }
        Assert.state(
                names().isEmpty(),
                "klatch.nodes has no URL, so " + names() + " would be ignored. Set it, or klatch.enabled=false");
        return false;
    }

    /** Calls the manager's setters. It fails if a property has none. */
    void applyTo(KlatchManager manager) {
        manager.setApplication(text("spring.application.name"));
        Set<ConfigurationPropertyName> unknown = names();
        unknown.remove(ROOT.append("enabled"));
        for (PropertyDescriptor property : BeanUtils.getPropertyDescriptors(KlatchManager.class)) {
            Method setter = property.getWriteMethod();
            Class<?> type = property.getPropertyType();
            if (setter == null
                    || !Manager.class.isAssignableFrom(setter.getDeclaringClass())
                    || !BeanUtils.isSimpleValueType(type)) {
                continue;
            }
            String name =
                    "klatch." + property.getName().replaceAll("[A-Z]", "-$0").toLowerCase(Locale.ROOT);
            Object value =
                    type == String.class ? text(name) : binder.bind(name, type).orElse(null);
            if (value != null) {
                ReflectionUtils.invokeMethod(setter, manager, value);
                unknown.remove(ConfigurationPropertyName.of(name));
            }
        }
        Assert.state(unknown.isEmpty(), "klatch does not know the properties " + unknown);
    }

    /** Returns a string, or null. Lists may be written either way, and are joined by commas. */
    private String text(String name) {
        if (LISTS.contains(name)) {
            return binder.bind(name, String[].class)
                    .map(items -> String.join(",", items))
                    .orElse(null);
        }
        return binder.bind(name, String.class).orElse(null);
    }

    /** Returns the names that are set, but not by environment variables, which may be a node's or Kubernetes's. */
    private Set<ConfigurationPropertyName> names() {
        var names = new HashSet<ConfigurationPropertyName>();
        for (ConfigurationPropertySource source : ConfigurationPropertySources.get(environment)) {
            if (source instanceof IterableConfigurationPropertySource
                    && !(source.getUnderlyingSource() instanceof SystemEnvironmentPropertySource)) {
                ((IterableConfigurationPropertySource) source)
                        .filter(ROOT::isAncestorOf)
                        .forEach(name -> names.add(name.chop(2)));
            }
        }
        return names;
    }
}
