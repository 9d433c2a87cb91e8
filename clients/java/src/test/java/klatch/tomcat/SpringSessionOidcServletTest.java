package klatch.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.Field;
import java.time.Instant;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import klatch.common.UserAttributes;
import klatch.spring.session.KlatchSessionRepository;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.Bean;
import org.springframework.context.event.EventListener;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.session.MapSessionRepository;
import org.springframework.session.Session;
import org.springframework.session.config.annotation.web.http.EnableSpringHttpSession;
import org.springframework.session.events.SessionDeletedEvent;

/** Back-channel logout with Spring Session on servlets. */
class SpringSessionOidcServletTest extends SpringOidcFixture {
    private static final List<String> DELETED_USERS = new CopyOnWriteArrayList<>();
    /** When the aliases of a session expire, and for whom. */
    private static final String RENEWAL = "klatch.oidc.renewal";

    static class Listening extends RelyingParty {
        @EventListener
        void record(SessionDeletedEvent event) {
            SecurityContext login = event.getSession().getAttribute(UserAttributes.SPRING);
            DELETED_USERS.add(login.getAuthentication().getName());
        }
    }

    /** Shares its sessions between servers as Redis does, without klatch. */
    @EnableSpringHttpSession
    static class Stock extends RelyingParty {
        private static final Map<String, Session> SESSIONS = new ConcurrentHashMap<>();

        @Bean
        MapSessionRepository repository() {
            return new MapSessionRepository(SESSIONS);
        }
    }

    @Override
    Boot launch(String route) {
        return new Boot(Listening.class, "klatch.nodes=" + node, Boot.SPRING_SESSION);
    }

    @Override
    String secretOf(Browser visitor) {
        return new String(Base64.getDecoder().decode(visitor.cookies.get("SESSION")), UTF_8);
    }

    @Test
    void stockStoreReportsSuccessButEndsNothing() throws Exception {
        try (var first = new Boot(Stock.class);
                var second = new Boot(Stock.class)) {
            Browser phone = logIn(first, "phone");
            logOutPhone(second, "sid");
            assertEquals(user, second.get(phone, "/user"));
        }
    }

    @Test
    void worksInMemory() throws Exception {
        try (var server = new Boot(RelyingParty.class, "klatch.in-memory=true")) {
            Browser phone = logIn(server, "phone");
            Browser laptop = logIn(server, "laptop");
            logOutPhone(server, "sid");
            assertEquals("nobody", server.get(phone, "/user"));
            assertEquals(user, server.get(laptop, "/user"));
        }
    }

    @Test
    void loginThatNoLogoutCanFindIsReported() throws Exception {
        logIn(SERVERS.get(0), "laptop");
        assertEquals(Set.of(), warningsOf(SERVERS.get(0)));
        String nodes = "klatch.nodes=" + node;
        try (var server = new Boot(RelyingParty.class, nodes, Boot.SPRING_SESSION, "klatch.user-attribute=uid")) {
            logIn(server, "phone");
            assertEquals(Set.of("oidc"), warningsOf(server));
        }
    }

    /** Returns the topics that a server has warned of. In the tests, Spring's log goes to an SLF4J without output. */
    private static Object warningsOf(Boot server) throws ReflectiveOperationException {
        Object value = server.beans.getBean(KlatchSessionRepository.class);
        for (String name : List.of("sessions", "warnings", "logged")) {
            Field field = value.getClass().getDeclaredField(name);
            field.setAccessible(true);
            value = field.get(value);
        }
        return value;
    }

    @Test
    void logoutPublishesAnEvent() throws Exception {
        logIn("phone");
        logOutPhone(SERVERS.get(1), "sid");
        assertTrue(DELETED_USERS.contains(user));
    }

    @Test
    void pageRenewsOnlyAliasesThatAreDue() throws Exception {
        Browser phone = logIn("phone");
        Boot server = SERVERS.get(1);
        api("DELETE", aliasPath());
        server.get(phone, "/user");
        assertTrue(api("GET", aliasPath()).contains("document-gone"));

        var repository = server.beans.getBean(KlatchSessionRepository.class);
        var session = repository.findById(secretOf(phone));
        session.setAttribute(RENEWAL, Instant.now() + " " + user);
        repository.save(session);
        server.get(phone, "/user");
        assertTrue(api("GET", aliasPath()).contains(user));

        api("DELETE", aliasPath());
        SERVERS.get(0).get(phone, "/user");
        assertTrue(api("GET", aliasPath()).contains("document-gone"), "the other server knows of the renewal");
    }
}
