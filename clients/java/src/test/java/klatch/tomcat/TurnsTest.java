package klatch.tomcat;

import static klatch.client.FakeCluster.await;
import static klatch.tomcat.SpringSessionFixture.STEPS;
import static klatch.tomcat.SpringSessionFixture.addToCart;
import static klatch.tomcat.SpringSessionFixture.cart;
import static org.junit.jupiter.api.Assertions.assertEquals;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.time.Instant;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.Date;
import java.util.EnumMap;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.IntFunction;
import klatch.tomcat.SpringSessionFixture.Handle;
import klatch.tomcat.SpringSessionFixture.Step;
import klatch.tomcat.SpringSessionServletTest.ServletHandle;
import klatch.tomcat.SpringSessionWebFluxTest.ReactiveHandle;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.context.annotation.Bean;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.oauth2.client.OAuth2AuthorizedClient;
import org.springframework.security.oauth2.client.registration.ClientRegistration;
import org.springframework.security.oauth2.core.AuthorizationGrantType;
import org.springframework.security.oauth2.core.OAuth2AccessToken;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.csrf.DefaultCsrfToken;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ServerWebExchange;
import org.springframework.web.server.WebFilter;
import org.springframework.web.server.WebSession;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** Overlapping actions with the default settings. The node learns each route's habits, so each test has its own paths. */
@Timeout(60)
@Tag("turns")
@Tag("any-tomcat")
class TurnsTest extends ClusterFixture {
    private static final String RETURN = "DELETE /v1/session/turn";
    private static final int WORKERS = 8;
    private static final Step IDLE = session -> {};
    /** The URLs of each stack's two servers. */
    private static final Map<Stack, List<String>> SERVERS = new EnumMap<>(Stack.class);

    private static final Map<String, Boot> APPLICATIONS = new HashMap<>();
    private static Relay relay;

    private String one;
    private String two;

    enum Stack {
        TOMCAT,
        SPRING_BOOT,
        SPRING_SESSION,
        WEBFLUX
    }

