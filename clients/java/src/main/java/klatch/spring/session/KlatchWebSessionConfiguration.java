package klatch.spring.session;

import klatch.spring.RegistryCheck;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.util.Assert;
import org.springframework.web.server.session.WebSessionIdResolver;

/**
 * Keeps a WebFlux application's sessions in klatch. Without Spring Boot, import this class in place of an annotation
 * such as {@code @EnableRedisWebSession}. It reads {@code klatch.nodes}, {@code klatch.application} and the other
 * properties from the environment.
 */
@Configuration(proxyBeanMethods = false)
@Import({
    Compatibility.class,
    Sessions.class,
    Workers.class,
    ReactiveSockets.class,
    FailureFilter.class,
    Registries.WebFlux.class,
    Registries.OidcWebFlux.class,
    RegistryCheck.class
})
public class KlatchWebSessionConfiguration {
    @Bean
    ReactiveKlatchSessionRepository klatchSessionRepository(Sessions sessions, Workers workers) {
        for (String name : RepositorySettings.SERVLETS_ONLY) {
            Assert.state(
                    sessions.settings.get(name) == null,
                    "klatch cannot honor klatch." + name + " on WebFlux. For locks, use ReactiveSessionLock");
        }
        return new ReactiveKlatchSessionRepository(sessions, workers);
    }

    @Bean
    @Conditional(Compatibility.NameIsFree.class)
    SessionManager webSessionManager(
            ReactiveKlatchSessionRepository repository, ObjectProvider<WebSessionIdResolver> resolver) {
        var manager = new SessionManager(repository);
        resolver.ifAvailable(manager::setSessionIdResolver);
        return manager;
    }
}
