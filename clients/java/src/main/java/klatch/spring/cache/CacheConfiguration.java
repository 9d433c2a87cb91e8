package klatch.spring.cache;

import io.micrometer.core.instrument.binder.MeterBinder;
import klatch.spring.HealthSource;
import klatch.spring.Settings;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.cache.concurrent.ConcurrentMapCacheManager;
import org.springframework.cache.interceptor.CacheAspectSupport;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.ImportSelector;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.util.Assert;
import org.springframework.util.function.SingletonSupplier;

/** Chooses the beans of {@link KlatchCacheAutoConfiguration}. */
final class CacheConfiguration implements ImportSelector {
    private final Settings settings;

    CacheConfiguration(Environment environment) {
        settings = new Settings(environment);
    }

    @Override
    public String[] selectImports(AnnotationMetadata metadata) {
        if (!settings.providesCaches()) {
            var names = settings.names(ConfigurationPropertyName.of("klatch.cache"));
            Assert.state(
                    names.isEmpty() || settings.text("klatch.cache.enabled") != null,
                    "klatch.cache.enabled is not set, so " + names + " would be ignored");
            if (Boolean.TRUE.equals(settings.value("klatch.cache.enabled", Boolean.class))) {
                StartCheck.report("the cache is off, because spring.cache.type is none. Remove that property to cache");
            }
            return new String[0];
        }
        boolean hasNoNode = settings.isOff("klatch.enabled") || settings.isInMemory();
        boolean evictsOnly = Boolean.TRUE.equals(settings.value("klatch.cache.evict-only", Boolean.class));
        if (hasNoNode) {
            return evictsOnly ? new String[0] : new String[] {InMemory.class.getName()};
        }
        return new String[] {
            (evictsOnly ? EvictOnly.class : Shared.class).getName(),
            Connection.class.getName(),
            // Loading one of these classes fails without its web framework, before Spring could look at its condition.
            RequestFilters.class.getName() + "$Servlets",
            RequestFilters.class.getName() + "$WebFlux"
        };
    }

    private static Encoder encoder(ApplicationContext application, CacheProperties properties) {
        String filter = new Settings(application.getEnvironment()).text("klatch.serial-filter");
        return new Encoder(
                properties,
                new SerialCodec(filter, application.getClassLoader()),
                application.getBeanProvider(CacheSerializer.class).getIfAvailable(),
                application.getBeanProvider(TtlFunction.class).getIfAvailable());
    }

    static class InMemory {
        @Bean
        ConcurrentMapCacheManager klatchCacheManager(ApplicationContext application) {
            return new InMemoryCacheManager(encoder(application, new CacheProperties(application.getEnvironment())));
        }

        @Bean
        StartCheck klatchCacheStartCheck(ConfigurableListableBeanFactory beans, Environment environment) {
            return new StartCheck(beans, new CacheProperties(environment), false);
        }
    }

    @Import(Meters.class)
    static class Shared {
        @Bean
        KlatchCacheManager klatchCacheManager(Callers callers, ApplicationContext application) {
            CacheProperties.refuseThoseOfOtherCaches(application.getEnvironment());
            var properties = new CacheProperties(application.getEnvironment());
            return new KlatchCacheManager(callers, properties, encoder(application, properties));
        }

        @Bean
        StartCheck klatchCacheStartCheck(ConfigurableListableBeanFactory beans, Environment environment) {
            return new StartCheck(beans, new CacheProperties(environment), true);
        }
    }

    @ConditionalOnClass(name = "io.micrometer.core.instrument.binder.MeterBinder")
    static class Meters {
        @Bean
        MeterBinder klatchCacheMeters(ObjectProvider<KlatchCacheManager> manager) {
            return new CacheMeters(manager);
        }
    }

    /** Has no CacheManager bean, so that Spring Boot still creates the application's former one. */
    static class EvictOnly {
        @Bean
        static EvictOnlyCache.Installer klatchCacheEvictOnlyInstaller(ApplicationContext application) {
            var properties = new CacheProperties(application.getEnvironment());
            return new EvictOnlyCache.Installer(
                    application.getBeanProvider(CacheAspectSupport.class),
                    SingletonSupplier.of(() -> new KlatchCacheManager(
                            application.getBean(Callers.class), properties, encoder(application, properties))));
        }
    }

    static class Connection {
        @Bean
        Cluster klatchCacheCluster(Environment environment, ObjectProvider<HealthSource> sessions) {
            return new Cluster(new Settings(environment), sessions.getIfAvailable());
        }

        @Bean
        Callers klatchCacheCallers(Cluster cluster, ApplicationContext application) {
            return new Callers(
                    cluster.caches,
                    application.getBeanProvider(CacheAspectSupport.class),
                    application.getClassLoader());
        }

        @Bean
        static CallerAdvice.Installer klatchCacheAdviceInstaller(ObjectProvider<Callers> callers) {
            return new CallerAdvice.Installer(callers);
        }
    }
}
