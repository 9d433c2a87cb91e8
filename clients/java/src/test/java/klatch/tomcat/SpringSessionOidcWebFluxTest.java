package klatch.tomcat;

import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.Bean;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.oauth2.client.oidc.server.session.InMemoryReactiveOidcSessionRegistry;
import org.springframework.security.oauth2.client.oidc.server.session.ReactiveOidcSessionRegistry;
import org.springframework.security.oauth2.client.registration.InMemoryReactiveClientRegistrationRepository;
import org.springframework.security.oauth2.client.registration.ReactiveClientRegistrationRepository;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.WebSession;
import reactor.core.publisher.Mono;

/** Back-channel logout with Spring Session on WebFlux. */
class SpringSessionOidcWebFluxTest extends SpringOidcFixture {
    @RestController
    static class ReactiveParty {
        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http) {
            return http.oauth2Login(login -> {})
                    .oidcLogout(logout -> logout.backChannel(channel -> {}))
                    .build();
        }

        @Bean
        ReactiveClientRegistrationRepository registrations() {
            return new InMemoryReactiveClientRegistrationRepository(registration());
        }

        @GetMapping("/rotate")
        Mono<Void> rotate(WebSession session) {
            return session.changeSessionId();
        }

        @GetMapping("/stay")
        void stay(WebSession session) {
            session.setMaxIdleTime(Duration.ofDays(30));
        }
    }

    static class OwnRegistry extends ReactiveParty {
        @Bean
        ReactiveOidcSessionRegistry registry() {
            return new InMemoryReactiveOidcSessionRegistry();
        }
    }

    @Override
    Boot launch(String route) {
        return new Boot(ReactiveParty.class, "klatch.nodes=" + node, Boot.SPRING_SESSION, Boot.WEBFLUX);
    }

    @Override
    String secretOf(Browser visitor) {
        return visitor.cookies.get("SESSION");
    }

    @Test
    void registryInMemoryStopsTheStart() {
        Boot.assertRefused(
                "InMemoryReactiveOidcSessionRegistry",
                OwnRegistry.class,
                "klatch.nodes=" + node,
                Boot.SPRING_SESSION,
                Boot.WEBFLUX);
    }
}
