package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.net.HttpURLConnection;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.WebSocket;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.stream.Collectors;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.KlatchException;
import klatch.spring.session.KlatchHttpSessionConfiguration;
import klatch.spring.session.KlatchSessionRepository;
import klatch.spring.session.ReactiveKlatchSessionRepository;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.MapPropertySource;
import org.springframework.http.HttpMethod;
import org.springframework.security.authentication.ReactiveAuthenticationManager;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.session.SessionInformation;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.csrf.CsrfToken;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.security.web.server.util.matcher.ServerWebExchangeMatchers;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.reactive.HandlerMapping;
import org.springframework.web.reactive.handler.SimpleUrlHandlerMapping;
import org.springframework.web.reactive.socket.WebSocketHandler;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebSession;
import org.springframework.web.servlet.mvc.method.annotation.SseEmitter;
import org.springframework.web.socket.config.annotation.EnableWebSocket;
import org.springframework.web.socket.config.annotation.WebSocketConfigurer;
import org.springframework.web.socket.config.annotation.WebSocketHandlerRegistry;
import org.springframework.web.socket.handler.TextWebSocketHandler;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Logins and logouts with Spring Security and its CSRF check, on each integration and on the stock sessions. */
@Tag("any-tomcat")
class SpringSessionLogoutsTest extends ClusterFixture {
    private static final String MANAGER = "manager";
    private static final String SERVLETS = "servlets";
    private static final String WEBFLUX = "webflux";
    private static final String NOBODY = "nobody";
    private static final Map<String, Boot> SERVERS = new HashMap<>();

    private final String user = UUID.randomUUID().toString();
    private Boot server;

    @RestController
    @EnableWebSocket
    static class Shop implements WebSocketConfigurer {
        @Bean
        UserDetailsService users() {
            return name -> new User(name, "{noop}secret", List.of());
        }

        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.formLogin(login -> {})
                    .csrf(csrf -> csrf.ignoringRequestMatchers("/csrf", "/rotate"))
                    .sessionManagement(sessions -> sessions.maximumSessions(9))
                    .build();
        }

        @Override
        public void registerWebSocketHandlers(WebSocketHandlerRegistry registry) {
            registry.addHandler(new TextWebSocketHandler(), "/socket");
            registry.addHandler(new TextWebSocketHandler(), "/sockjs").withSockJS();
        }

        @RequestMapping("/csrf")
        String csrf(CsrfToken token) {
            return token.getToken();
        }

        @GetMapping("/id")
        String id(HttpSession session) {
            return session.getId();
        }

        @GetMapping("/forget")
        void forget(HttpSession session) {
            session.setAttribute("cart", "tea");
            session.removeAttribute("SPRING_SECURITY_CONTEXT");
        }

        @GetMapping("/events")
        SseEmitter events(HttpSession session) throws IOException {
            var emitter = new SseEmitter(0L);
            emitter.send(session.getId());
            return emitter;
        }

        @GetMapping("/blocking-events")
        void blockingEvents(HttpSession session, HttpServletResponse response) throws Exception {
            String event = "data:" + session.getId() + "\n\n";
            response.setContentType("text/event-stream");
            PrintWriter writer = response.getWriter();
            do {
                writer.print(event);
                Thread.sleep(50);
            } while (!writer.checkError());
        }

        @RequestMapping("/rotate")
        void rotate(HttpServletRequest request) {
            request.getSession();
            request.changeSessionId();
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
            return http.formLogin(login -> {})
                    .csrf(csrf -> csrf.requireCsrfProtectionMatcher(
                            ServerWebExchangeMatchers.pathMatchers(HttpMethod.POST, "/login", "/logout")))
                    .build();
        }

        @Bean
        HandlerMapping sockets() {
            WebSocketHandler handler = socket -> socket.receive().then();
            return new SimpleUrlHandlerMapping(Map.of("/socket", handler), -1);
        }

        @GetMapping("/csrf")
        Mono<String> csrf(ServerWebExchange exchange) {
            Mono<org.springframework.security.web.server.csrf.CsrfToken> token =
                    exchange.getAttribute(org.springframework.security.web.server.csrf.CsrfToken.class.getName());
            return token.map(found -> found.getToken());
        }

        @GetMapping("/id")
        String id(WebSession session) {
            return session.getId();
        }

