package klatch.spring.session;

import java.util.function.Consumer;
import klatch.spring.OidcAliases;
import org.springframework.security.oauth2.client.oidc.authentication.logout.OidcLogoutToken;
import org.springframework.security.oauth2.client.oidc.server.session.ReactiveOidcSessionRegistry;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionInformation;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Adapts {@link OidcLogins} to Spring Security on WebFlux. */
final class ReactiveOidcRegistry implements ReactiveOidcSessionRegistry {
    private final ReactiveKlatchSessionRepository repository;
    private final OidcLogins logins;

    ReactiveOidcRegistry(ReactiveKlatchSessionRepository repository) {
        this.repository = repository;
        logins = repository.sessions.oidcLogins;
    }

    @Override
    public Mono<Void> saveSessionInformation(OidcSessionInformation login) {
        String user = login.getPrincipal().getName();
        return run(caller -> logins.register(caller, login.getSessionId(), user, OidcAliases.ofLogin(login)));
    }

    /**
     * Does nothing. Spring calls this method when a session ends or changes its ID. But the OpenID Connect login is
     * recorded in the session's attributes, so the record survives a change of ID, and ends with the session.
     */
    @Override
    public Mono<OidcSessionInformation> removeSessionInformation(String sessionId) {
        return Mono.empty();
    }

    @Override
    public Flux<OidcSessionInformation> removeSessionInformation(OidcLogoutToken token) {
        return run(caller -> logins.end(caller, OidcAliases.ofLogout(token))).thenMany(Flux.empty());
    }

    private Mono<Void> run(Consumer<Visit> step) {
        return repository.forCaller(caller -> {
            step.accept(caller);
            return null;
        });
    }
}