    @RestController
    static class Servlets {
        @RequestMapping("/{route}")
        void page(HttpServletRequest request, HttpServletResponse response) throws Exception {
            serve(request, response);
        }

        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.csrf(csrf -> csrf.disable()).build();
        }
    }

    @RestController
    static class Reactive {
        @RequestMapping(path = "/{route}", produces = "text/plain")
        Flux<String> page(ServerWebExchange exchange, WebSession session) {
            Map<String, String> query = exchange.getRequest().getQueryParams().toSingleValueMap();
            return Flux.just("step", "later")
                    .filter(query::containsKey)
                    .concatMap(name -> Mono.fromCallable(() -> {
                                STEPS.remove(query.get(name)).run(new ReactiveHandle(exchange, session));
                                return "ok";
                            })
                            .subscribeOn(Schedulers.fromExecutor(task -> new Thread(task).start())));
        }

        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http) {
            return http.csrf(csrf -> csrf.disable()).build();
        }
    }

    /** Runs the step that the parameter "step" names. The step "later" runs after the response's headers. */
    private static void serve(HttpServletRequest request, HttpServletResponse response) throws Exception {
        request.getSession();
        STEPS.remove(request.getParameter("step")).run(new ServletHandle(request));
        if (request.getParameter("later") != null) {
            response.flushBuffer();
            STEPS.remove(request.getParameter("later")).run(new ServletHandle(request));
        }
    }

    @BeforeAll
    static void startServers() throws Exception {
        relay = new Relay(node);
        for (Server server : List.of(a, b)) {
            restart(server.manager, manager -> {
                manager.setNodes(relay.url);
                manager.setDiscovery("false");
            });
        }
        SERVERS.put(Stack.TOMCAT, List.of(a.url, b.url));
        for (Stack stack : List.of(Stack.SPRING_BOOT, Stack.SPRING_SESSION, Stack.WEBFLUX)) {
            SERVERS.put(stack, List.of(launch(stack), launch(stack)));
        }
    }

    private static String launch(Stack stack) {
        boolean reactive = stack == Stack.WEBFLUX;
        var application = new Boot(
                reactive ? Reactive.class : Servlets.class,
                "klatch.nodes=" + relay.url,
                "klatch.discovery=false",
                "klatch.application=" + stack,
                "klatch.spring-session=" + (stack != Stack.SPRING_BOOT),
                "server.tomcat.threads.max=" + WORKERS,
                "server.tomcat.threads.min-spare=1",
                reactive ? Boot.WEBFLUX : "klatch.lock-paths=/locked");
        APPLICATIONS.put(application.url, application);
        return application.url;
    }

    @AfterAll
    static void stopServers() throws IOException {
        APPLICATIONS.values().forEach(Boot::close);
        relay.close();
    }

    @BeforeEach
    void repairRelay() {
        relay.breaksWaits = false;
    }

    /** Starts a new session with an empty cart. */
    private void use(Stack stack) throws IOException {
        one = SERVERS.get(stack).get(0);
        two = SERVERS.get(stack).get(1);
        browser.cookies.clear();
        assertEquals(200, send("GET", one + "/start", session -> session.set("cart", new ArrayList<>())));
        relay.calls.clear();
    }

    private static String register(Step step) {
        String name = UUID.randomUUID().toString();
        STEPS.put(name, step);
        return name;
    }

    private int send(String method, String url, Step step) throws IOException {
        return browser.send(method, url + "?step=" + register(step), TurnsTest::serve)
                .status();
    }

    private int post(String url, Step step) throws IOException {
        return send("POST", url, step);
    }

    private int stream(String url, Step later) throws IOException {
        String query = "?step=" + register(IDLE) + "&later=" + register(later);
        return browser.send("POST", url + query, TurnsTest::serve).status();
    }

    private Object stored(String name) throws IOException {
        var value = new AtomicReference<>();
        assertEquals(200, send("GET", two + "/show", session -> value.set(session.get(name))));
        return value.get();
    }

    /** Sends a second action while the first runs. The first goes on once the second waits, or has ended. */
    private void overlap(String firstUrl, Step first, String secondUrl, Step second) throws Exception {
        var other = new AtomicReference<Future<Integer>>();
        int status = post(firstUrl, session -> {
            cart(session);
            long waits = relay.count(Relay.WAIT);
            other.set(Browser.inBackground(() -> post(secondUrl, second)));
            await(() -> relay.count(Relay.WAIT) > waits || other.get().isDone());
            first.run(session);
        });
        assertEquals(200, status);
        assertEquals(200, other.get().get());
    }

    /** Lets the node learn a route, and then checks that six of its actions overlap in a new session, and succeed. */
    private void assertStopsWaiting(Stack stack, String path, IntFunction<Step> steps) throws Exception {
        use(stack);
        for (int i = 0; i < 6; i++) { // creating an attribute is always a change
            assertEquals(200, post(one + path, steps.apply(i)));
        }
        int calm = 0;
        for (int i = 0; i < 200 && calm < 2; i++) { // 16 waits must arrive in time, and be in vain
            long waits = relay.count(Relay.WAIT);
            overlap(one + path, steps.apply(i % 6), one + path, steps.apply((i + 1) % 6));
            calm += relay.count(Relay.WAIT) == waits ? 1 : 0;
        }
        use(stack);
        for (int round = 0; round < 2; round++) {
            var together = new CyclicBarrier(6);
            var statuses = new ArrayList<Future<Integer>>();
            for (int i = 0; i < together.getParties(); i++) {
                String url = (i % 2 == 0 ? one : two) + path;
                Step step = steps.apply(i);
                statuses.add(Browser.inBackground(() -> post(url, session -> {
                    step.run(session);
                    together.await();
                })));
            }
            for (Future<Integer> status : statuses) {
                assertEquals(200, status.get(), path);
            }
        }
        assertEquals(0, relay.count(Relay.WAIT), path);
    }

    private static Step replace(String name, Object value) {
        return session -> {
            session.get(name);
            session.set(name, value);
        };
    }

    /** Stores a new token as Spring Security does, which changes its map in place. */
    @SuppressWarnings("unchecked")
    private static void authorize(Handle session, String provider) {
        var registration = ClientRegistration.withRegistrationId(provider)
                .authorizationGrantType(AuthorizationGrantType.CLIENT_CREDENTIALS)
                .clientId("shop")
                .tokenUri(DEAD_NODE)
                .build();
        var token = new OAuth2AccessToken(
                OAuth2AccessToken.TokenType.BEARER, UUID.randomUUID().toString(), null, null);
        var known = (Map<String, Object>) session.get("clients");
        Map<String, Object> clients = known == null ? new HashMap<>() : known;
        clients.put(provider, new OAuth2AuthorizedClient(registration, "ann", token));
        session.set("clients", clients);
    }

    @ParameterizedTest
    @EnumSource
    void twoAdditionsKeepBothItems(Stack stack) throws Exception {
        for (String second : SERVERS.get(stack)) {
            use(stack);
            overlap(one + "/cart", s -> addToCart(s, "tea"), second + "/cart", s -> addToCart(s, "pen"));
            assertEquals(List.of("tea", "pen"), stored("cart"));
        }
    }

    @ParameterizedTest
    @EnumSource
    void doubleClickPaysOnce(Stack stack) throws Exception {
        for (String second : SERVERS.get(stack)) {
            use(stack);
            var charges = new AtomicInteger();
            Step pay = session -> {
                if (session.get("paidAt") == null) {
                    charges.incrementAndGet();
                    session.set("paidAt", Instant.now());
                }
            };
            overlap(one + "/pay", pay, second + "/pay", pay);
            assertEquals(1, charges.get());
        }
    }

    @ParameterizedTest
    @EnumSource
    void uncontendedActionMakesTwoCallsAndAPageTakesNoTurn(Stack stack) throws Exception {
        use(stack);
        assertEquals(200, post(one + "/alone", session -> addToCart(session, "tea")));
        assertEquals(200, send("GET", one + "/page", session -> addToCart(session, "pen")));
        assertEquals(2, relay.count("POST /alone"));
        assertEquals(1, relay.count("POST /alone", "/v1/session/save", ";end"));
        assertEquals(0, relay.count("Klatch-Action", " /page"));
    }

    @ParameterizedTest
    @EnumSource
    void unusualPathFailsNoAction(Stack stack) throws Exception {
        use(stack);
        assertEquals(200, post(one + "/t%C3%A9%20" + "%E2%82%AC".repeat(100), s -> addToCart(s, "tea")));
        assertEquals(2, relay.count("Klatch-Action", "POST /t%C3%A9%20%E2"));
    }

    @ParameterizedTest
    @EnumSource
    void queriesStopTakingTurns(Stack stack) throws Exception {
        assertStopsWaiting(stack, "/query", i -> SpringSessionFixture::cart);
        assertStopsWaiting(stack, "/instant", i -> replace("seen", Instant.now().plusMillis(i)));
        assertStopsWaiting(
                stack, "/date", i -> replace("seen", Date.from(Instant.now().plusSeconds(i))));
        assertStopsWaiting(stack, "/millis", i -> replace("seen", System.currentTimeMillis() + i));
        assertStopsWaiting(stack, "/form", i -> replace("guard", new DefaultCsrfToken("header", "field", "t" + i)));
    }

    @ParameterizedTest
    @EnumSource
    void parallelOAuthRefreshesSucceed(Stack stack) throws Exception {
        assertStopsWaiting(stack, "/refresh", i -> session -> authorize(session, "bank"));
    }

    @ParameterizedTest
    @EnumSource
    void actionsOnDifferentAttributesStopWaiting(Stack stack) throws Exception {
        assertStopsWaiting(stack, "/widget", i -> session -> {
            session.set("widget" + i, session.get("widget" + i) instanceof Integer clicks ? clicks + 1 : 1);
        });
        for (int i = 0; i < 6; i++) {
            assertEquals(2, stored("widget" + i));
        }
    }

    @ParameterizedTest
    @EnumSource
    void otherChangesAreNoStamps(Stack stack) throws Exception {
        use(stack);
        List<Step> changes = List.of(
                replace("_csrf", "first"),
                replace("paidAt", Instant.now().plusSeconds(3600)),
                replace("paidAt", Instant.EPOCH),
                replace("paidAt", LocalDate.now()),
                replace("paidAt", java.sql.Date.valueOf(LocalDate.now())));
        for (Step change : changes) {
            assertEquals(200, post(one + "/real", change));
        }
        assertEquals(changes.size(), relay.count("/v1/session/save"));
        assertEquals(0, relay.count("\"stamps\""));
        assertEquals(200, post(one + "/real", replace("seen", Instant.now())));
        assertEquals(1, relay.count("\"stamps\":[\"seen\"]"));
    }

    @ParameterizedTest
    @EnumSource
    void actionThatCallsItsOwnServerWaitsOnlyAtFirst(Stack stack) throws Exception {
        use(stack);
        for (int i = 0; i < 3; i++) {
            Step inner = replace("inner", i);
            Step outer = replace("outer", i);
            assertEquals(200, post(one + "/outer", session -> {
                assertEquals(200, post(one + "/inner", inner));
                outer.run(session);
            }));
        }
        assertEquals(1, relay.count(Relay.WAIT));
        assertEquals(List.of(2, 2), List.of(stored("inner"), stored("outer")));
    }

    @ParameterizedTest
    @EnumSource
    void failedWaitFailsNoRequestAndLosesNoItem(Stack stack) throws Exception {
        use(stack);
        relay.breaksWaits = true;
        int slow = post(one + "/broken", session -> {
            addToCart(session, "tea");
            assertEquals(200, post(two + "/broken", other -> addToCart(other, "pen")));
        });
        assertEquals(1, relay.count(Relay.WAIT));
        assertEquals(409, slow);
        assertEquals(List.of("pen"), stored("cart"));
        await(() -> relay.count(RETURN, "POST /broken") == 1);
    }

    @Test
    void secondLoginInPlaceOnOneServerSucceeds() throws Exception {
        use(Stack.TOMCAT);
        relay.breaksWaits = true;
        String user = UUID.randomUUID().toString();
        int second = post(one + "/signon", session -> {
            assertEquals(200, post(one + "/signon", first -> first.set("user", user)));
            session.set("user", user);
            session.set("greeting", "hello");
        });
        assertEquals(200, second);
        assertEquals(List.of(user, "hello"), List.of(stored("user"), stored("greeting")));
    }

    @Test
    void changeThatAPageHasSavedIsProtected() throws Exception {
        use(Stack.TOMCAT);
        relay.breaksWaits = true;
        Step carried = session -> {
            cart(session).add("pen");
            assertEquals(200, send("GET", two + "/show", SpringSessionFixture::cart));
            assertEquals(1, relay.count("/v1/session/save"));
        };
        int slow = post(one + "/carried", session -> {
            cart(session).add("tea");
            assertEquals(200, post(two + "/carried", carried));
        });
        assertEquals(409, slow);
        assertEquals(List.of("pen"), stored("cart"));
    }

    @ParameterizedTest
    @EnumSource(names = {"SPRING_BOOT", "SPRING_SESSION"})
    void atMostHalfOfTheWorkersWait(Stack stack) throws Exception {
        use(stack);
        var statuses = new ArrayList<Future<Integer>>();
        var skipped = new CountDownLatch(WORKERS / 2);
        assertEquals(200, post(one + "/flood", holder -> {
            for (int i = 0; i < WORKERS; i++) {
                statuses.add(Browser.inBackground(() -> post(two + "/flood", session -> skipped.countDown())));
            }
            skipped.await();
            await(() -> relay.count(Relay.WAIT) >= WORKERS / 2);
        }));
        for (Future<Integer> status : statuses) {
            assertEquals(200, status.get());
        }
        assertEquals(WORKERS / 2, relay.count(Relay.WAIT));
    }

    @ParameterizedTest
    @EnumSource(names = "WEBFLUX", mode = EnumSource.Mode.EXCLUDE)
    void unlockedActionWaitsForALockPath(Stack stack) throws Exception {
        use(stack);
        overlap(one + "/locked", s -> addToCart(s, "tea"), two + "/unlocked", s -> addToCart(s, "pen"));
        assertEquals(1, relay.count(Relay.WAIT));
        assertEquals(1, relay.count("POST /locked", "/v1/session/save"));
        assertEquals(List.of("tea", "pen"), stored("cart"));
    }

    @ParameterizedTest
    @EnumSource
    void turnEndsHoweverItsRequestEnds(Stack stack) throws Exception {
        use(stack);
        Step fail = session -> {
            throw new IllegalStateException("the handler has failed");
        };
        assertEquals(500, post(one + "/thrown", fail));
        await(() -> relay.count(RETURN, "POST /thrown") == 1);

        assertEquals(500, post(one + "/oversized", session -> session.set("large", new Broken())));
        await(() -> relay.count(RETURN, "POST /oversized") == 1);

        Browser.inBackground(() -> stream(one + "/late", fail)); // the server may cut the response off
        await(() -> relay.count(RETURN, "POST /late") == 1);

        assertEquals(200, stream(one + "/stream", session -> await(() -> relay.count(RETURN, "POST /stream") == 1)));
    }

    @ParameterizedTest
    @EnumSource(names = "WEBFLUX", mode = EnumSource.Mode.EXCLUDE)
    void asynchronousActionKeepsItsTurnUntilItEnds(Stack stack) throws Exception {
        use(stack);
        assertEquals(200, post(one + "/async", session -> {
            var async = ((ServletHandle) session).request().startAsync();
            var held = ((ServletHandle) session).request().getSession();
            Browser.inBackground(() -> {
                var second = Browser.inBackground(() -> post(two + "/async", other -> addToCart(other, "pen")));
                await(() -> relay.count(Relay.WAIT) == 1 || second.isDone());
                held.setAttribute("cart", new ArrayList<>(List.of("tea")));
                async.complete();
                return null;
            });
        }));
        await(() -> relay.count("POST /async", "/v1/session/save") >= 2);
        assertEquals(200, post(one + "/async", s -> assertEquals(List.of("tea", "pen"), cart(s))));

        post(one + "/timeout", s -> ((ServletHandle) s).request().startAsync().setTimeout(1));
        await(() -> relay.count(RETURN, "POST /timeout") == 1);
    }

    @Test
    void cancellationEndsTheTurn() throws Exception {
        use(Stack.WEBFLUX);
        WebFilter filter = APPLICATIONS
                .get(one)
                .beans
                .getBeanProvider(WebFilter.class)
                .orderedStream()
                .findFirst()
                .orElseThrow();
        assertEquals(200, post(one + "/canceled", session -> {
            filter.filter(((ReactiveHandle) session).exchange(), exchange -> Mono.never())
                    .subscribe()
                    .dispose();
            await(() -> relay.count(RETURN, "POST /canceled") == 1);
        }));
    }
}
