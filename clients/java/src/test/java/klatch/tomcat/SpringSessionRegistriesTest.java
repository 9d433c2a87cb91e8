package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.UUID;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.security.authentication.ReactiveAuthenticationManager;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.session.InMemoryReactiveSessionRegistry;
import org.springframework.security.core.session.ReactiveSessionRegistry;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.security.core.session.SessionRegistryImpl;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.security.web.server.authentication.PreventLoginServerMaximumSessionsExceededHandler;
import org.springframework.security.web.session.HttpSessionEventPublisher;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.WebSession;
import reactor.core.publisher.Mono;

/** Allows each user one session and refuses a second login, with each integration and each kind of registry. */
@Tag("slow")
@Tag("any-tomcat")
class SpringSessionRegistriesTest extends ClusterFixture {
    private static final String MANAGER = "klatch.spring-session=false";

    private final String user = UUID.randomUUID().toString();
    private final String nodes = "klatch.nodes=" + node;

    @Import(HttpSessionEventPublisher.class)
    static class Shop {
        @Bean
        UserDetailsService users() {
            return name -> new User(name, "{noop}secret", List.of());
        }

        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.csrf(csrf -> csrf.disable())
                    .formLogin(login -> {})
                    .sessionManagement(sessions -> sessions.maximumSessions(1)
                            .maxSessionsPreventsLogin(true)
                            .sessionRegistry(registry()))
                    .build();
        }

        /** With null, Spring Security looks for a bean, and otherwise makes a SessionRegistryImpl. */
        SessionRegistry registry() {
            return null;
        }
    }

    static class ShopWithBean extends Shop {
        @Bean
        SessionRegistry sessionRegistry() {
            return new SessionRegistryImpl();
        }
    }

    static class ShopWithoutBean extends Shop {
        @Override
        SessionRegistry registry() {
            return new SessionRegistryImpl();
        }
    }

    /** Its registry is of a class that klatch does not know. */
    static class ShopWithCustomBean extends Shop {
        @Bean
        SessionRegistry sessionRegistry() {
            return (SessionRegistry) new ProxyFactory(new SessionRegistryImpl()).getProxy();
        }
    }

    @RestController
    static class ReactiveShop {
        @Bean
        ReactiveAuthenticationManager users() {
            return login -> Mono.just(new UsernamePasswordAuthenticationToken(login.getName(), null, List.of()));
        }

        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http) {
            return http.csrf(csrf -> csrf.disable())
                    .formLogin(login -> {})
                    .sessionManagement(sessions -> sessions.concurrentSessions(limit -> limit.maximumSessions(
                                    login -> Mono.just(1))
                            .maximumSessionsExceededHandler(new PreventLoginServerMaximumSessionsExceededHandler())))
                    .build();
        }

        @GetMapping("/reactive/expire-soon")
        void expireSoon(WebSession session) {
            session.setMaxIdleTime(Duration.ofSeconds(1));
        }
    }

    static class ReactiveShopWithBean extends ReactiveShop {
        @Bean
        ReactiveSessionRegistry sessionRegistry() {
            return new InMemoryReactiveSessionRegistry();
        }
    }

    private boolean logIn(Boot server, Browser device) throws IOException {
        device.form = "username=" + user + "&password=secret";
        server.send(device, "POST", "/login");
        return server.get(device, "/user").equals(user);
    }

    private void assertLimitEndsWithTheSession(Boot server, String expiringPath) throws Exception {
        try (server) {
            assertTrue(logIn(server, browser));
            assertFalse(logIn(server, new Browser()));
            server.get(browser, expiringPath);
            while (!logIn(server, new Browser())) {
                Thread.sleep(100);
            }
        }
    }

    @Test
    void springsRegistryWorksWithTomcatsOwnSessions() throws Exception {
        assertLimitEndsWithTheSession(new Boot(ShopWithBean.class, "klatch.enabled=false"), "/expire-soon");
    }

    @ParameterizedTest
    @ValueSource(strings = {MANAGER, Boot.SPRING_SESSION})
    void userCanLogInAfterATimeout(String integration) throws Exception {
        assertLimitEndsWithTheSession(new Boot(Shop.class, nodes, integration), "/expire-soon");
    }

    @Test
    void userCanLogInAfterATimeoutOnWebFlux() throws Exception {
        var server = new Boot(ReactiveShop.class, nodes, Boot.SPRING_SESSION, Boot.WEBFLUX);
        assertLimitEndsWithTheSession(server, "/reactive/expire-soon");
    }

    @ParameterizedTest
    @ValueSource(strings = {MANAGER, Boot.SPRING_SESSION})
    void springsRegistryStopsTheStart(String integration) {
        Boot.assertRefused("SessionRegistryImpl, which", ShopWithBean.class, nodes, integration);
        Boot.assertRefused("is not a bean", ShopWithoutBean.class, nodes, integration);
        Boot.assertRefused("klatch.user-attribute", Shop.class, nodes, integration, "klatch.user-attribute=account");
    }

    @Test
    void springsRegistryStopsTheStartOnWebFlux() {
        Boot.assertRefused(
                "InMemoryReactiveSessionRegistry",
                ReactiveShopWithBean.class,
                nodes,
                Boot.SPRING_SESSION,
                Boot.WEBFLUX);
        Boot.assertRefused( // Spring Security has no default there
                "ReactiveSessionRegistry is needed",
                ReactiveShop.class,
                nodes,
                Boot.SPRING_SESSION,
                Boot.WEBFLUX,
                "klatch.user-attribute=account");
    }

    @ParameterizedTest
    @ValueSource(strings = {MANAGER, Boot.SPRING_SESSION})
    void customRegistryTakesPrecedence(String integration) throws Exception {
        try (var server = new Boot(ShopWithCustomBean.class, nodes, integration)) {
            assertTrue(logIn(server, browser));
            assertFalse(server.beans
                    .getBean(SessionRegistry.class)
                    .getAllPrincipals()
                    .isEmpty());
        }
    }
}
