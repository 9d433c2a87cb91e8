package klatch.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSessionListener;
import java.io.Serializable;
import java.net.Socket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.WebSocket;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import klatch.servlet.SessionLock;
import klatch.spring.HealthSource;
import klatch.spring.session.KlatchHttpSessionConfiguration;
import klatch.spring.session.KlatchSession;
import klatch.spring.session.KlatchSessionRepository;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationListener;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.MapPropertySource;
import org.springframework.http.ResponseEntity;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.session.SessionInformation;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.session.MapSessionRepository;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.config.annotation.web.http.EnableSpringHttpSession;
import org.springframework.session.events.SessionExpiredEvent;
import org.springframework.session.security.SpringSessionBackedSessionRegistry;
import org.springframework.session.web.http.HeaderHttpSessionIdResolver;
import org.springframework.session.web.http.HttpSessionIdResolver;
import org.springframework.session.web.socket.config.annotation.AbstractSessionWebSocketMessageBrokerConfigurer;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.annotation.SessionScope;
import org.springframework.web.socket.config.annotation.EnableWebSocketMessageBroker;
import org.springframework.web.socket.config.annotation.StompEndpointRegistry;

class SpringSessionServletTest extends SpringSessionFixture {
    record ServletHandle(HttpServletRequest request) implements Handle {
        public String id() {
            return request.getSession().getId();
        }

        public Object get(String name) {
            return request.getSession(false) == null
                    ? null
                    : request.getSession().getAttribute(name);
        }

        public void set(String name, Object value) {
            request.getSession().setAttribute(name, value);
        }

        public void changeId() {
            request.changeSessionId();
        }

        public void invalidate() {
            request.getSession().invalidate();
        }

        public void setTimeout(int seconds) {
            request.getSession().setMaxInactiveInterval(seconds);
        }

        public void save() {
            var repository = (KlatchSessionRepository) request.getAttribute(SessionRepository.class.getName());
            repository.save(repository.findById(id()));
        }

        public void locked(Runnable block) {
            SessionLock.call(request, () -> {
                block.run();
                return null;
            });
        }
    }

    static class Basket implements Serializable {
        private final List<String> items = new ArrayList<>();

        List<String> items() {
            return items;
        }
    }

    @EnableAutoConfiguration
    @RestController
    static class Shop {
        @RequestMapping({"/", "/locked", "/style.css"})
        String page(HttpServletRequest request) throws Exception {
            STEPS.remove(request.getParameter("step")).run(new ServletHandle(request));
            return "ok";
        }

        @RequestMapping("/locked/async")
        Callable<String> async(HttpServletRequest request) {
            return () -> page(request);
        }

        @RequestMapping("/redirect")
        void redirect(HttpServletRequest request, HttpServletResponse response) throws Exception {
            page(request);
            response.sendRedirect("/");
        }

        @ExceptionHandler(Exception.class)
        ResponseEntity<String> failure(Exception e) {
            return ResponseEntity.internalServerError().body(e.toString());
        }

        @Bean
        @SessionScope
        Basket basket() {
            return new Basket();
        }

