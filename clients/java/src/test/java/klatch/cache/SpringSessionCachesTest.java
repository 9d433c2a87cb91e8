package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.http.HttpServletRequest;
import java.net.CookieManager;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import klatch.servlet.SessionLock;
import klatch.spring.session.ReactiveSessionLock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ServerWebExchange;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Counts the calls of applications that keep both their sessions and their caches in klatch. */
class SpringSessionCachesTest extends SpringCacheFixture {
    private static final AtomicInteger ROW = new AtomicInteger();

    static class Prices {
        @Cacheable("prices")
        public int now(int key) {
            return ROW.get();
        }

        @Cacheable("prices")
        public Mono<Integer> later(int key) {
            return Mono.fromSupplier(ROW::get);
        }

        @CacheEvict("prices")
        public CompletableFuture<Integer> evict(int key) {
            return CompletableFuture.completedFuture(key);
        }
    }

    /** A page shows the sum of ten prices. */
    @RestController
    @Import(Prices.class)
    record Mvc(Prices prices) {
        @GetMapping("/login")
        String login(HttpServletRequest request) {
            request.getSession().setAttribute("user", "ann");
            return "ann";
        }

        @RequestMapping(path = "/page", produces = "text/plain")
        String page(HttpServletRequest request) {
            return request.getSession().getAttribute("user") + " "
                    + IntStream.range(0, 10).map(prices::now).sum();
        }

        @GetMapping(path = "/lock", produces = "text/plain")
        String lock(HttpServletRequest request) {
            return SessionLock.call(request, () -> page(request));
        }

        @Bean
        static SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.securityMatcher("/none").build();
        }
    }

    @RestController
    @Import(Prices.class)
    record WebFlux(Prices prices) {
        @GetMapping("/login")
        Mono<String> login(ServerWebExchange exchange) {
            return exchange.getSession()
                    .doOnNext(session -> session.getAttributes().put("user", "ann"))
                    .thenReturn("ann");
        }

        @RequestMapping(path = "/page", produces = "text/plain")
        Mono<String> page(ServerWebExchange exchange) {
            return exchange.getSession()
                    .flatMap(session -> Flux.range(0, 10)
                            .flatMap(prices::later)
                            .collect(Collectors.summingInt(price -> price))
                            .map(sum -> session.getAttribute("user") + " " + sum));
        }

        @GetMapping(path = "/lock", produces = "text/plain")
        Mono<String> lock(ServerWebExchange exchange) {
            return exchange.getSession().then(ReactiveSessionLock.call(exchange, () -> page(exchange)));
        }

        @Bean
        static SecurityWebFilterChain security(ServerHttpSecurity http) {
            return http.csrf(csrf -> csrf.disable())
                    .requestCache(cache -> cache.disable())
                    .build();
        }
    }

    /** One visitor's browser. */
    private record Browser(ConfigurableApplicationContext server, HttpClient http) {
        Browser(ConfigurableApplicationContext server) {
            this(
                    server,
                    HttpClient.newBuilder()
                            .version(HttpClient.Version.HTTP_1_1)
                            .cookieHandler(new CookieManager())
                            .build());
        }

        String send(String method, String path) throws Exception {
            var request = HttpRequest.newBuilder(URI.create(url(server, path))).method(method, BodyPublishers.noBody());
            return http.send(request.build(), BodyHandlers.ofString()).body();
        }
    }

    private static ConfigurableApplicationContext start(Gate gate, String type, boolean springSession) {
        var server = start(
                "servlet".equals(type) ? Mvc.class : WebFlux.class,
                "spring.main.web-application-type=" + type,
                "spring.application.name=" + UUID.randomUUID(),
                "klatch.nodes=" + gate.url,
                "klatch.discovery=false",
                "klatch.sessions.enabled=true",
                "klatch.spring-session=" + springSession);
        SharedCacheFixture.outlastAll(caches(server));
        return server;
    }

    @ParameterizedTest
    @CsvSource({"servlet,false", "servlet,true", "reactive,true"})
    void sessionsCallsCarryTheCheck(String type, boolean springSession) throws Exception {
        try (var gate = new Gate(node);
                var server = start(gate, type, springSession);
                var other = start(Base.class, NO_WEB, "spring.application.name=" + caches(server).application)) {
            var browser = new Browser(server);
            var carried = new AtomicInteger();
            gate.carriedCheck = header -> carried.incrementAndGet() + "";
            browser.send("GET", "/login");
            browser.send("GET", "/login");
            assertEquals(0, carried.get(), "an application that has used no cache has asked for a check");
            assertEquals(List.of("session"), gate.takeCalls());

            gate.carriedCheck = header -> header;
            ROW.set(1);
            assertEquals("ann 10", browser.send("GET", "/page"));
            gate.takeCalls();
            for (String method : List.of("GET", "POST")) { // the second takes the session's turn
                assertEquals("ann 10", browser.send(method, "/page"));
                assertEquals(List.of("session"), gate.takeCalls());
            }
            assertEquals("ann 10", browser.send("GET", "/lock"));
            assertEquals(
                    List.of("session", "lock"),
                    gate.takeCalls().stream().distinct().toList());

            ROW.set(2);
            other.getBean(CacheManager.class).getCache("prices").evict(3);
            assertEquals("ann 11", browser.send("GET", "/page"));
            assertEquals(List.of("session", "get", "fill"), gate.takeCalls());

            for (String header : new String[] {null, "7", "x source", "7 source scope", "7 source scope=x"}) {
                gate.carriedCheck = ignored -> header;
                assertEquals("ann 11", browser.send("GET", "/page"));
                assertEquals(List.of("session", "check"), gate.takeCalls(), header);
            }
        }
    }

    /** For another size, set the property "evictions". */
    @Test
    void visitorsLogInDuringAFloodOfEvictions() throws Exception {
        int count = Integer.getInteger("evictions", 20_000);
        try (var gate = new Gate(node);
                var server = start(gate, "servlet", true)) {
            Prices prices = server.getBean(Prices.class);
            prices.now(count - 1);
            gate.hold("put");
            var evictions = CompletableFuture.allOf(
                    IntStream.range(0, count).mapToObj(prices::evict).toArray(CompletableFuture[]::new));
            assertEquals("ann", new Browser(server).send("GET", "/login"));
            assertTrue(gate.count("put") <= 8, gate.count("put") + " calls are in flight");
            gate.open();
            while (!evictions.isDone()) {
                assertEquals("ann", new Browser(server).send("GET", "/login"));
            }
            evictions.join();
            assertTrue(gate.count("put") <= count / 100, gate.count("put") + " calls");
            assertNull(server.getBean(CacheManager.class).getCache("prices").get(count - 1));
        }
    }
}
