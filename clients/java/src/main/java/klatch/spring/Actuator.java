package klatch.spring;

import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.util.Map;
import java.util.function.ToDoubleFunction;
import klatch.client.ClientHealth;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;

/** Reports {@link ClientHealth} through Spring Boot's Actuator and Micrometer, if the application has them. */
final class Actuator {
    private Actuator() {}

    /**
     * Returns the health status, which in an outage is UNAVAILABLE and not DOWN. DOWN would fail /actuator/health,
     * which many liveness checks use, and restarting the application would not help. UNAVAILABLE is not one of Spring
     * Boot's own statuses, so it does not affect the application's overall status.
     */
    private static String status(ClientHealth health) {
        if (health == null) {
            return "UNKNOWN";
        }
        return health.isAvailable() ? "UP" : "UNAVAILABLE";
    }

    private static Map<String, Object> details(ClientHealth health) {
        if (health == null) {
            return Map.of();
        }
        return Map.of(
                "available", health.isAvailable(),
                "nodes", health.getNodes(),
                "calls", health.getCalls(),
                "retries", health.getRetries(),
                "failures", health.getFailures());
    }

    @ConditionalOnClass(name = "org.springframework.boot.actuate.health.HealthIndicator")
    @ConditionalOnProperty(name = "management.health.klatch.enabled", matchIfMissing = true)
    static class Boot3 {
        @Bean
        HealthIndicator klatchHealthIndicator(HealthSource source) {
            return () -> {
                ClientHealth health = source.getHealth();
                return Health.status(status(health))
                        .withDetails(details(health))
                        .build();
            };
        }
    }

    @ConditionalOnClass(name = "org.springframework.boot.health.contributor.HealthIndicator")
    @ConditionalOnProperty(name = "management.health.klatch.enabled", matchIfMissing = true)
    static class Boot4 {
        @Bean
        org.springframework.boot.health.contributor.HealthIndicator klatchHealthContributor(HealthSource source) {
            return () -> {
                ClientHealth health = source.getHealth();
                return org.springframework.boot.health.contributor.Health.status(status(health))
                        .withDetails(details(health))
                        .build();
            };
        }
    }

    @ConditionalOnClass(name = "io.micrometer.core.instrument.binder.MeterBinder")
    static class Metrics {
        @Bean
        MeterBinder klatchMetrics(HealthSource source) {
            return registry -> {
                Gauge.builder("klatch.client.available", source, read(health -> health.isAvailable() ? 1 : 0))
                        .description("Whether some node is ready")
                        .register(registry);
                FunctionCounter.builder("klatch.client.calls", source, read(ClientHealth::getCalls))
                        .description("Calls to the cluster")
                        .register(registry);
                FunctionCounter.builder("klatch.client.retries", source, read(ClientHealth::getRetries))
                        .description("Attempts that followed a failed one")
                        .register(registry);
                FunctionCounter.builder("klatch.client.failures", source, read(ClientHealth::getFailures))
                        .description("Calls that the cluster did not serve")
                        .register(registry);
            };
        }

        private static ToDoubleFunction<HealthSource> read(ToDoubleFunction<ClientHealth> value) {
            return source -> source.getHealth() == null ? 0 : value.applyAsDouble(source.getHealth());
        }
    }
}