        @Bean
        UserDetailsService users() {
            return name -> new User(name, "{noop}secret", List.of());
        }

        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.csrf(csrf -> csrf.disable())
                    .formLogin(login -> {})
                    .sessionManagement(sessions -> sessions.maximumSessions(1))
                    .build();
        }
    }

    static class Headers {
        @Bean
        HttpSessionIdResolver resolver() {
            return HeaderHttpSessionIdResolver.xAuthToken();
        }
    }

    @EnableSpringHttpSession
    static class SecondRepository {
        @Bean
        MapSessionRepository repository() {
            return new MapSessionRepository(new HashMap<>());
        }
    }

    static class SpringsRegistry {
        @Bean
        SessionRegistry registry(KlatchSessionRepository repository) {
            return new SpringSessionBackedSessionRegistry<>(repository);
        }
    }

    static class LambdaListener {
        @Bean
        ApplicationListener<SessionExpiredEvent> listener() {
            return event -> {};
        }
    }

    static class ServletListener implements HttpSessionListener {}

    @EnableWebSocketMessageBroker
    static class Stomp extends AbstractSessionWebSocketMessageBrokerConfigurer<Session> {
        @Override
        protected void configureStompEndpoints(StompEndpointRegistry registry) {
            registry.addEndpoint("/socket");
        }
    }

    @Override
    SpringApplicationBuilder builder() {
        return new SpringApplicationBuilder(Shop.class)
                .properties("klatch.request-uri-ignore-pattern=/style[.]css")
                .properties("klatch.lock-paths=/locked", "server.servlet.session.cookie.same-site=strict");
    }

    @Override
    Class<?> headers() {
        return Headers.class;
    }

    @Override
    String cookieFor(String id) {
        return Base64.getEncoder().encodeToString(id.getBytes(UTF_8));
    }

    private KlatchSessionRepository repository() {
        return application.getBean(KlatchSessionRepository.class);
    }

    @Override
    Map<String, KlatchSession> list(String name) {
        return repository().findByPrincipalName(name);
    }

    @Override
    KlatchSession find(String id) {
        return repository().findById(id);
    }

    @Override
    void delete(String id) {
        repository().deleteById(id);
    }

    @Override
    int importFrom(Map<String, Session> old, Collection<String> ids) {
        return repository().importFrom(new MapSessionRepository(old), ids);
    }

    @Test
    void lockedPathsTakeTurns() throws Exception {
        countInParallel(10, "/locked", SpringSessionFixture::increment);
        countInParallel(10, "/locked/async", SpringSessionFixture::increment);
    }

    /** A form without its body takes one of the server's threads, also without a lock. Locks must add no harm. */
    @ParameterizedTest
    @Tag("slow")
    @ValueSource(strings = {"/", "/locked"})
    void stalledFormsHarmNoOtherUser(String path) throws Exception {
        int sessions = 300;
        int formsPerSession = 5;
        int forms = sessions * formsPerSession;
        application = launch(Listener.class, "server.tomcat.threads.max=2000", "server.tomcat.accept-count=2000");
        int port = application.getEnvironment().getRequiredProperty("local.server.port", int.class);
        var health = application.getBean(HealthSource.class).getHealth();
        post(session -> session.set("n", 0));
        var cookies = new ArrayList<String>();
        for (int i = 0; i < sessions; i++) {
            var guest = new Browser();
            send(guest, "POST", "/", session -> session.set("n", 0));
            cookies.add(guest.cookies.get("SESSION"));
        }

        long threadsBefore = countThreads("klatch-");
        var sockets = new ArrayList<Socket>();
        try {
            for (int i = 0; i < forms; i++) {
                var socket = new Socket("127.0.0.1", port);
                sockets.add(socket);
                String head = "POST " + path + " HTTP/1.1\r\nHost: shop\r\nCookie: SESSION=" + cookies.get(i % sessions)
                        + "\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 100\r\n\r\n";
                socket.getOutputStream().write(head.getBytes(UTF_8));
            }
            while (countThreads("http-nio-") < forms) {
                Thread.sleep(50);
            }
            // The rounds outlast a lock's TTL, so that they also meet the renewals and the waiters' retries.
            int rounds = 30;
            for (int i = 0; i < rounds; i++) {
                post(SpringSessionFixture::increment);
                Browser.Page page = send(browser, "POST", "/locked", SpringSessionFixture::increment);
                assertEquals(200, page.status(), page.body());
                long added = countThreads("klatch-") - threadsBefore;
                assertTrue(added < sessions / 3, added + " more threads"); // a thread per lock would add 300
                Thread.sleep(200);
            }
            assertEquals(2 * rounds, read(browser, "n"));
            assertEquals(0, health.getFailures());
        } finally {
            for (Socket socket : sockets) {
                socket.close();
            }
        }
    }

    private static long countThreads(String prefix) {
        var threads = new Thread[2 * Thread.activeCount()];
        return Arrays.stream(threads, 0, Thread.enumerate(threads))
                .filter(thread -> thread.getName().startsWith(prefix))
                .count();
    }

    private List<String> basket() {
        return application.getBean(Basket.class).items();
    }

    @Test
    void sessionScopedBeanIsSavedBeforeTheResponseAndOnlyIfChanged() throws Exception {
        post(session -> basket().add("tea"));
        assertEquals(200, overlap("POST", session -> basket(), other -> basket().add("pen"), session -> {}));
        post(session -> assertEquals(List.of("tea", "pen"), basket()));
        Step checkout = other -> other.locked(() -> basket().clear());
        assertEquals(409, overlap("POST", session -> basket(), checkout, session -> basket().add("ink")));
        post(session -> assertEquals(List.of(), basket()));
    }

    @Test
    void lockedPathSavesChangesInPlace() throws Exception {
        post(session -> session.set("cart", new ArrayList<>()));
        send(browser, "POST", "/locked", session -> cart(session).add("tea"));
        assertEquals(List.of("tea"), read(browser, "cart"));
    }

    @Test
    void unreadableAttributeCanBeReplaced() throws Exception {
        post(this::logIn);
        for (Object value : Arrays.asList("readable", null)) {
            post(session -> session.set("pending", new Forbidden()));
            post(session -> session.set("pending", value));
            assertEquals(value, read(browser, "pending"));
            assertEquals(user, read(browser, USER));
        }
    }

    @Test
    void logoutLinkIsNotDropped() throws Exception {
        post(session -> session.set("account", "ann"));
        Step logout = session -> {
            session.get("account");
            post(other -> other.locked(() -> other.set("account", "bob")));
            session.set("account", null);
        };
        assertEquals(409, send(browser, "GET", "/redirect", logout).status());
    }

    @Test
    void changeOfIdDoesNotUndoAnExpiry() throws Exception {
        SessionRegistry registry = application.getBean(SessionRegistry.class);
        post(this::logIn);
        SessionInformation listed = registry.getSessionInformation(onlyHash());
        post(session -> {
            CompletableFuture.runAsync(listed::expireNow).get();
            session.changeId();
        });
        assertTrue(registry.getSessionInformation(onlyHash()).isExpired());
    }

    @Test
    void ignoredPathHasOnlyATemporarySession() throws Exception {
        post(this::logIn);
        Step step = session -> {
            assertNull(session.get(USER));
            logIn(session);
        };
        assertEquals(new Browser.Page(200, "ok", List.of()), send(browser, "GET", "/style.css", step));
        assertEquals(1, list(user).size());
    }

    @Test
    void callerIsListedByItsId() throws Exception {
        post(this::logIn);
        post(session -> assertEquals(Set.of(session.id()), list(user).keySet()));
    }

    @Test
    void listedSessionCanBeSavedUntilItEnds() throws Exception {
        post(this::logIn);
        KlatchSession listed = list(user).get(onlyHash());
        assertEquals(Duration.ofHours(1), listed.getMaxInactiveInterval());
        listed.setAttribute("role", "guest");
        repository().save(listed);
        assertEquals("guest", read(browser, "role"));
        post(Handle::invalidate);
        listed.setAttribute("role", "admin");
        repository().save(listed);
        assertEquals(Map.of(), list(user));
    }

    @Test
    void worksWithoutBootAndFindsEachKindOfListener() throws Exception {
        for (Class<?> more : List.of(Headers.class, Listener.class, LambdaListener.class, ServletListener.class)) {
            try (var plain = new AnnotationConfigApplicationContext()) {
                Map<String, Object> properties =
                        Map.of("klatch.nodes", node, "klatch.application", "shop", "spring.session.timeout", "90");
                plain.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
                plain.register(KlatchHttpSessionConfiguration.class, more);
                plain.refresh();
                var repository = plain.getBean(KlatchSessionRepository.class);
                KlatchSession session = repository.createSession();
                session.setAttribute(USER, user);
                repository.save(session);
                String stored = api("GET", "/v1/sessions/" + onlyHash());
                assertTrue(stored.contains("\"idleSeconds\":90"), stored);
                assertEquals(more != Headers.class, stored.contains("\"listener\""), more.getName());
                repository.deleteById(session.getId());
            }
        }
    }

    @Test
    @Tag("slow")
    void revocationClosesWebSockets() throws Exception {
        application = launch(Stomp.class);
        browser.form = "username=" + user + "&password=secret";
        send(browser, "POST", "/login", session -> {});
        var closed = new CompletableFuture<Integer>();
        String port = application.getEnvironment().getProperty("local.server.port");
        HttpClient.newHttpClient()
                .newWebSocketBuilder()
                .header("Cookie", "SESSION=" + browser.cookies.get("SESSION"))
                .buildAsync(URI.create("ws://127.0.0.1:" + port + "/socket"), new WebSocket.Listener() {
                    @Override
                    public CompletionStage<?> onClose(WebSocket socket, int status, String reason) {
                        closed.complete(status);
                        return null;
                    }
                })
                .get();
        api("DELETE", "/v1/users/" + user + "/sessions");
        assertEquals(1008, closed.get());
    }

    @Test
    @Tag("slow")
    void refusesWhatItCannotHonor() {
        assertRefused("second session repository", SecondRepository.class);
        assertRefused("cannot expire", SpringsRegistry.class);
        assertRefused("spring.session.redis", Listener.class, "spring.session.redis.flush-mode=immediate");
        assertRefused("with klatch.save-mode=always", Listener.class, "spring.session.jdbc.save-mode=always");
        assertRefused("klatch.save-mode must be", Listener.class, "klatch.save-mode=sometimes");
        assertRefused("klatch.enabled=false", Listener.class, "klatch.in-memory=true", "klatch.spring-session=false");
        assertRefused("klatch.cache-size", Listener.class, "klatch.cache-size=1");
        assertRefused("klatch.application", Listener.class, "spring.application.name=");
    }
}
