package klatch.spring;

import klatch.tomcat.KlatchManager;
import org.apache.catalina.Context;
import org.apache.catalina.Lifecycle;
import org.apache.catalina.LifecycleListener;
import org.apache.catalina.util.StandardSessionIdGenerator;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.web.server.WebServerFactory;
import org.springframework.boot.web.server.WebServerFactoryCustomizer;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.util.ReflectionUtils;

/** Installs a {@link KlatchManager} in Spring Boot's Tomcat if the property {@code klatch.nodes} is set. */
@AutoConfiguration
@ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
@Conditional(KlatchAutoConfiguration.Enabled.class)
@Import({Actuator.Boot3.class, Actuator.Boot4.class, Actuator.Metrics.class})
public class KlatchAutoConfiguration {
    static final class Enabled implements Condition {
        @Override
        public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
            return !list(Binder.get(context.getEnvironment()), "klatch.nodes").isBlank();
        }
    }

    @Bean
    WebServerFactoryCustomizer<WebServerFactory> klatchSessions(Klatch klatch) {
        return factory -> {
            // The factory's class is in different packages in Spring Boot 3 and 4.
            var add = ReflectionUtils.findMethod(factory.getClass(), "addContextLifecycleListeners", (Class<?>[]) null);
            if (add == null) {
                throw new IllegalStateException("klatch.nodes is set, but the web server is not Tomcat");
            }
            LifecycleListener installer = event -> {
                if (event.getType().equals(Lifecycle.BEFORE_START_EVENT)) {
                    ((Context) event.getLifecycle()).setManager(klatch.manager);
                    klatch.manager.setSessionIdGenerator(new StandardSessionIdGenerator()); // in place of Boot's
                }
            };
            ReflectionUtils.invokeMethod(add, factory, (Object) new LifecycleListener[] {installer});
        };
    }

    @Bean
    Klatch klatch(Environment environment) {
        return new Klatch(newManager(Binder.get(environment)));
    }

    private static KlatchManager newManager(Binder binder) {
        var manager = new KlatchManager();
        manager.setNodes(list(binder, "klatch.nodes"));
        manager.setLockPaths(list(binder, "klatch.lock-paths"));
        binder.bind("spring.application.name", String.class).ifBound(manager::setApplication);
        binder.bind("klatch.application", String.class).ifBound(manager::setApplication);
        binder.bind("klatch.token", String.class).ifBound(manager::setToken);
        binder.bind("klatch.ca", String.class).ifBound(manager::setCa);
        binder.bind("klatch.discovery", String.class).ifBound(manager::setDiscovery);
        binder.bind("klatch.timeout", Integer.class).ifBound(manager::setTimeout);
        binder.bind("klatch.route", String.class).ifBound(manager::setRoute);
        binder.bind("klatch.user-attribute", String.class).ifBound(manager::setUserAttribute);
        binder.bind("klatch.serial-filter", String.class).ifBound(manager::setSerialFilter);
        binder.bind("klatch.cache-size", Integer.class).ifBound(manager::setCacheSize);
        binder.bind("klatch.session-attribute-name-filter", String.class)
                .ifBound(manager::setSessionAttributeNameFilter);
        binder.bind("klatch.request-uri-ignore-pattern", String.class).ifBound(manager::setRequestUriIgnorePattern);
        return manager;
    }

    private static String list(Binder binder, String name) {
        return String.join(",", binder.bind(name, String[].class).orElse(new String[0]));
    }
}