        @GetMapping("/forget")
        void forget(WebSession session) {
            session.getAttributes().put("cart", "tea");
            session.getAttributes().remove("SPRING_SECURITY_CONTEXT");
        }

        @GetMapping(path = "/events", produces = "text/event-stream")
        Flux<String> events(WebSession session) {
            return Flux.just(session.getId()).concatWith(Flux.never());
        }

        @RequestMapping("/rotate")
        Mono<Void> rotate(WebSession session) {
            session.start();
            return session.changeSessionId();
        }
    }

    @AfterAll
    static void stopShops() {
        SERVERS.values().forEach(Boot::close);
        SERVERS.clear();
    }

    private void use(String integration, String... more) {
        var properties = new ArrayList<>(List.of("klatch.nodes=" + node));
        properties.add("klatch.spring-session=" + !MANAGER.equals(integration));
        properties.addAll(List.of(more));
        if (WEBFLUX.equals(integration)) {
            properties.add(Boot.WEBFLUX);
        }
        Class<?> shop = WEBFLUX.equals(integration) ? ReactiveShop.class : Shop.class;
        server = SERVERS.computeIfAbsent(
                properties.toString(), key -> new Boot(shop, properties.toArray(String[]::new)));
    }

    private Browser fillInForm(Browser device) throws IOException {
        device.form = "password=secret&username=" + user + "&_csrf=" + server.get(device, "/csrf");
        return device;
    }

    private Browser logIn(Browser device) throws IOException {
        assertEquals(302, server.send(fillInForm(device), "POST", "/login").status());
        assertEquals(user, server.get(device, "/user"));
        return device;
    }

    /** Returns the status of a form's second click, which arrives after the first has been served. */
    private int secondClick(Browser device, String path) throws IOException {
        Browser second = fillInForm(device).copy();
        second.form = device.form;
        assertEquals(302, server.send(device, "POST", path).status());
        return server.send(second, "POST", path).status();
    }

    private List<Object> doubleClicks() throws IOException {
        var device = new Browser();
        return List.of(
                secondClick(device, "/login"),
                server.get(device, "/user"),
                secondClick(device, "/logout"),
                server.get(device, "/user"));
    }

    @ParameterizedTest
    @ValueSource(strings = {MANAGER, SERVLETS, WEBFLUX})
    void doubleClicksFareAsOnStockSessions(String integration) throws Exception {
        use(WEBFLUX.equals(integration) ? WEBFLUX : MANAGER, "klatch.enabled=false");
        List<Object> stock = doubleClicks();
        use(integration);
        assertEquals(stock, doubleClicks());
    }

    @ParameterizedTest
    @ValueSource(strings = {MANAGER, SERVLETS, WEBFLUX})
    void oldCookieHasNoUserAndGetsNoCookie(String integration) throws Exception {
        use(integration);
        Browser old = logIn(browser).copy();
        server.get(browser, "/rotate");
        assertEquals(new Browser.Page(200, NOBODY, List.of()), server.send(old, "GET", "/user"));
        Browser.Page form = server.send(old, WEBFLUX.equals(integration) ? "GET" : "POST", "/csrf");
        assertEquals(200, form.status());
        assertEquals(List.of(), form.setCookies());
        assertEquals(user, server.get(browser, "/user"));
    }

    @ParameterizedTest
    @ValueSource(strings = {MANAGER, SERVLETS, WEBFLUX})
    void loginThatOnlyChangesTheIdCanBeRepeatedAfterALostResponse(String integration) throws Exception {
        use(integration);
        fillInForm(browser);
        server.send(browser.copy(), "POST", "/rotate");
        assertNotEquals(List.of(), server.send(browser, "POST", "/rotate").setCookies());
        logIn(browser);
    }

    /** Lists the user's sessions on this thread, which serves no request. */
    private Set<String> listedIds(String integration) {
        return switch (integration) {
            case MANAGER ->
                server.beans.getBean(SessionRegistry.class).getAllSessions(user, false).stream()
                        .map(SessionInformation::getSessionId)
                        .collect(Collectors.toSet());
            case SERVLETS ->
                server.beans
                        .getBean(KlatchSessionRepository.class)
                        .findByPrincipalName(user)
                        .keySet();
            default ->
                server.beans
                        .getBean(ReactiveKlatchSessionRepository.class)
                        .findByPrincipalName(user)
                        .block()
                        .keySet();
        };
    }

    private void end(String integration, String id) {
        switch (integration) {
            case MANAGER ->
                server.beans
                        .getBean(SessionRegistry.class)
                        .getSessionInformation(id)
                        .expireNow();
            case SERVLETS -> server.beans.getBean(KlatchSessionRepository.class).deleteById(id);
            default ->
                server.beans
                        .getBean(ReactiveKlatchSessionRepository.class)
                        .deleteById(id)
                        .block();
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {MANAGER, SERVLETS, WEBFLUX})
    void anotherThreadSparesTheCallerAndLearnsNoOtherCookie(String integration) throws Exception {
        use(integration);
        Browser phone = logIn(new Browser());
        String own = server.get(logIn(browser), "/id");

        List<String> others =
                listedIds(integration).stream().filter(id -> !id.equals(own)).toList();
        assertEquals(1, others.size());
        assertTrue(api("GET", "/v1/users/" + user + "/sessions").contains(others.get(0)), "want a hash");
        end(integration, others.get(0));
        assertEquals(user, server.get(browser, "/user"));
        assertNotEquals(user, server.get(phone, "/user"));
    }

    @ParameterizedTest
    @ValueSource(strings = {MANAGER, SERVLETS})
    void applicationsDoNotShareUsers(String integration) throws Exception {
        use(integration);
        Boot shop = server;
        logIn(browser);
        use(integration, "spring.application.name=wiki; ü");
        Browser namesake = logIn(new Browser());

        if (MANAGER.equals(integration)) {
            assertEquals(1, server.beans.getBean(UserSessions.class).list(user).size());
            server.beans.getBean(UserSessions.class).endAll(user);
        } else {
            server.beans.getBean(KlatchSessionRepository.class).deleteByPrincipalName(user);
        }
        assertEquals(NOBODY, server.get(namesake, "/user"));
        assertEquals(user, shop.get(browser, "/user"));
    }

    @ParameterizedTest
    @ValueSource(strings = {MANAGER, SERVLETS, WEBFLUX})
    void logoutReachesTheApplicationsThatItNames(String integration) throws Exception {
        use(SERVLETS, "spring.application.name=wiki; ü");
        Boot wiki = server;
        Browser reader = logIn(new Browser());
        use(integration);
        logIn(browser);

        List<String> also = List.of("shop", "wiki; ü");
        switch (integration) {
            case MANAGER -> server.beans.getBean(UserSessions.class).endAll(user, also);
            case SERVLETS -> server.beans.getBean(KlatchSessionRepository.class).deleteByPrincipalName(user, also);
            default ->
                server.beans
                        .getBean(ReactiveKlatchSessionRepository.class)
                        .deleteByPrincipalName(user, also)
                        .block();
        }
        assertEquals(List.of(NOBODY, NOBODY), List.of(server.get(browser, "/user"), wiki.get(reader, "/user")));
    }

    private CompletableFuture<Integer> openSocket(Browser device, String path) throws Exception {
        var closed = new CompletableFuture<Integer>();
        HttpClient.newHttpClient()
                .newWebSocketBuilder()
                .header("Cookie", "SESSION=" + device.cookies.get("SESSION"))
                .buildAsync(URI.create(server.url.replace("http", "ws") + path), new WebSocket.Listener() {
                    @Override
                    public CompletionStage<?> onClose(WebSocket socket, int status, String reason) {
                        closed.complete(status);
                        return null;
                    }
                })
                .get();
        return closed;
    }

    @Test
    void logoutClosesOnlyTheSocketsOfItsSession() throws Exception {
        var closing = new ArrayList<CompletableFuture<Integer>>();
        var staying = new ArrayList<CompletableFuture<Integer>>();
        for (String integration : List.of(SERVLETS, WEBFLUX)) {
            use(integration);
            staying.add(openSocket(logIn(new Browser()), "/socket"));
            Browser phone = logIn(new Browser());
            closing.add(openSocket(phone, "/socket"));
            if (SERVLETS.equals(integration)) {
                closing.add(openSocket(phone, "/sockjs/1/1/websocket"));
            }
            end(integration, server.get(phone, "/id"));
        }
        for (CompletableFuture<Integer> socket : closing) {
            assertEquals(1008, socket.get());
        }
        assertFalse(staying.stream().anyMatch(CompletableFuture::isDone));
    }

    /** Opens a stream of server-sent events, and returns a future that completes when the stream has ended. */
    private CompletableFuture<?> openEvents(Browser device, String path) throws IOException {
        var connection =
                (HttpURLConnection) URI.create(server.url + path).toURL().openConnection();
        connection.setRequestProperty(
                "Cookie",
                device.cookies.entrySet().stream().map(Object::toString).collect(Collectors.joining("; ")));
        InputStream events = connection.getInputStream();
        assertEquals('d', events.read());
        var ended = new CompletableFuture<>();
        var reader = new Thread(() -> {
            try (events) {
                ended.complete(events.transferTo(OutputStream.nullOutputStream()));
            } catch (IOException e) {
                ended.complete(e);
            }
        });
        reader.setDaemon(true);
        reader.start();
        return ended;
    }

    @Test
    void logoutEndsOnlyTheEventStreamsOfItsSession() throws Exception {
        var ending = new ArrayList<CompletableFuture<?>>();
        var staying = new ArrayList<CompletableFuture<?>>();
        for (String integration : List.of(MANAGER, SERVLETS, WEBFLUX)) {
            use(integration);
            Browser laptop = logIn(new Browser());
            Browser phone = logIn(new Browser());
            for (String path :
                    WEBFLUX.equals(integration) ? List.of("/events") : List.of("/events", "/blocking-events")) {
                staying.add(openEvents(laptop, path));
                ending.add(openEvents(phone, path));
            }
            assertEquals(302, server.send(fillInForm(phone), "POST", "/logout").status());
        }
        CompletableFuture.allOf(ending.toArray(CompletableFuture[]::new)).get();
        assertFalse(staying.stream().anyMatch(CompletableFuture::isDone));
        api("DELETE", "/v1/users/" + user + "/sessions");
        CompletableFuture.allOf(staying.toArray(CompletableFuture[]::new)).get();
    }

    @Test
    void logoutThatKeepsTheSessionEndsItsStreamsAndSockets() throws Exception {
        var ending = new ArrayList<CompletableFuture<?>>();
        for (String integration : List.of(MANAGER, SERVLETS, WEBFLUX)) {
            use(integration);
            Browser phone = logIn(new Browser());
            ending.add(openEvents(phone, "/events"));
            if (!MANAGER.equals(integration)) {
                ending.add(openSocket(phone, "/socket"));
            }
            server.get(phone, "/forget");
            assertEquals(NOBODY, server.get(phone, "/user"));
        }
        CompletableFuture.allOf(ending.toArray(CompletableFuture[]::new)).get();
    }

    private static AnnotationConfigApplicationContext jobWithoutSecurity(String userAttribute) {
        var job = new AnnotationConfigApplicationContext();
        job.setClassLoader(new UnknownUsersTest.WithoutSecurity());
        Map<String, Object> properties =
                Map.of("klatch.nodes", node, "klatch.application", "job", "klatch.user-attribute", userAttribute);
        job.getEnvironment().getPropertySources().addFirst(new MapPropertySource("job", properties));
        job.register(KlatchHttpSessionConfiguration.class);
        job.refresh();
        return job;
    }

    @Test
    void urlThatEndsInV1IsNamedAsTheCause() {
        try (Client client = client(node + "/v1", 5)) {
            var e = assertThrows(
                    KlatchException.class,
                    () -> client.send(new Call("GET /v1/members", null)).orThrow());
            var trace = new StringWriter();
            e.printStackTrace(new PrintWriter(trace));
            assertTrue(trace.toString().contains("must not end in /v1"), trace.toString());
        }
    }

    @Test
    void jobThatCannotKnowUsersNamesTheSetting() {
        try (var job = jobWithoutSecurity("")) {
            var sessions = job.getBean(KlatchSessionRepository.class);
            var e = assertThrows(IllegalStateException.class, () -> sessions.findByPrincipalName(user));
            assertTrue(e.getMessage().contains("klatch.user-attribute"), e.getMessage());
            assertThrows(IllegalStateException.class, () -> sessions.deleteByPrincipalName(user));
        }
        try (var job = jobWithoutSecurity("account")) {
            assertEquals(Map.of(), job.getBean(KlatchSessionRepository.class).findByPrincipalName(user));
        }
    }
}
