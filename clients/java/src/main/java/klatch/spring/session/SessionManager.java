package klatch.spring.session;

import org.springframework.session.web.server.session.SpringSessionWebSessionStore;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebSession;
import org.springframework.web.server.session.DefaultWebSessionManager;
import reactor.core.publisher.Mono;

/**
 * Gives each WebFlux request a session manager of its own, with that request's {@link ReactiveVisit} as the manager's
 * repository. This class extends DefaultWebSessionManager because Spring Security looks for a bean of that type.
 */
final class SessionManager extends DefaultWebSessionManager {
    private final ReactiveKlatchSessionRepository repository;

    SessionManager(ReactiveKlatchSessionRepository repository) {
        this.repository = repository;
        setSessionStore(new SpringSessionWebSessionStore<>(repository));
    }

    @Override
    public Mono<WebSession> getSession(ServerWebExchange exchange) {
        return Mono.defer(() -> visitOf(exchange).open(getSessionIdResolver()));
    }

    ReactiveVisit visitOf(ServerWebExchange exchange) {
        return (ReactiveVisit) exchange.getAttributes()
                .computeIfAbsent(
                        ReactiveVisit.ATTRIBUTE,
                        name -> new ReactiveVisit(repository.sessions, repository.workers, exchange));
    }
}
