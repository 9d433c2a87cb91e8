package klatch.spring.session;

import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import klatch.spring.RegistryCheck;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.security.core.session.ReactiveSessionRegistry;
import org.springframework.security.oauth2.client.oidc.server.session.ReactiveOidcSessionRegistry;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionRegistry;
import org.springframework.session.security.SpringSessionBackedReactiveSessionRegistry;
import org.springframework.session.security.SpringSessionBackedSessionRegistry;
import org.springframework.util.ClassUtils;

/**
 * Declares the beans for Spring Security's session registries. Each is in a class of its own, which Spring loads only
 * if the application has that part of Spring Security.
 */
final class Registries {
    private Registries() {}

    @Conditional({IsMissing.class, RegistryCheck.HasSpringsUsers.class})
    @Provides("org.springframework.security.core.session.SessionRegistry")
    static class Servlets {
        @Bean
        @Lazy // see RegistryCheck
        SpringSessionBackedSessionRegistry<KlatchSession> klatchSessionRegistry(Sessions sessions) {
            return new ServletRegistry(sessions);
        }
    }

    @Conditional({IsMissing.class, RegistryCheck.HasSpringsUsers.class})
    @Provides("org.springframework.security.core.session.ReactiveSessionRegistry")
    static class WebFlux {
        /**
         * Uses Spring's own registry, which ends a session with deleteById. That works because klatch's deleteById also
         * accepts the hash under which a session is listed.
         */
        @Bean
        ReactiveSessionRegistry klatchSessionRegistry(ReactiveKlatchSessionRepository repository) {
            return new SpringSessionBackedReactiveSessionRegistry<>(repository, repository);
        }
    }

    @Conditional(IsMissing.class)
    @Provides("org.springframework.security.oauth2.client.oidc.session.OidcSessionRegistry")
    static class OidcServlets {
        @Bean
        OidcSessionRegistry klatchOidcSessionRegistry(Sessions sessions) {
            return new ServletOidcRegistry(sessions);
        }
    }

    @Conditional(IsMissing.class)
    @Provides("org.springframework.security.oauth2.client.oidc.server.session.ReactiveOidcSessionRegistry")
    static class OidcWebFlux {
        @Bean
        ReactiveOidcSessionRegistry klatchOidcSessionRegistry(ReactiveKlatchSessionRepository repository) {
            return new ReactiveOidcRegistry(repository);
        }
    }

    /**
     * Names the interface that {@link IsMissing} looks for. Together, the two stand in for Spring Boot's
     * ConditionalOnMissingBean, because the registries must also work without Spring Boot.
     */
    @Retention(RetentionPolicy.RUNTIME)
    @interface Provides {
        String value();
    }

    /** Matches if the interface that {@link Provides} names is on the class path, but no bean implements it. */
    static final class IsMissing implements Condition {
        @Override
        public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
            String name = metadata.getAnnotations().get(Provides.class).getString("value");
            if (!ClassUtils.isPresent(name, context.getClassLoader())) {
                return false;
            }
            Class<?> type = ClassUtils.resolveClassName(name, context.getClassLoader());
            return context.getBeanFactory().getBeanNamesForType(type, true, false).length == 0;
        }
    }
}
