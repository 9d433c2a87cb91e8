package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;

import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletRequest;
import java.net.CookieManager;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import klatch.servlet.SessionLock;
import klatch.spring.cache.CacheSerializer;
import klatch.spring.cache.TtlFunction;
import klatch.spring.session.ReactiveSessionLock;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.cache.Cache;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.Ordered;
import org.springframework.data.domain.PageRequest;
import org.springframework.data.domain.Pageable;
import org.springframework.data.domain.Sort;
import org.springframework.data.redis.cache.RedisCache;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.serializer.GenericJackson2JsonRedisSerializer;
import org.springframework.data.redis.serializer.RedisSerializationContext.SerializationPair;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.security.authentication.CachingUserDetailsService;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.cache.SpringCacheBasedUserCache;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ServerWebExchange;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** Each test expects the same of klatch as of Spring Data Redis. */
class BesideRedisTest extends RedisFixture {
    private static final Map<Store, Pair> SERVERS = new EnumMap<>(Store.class);

    private final String key = UUID.randomUUID().toString();

    static class Prices {
        @Cacheable(cacheNames = "prices", key = "#p0")
        public Object get(Object key, Supplier<Object> load) {
            return load.get();
        }

        @Cacheable(cacheNames = "prices", key = "#p0", sync = true)
        public Object getOnce(String key, Supplier<Object> load) {
            return load.get();
        }

        @Cacheable("prices")
        public String page(String category, Pageable page) {
            return UUID.randomUUID().toString();
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        @CacheEvict("prices")
        public void evictInOwnTransaction(String key) {
            // Only the annotations matter.
        }

        @Transactional
        public void inTransaction(Runnable work) {
            work.run();
        }

        /** The annotation only makes the steps one request. */
        @CacheEvict(cacheNames = "prices", condition = "false")
        public void inRequest(Runnable steps) {
            steps.run();
        }
    }

    @Import(Prices.class)
    static class Shop {
        @Bean
        DriverManagerDataSource dataSource() {
            return new DriverManagerDataSource("jdbc:h2:mem:");
        }
    }

    @BeforeAll
    static void startServers() {
        for (Store store : Store.values()) {
            SERVERS.put(store, startTwo(store, Shop.class));
        }
        assertInstanceOf(RedisCache.class, a(Store.REDIS));
        assertInstanceOf(SharedCache.class, a(Store.KLATCH).getNativeCache());
    }

    @AfterAll
    static void stopServers() {
        SERVERS.values().forEach(Pair::close);
    }

    private static Cache a(Store store) {
        return cache(SERVERS.get(store).a(), "prices");
    }

    private static Cache b(Store store) {
        return cache(SERVERS.get(store).b(), "prices");
    }

    private static Prices prices(Store store) {
        return SERVERS.get(store).a().getBean(Prices.class);
    }

    @ParameterizedTest
    @EnumSource
    void lastPutOfAFlagWins(Store store) {
        a(store).put(key, "on");
        b(store).put(key, "off");
        prices(store).inRequest(() -> {
            assertNull(a(store).get("other" + key));
            a(store).put(key, "on");
        });
        assertEquals("on", a(store).get(key, String.class));
        assertEquals("on", b(store).get(key, String.class));
    }

    @ParameterizedTest
    @EnumSource
    void putAfterAMissReplacesWhatAnotherServerHasLoaded(Store store) {
        prices(store).inRequest(() -> {
            assertNull(a(store).get(key));
            b(store).get(key, () -> "old");
            a(store).put(key, "new");
        });
        assertEquals("new", b(store).get(key, String.class));
    }

    @ParameterizedTest
    @EnumSource
    void evictionOfAnInnerTransactionActsWhenThatCommits(Store store) {
        Prices prices = prices(store);
        prices.get("before" + key, () -> "old");
        prices.inTransaction(() -> {
            assertEquals("old", prices.get(key, () -> "old"));
            assertEquals("old", prices.get(key, () -> "not cached"));
            for (String evicted : List.of(key, "before" + key)) {
                prices.evictInOwnTransaction(evicted);
                assertNull(CompletableFuture.supplyAsync(() -> b(store).get(evicted))
                        .join());
                assertEquals("new", prices.get(evicted, () -> "new"));
            }
        });
        assertEquals("new", prices.get(key, () -> "new"));
    }

    @ParameterizedTest
    @EnumSource
    void userCacheOfSpringSecurityLoadsOnce(Store store) {
        var loads = new AtomicInteger();
        for (int i = 0; i < 200; i++) {
            var users = new CachingUserDetailsService(name -> {
                loads.incrementAndGet();
                return User.withUsername(name).password("{noop}x").roles("USER").build();
            });
            users.setUserCache(new SpringCacheBasedUserCache(i % 2 == 0 ? a(store) : b(store)));
            assertEquals(key, users.loadUserByUsername(key).getUsername());
        }
        assertEquals(1, loads.get());
    }

    @ParameterizedTest
    @CsvSource({"REDIS,140000", "KLATCH,140000", "KLATCH,921500"})
    void jobSharesALargeValue(Store store, int bytes) {
        a(store).put(key, new byte[bytes]);
        assertArrayEquals(new byte[bytes], b(store).get(key, byte[].class));
    }

    @ParameterizedTest
    @EnumSource
    void putIfAbsentReturnsTheFirstValue(Store store) {
        assertNull(a(store).putIfAbsent(key, "first"));
        assertEquals("first", b(store).putIfAbsent(key, "second").get());
        b(store).evict(key);
        assertNull(b(store).putIfAbsent(key, null));
        assertNull(a(store).putIfAbsent(key, "third").get());
    }

    @ParameterizedTest
    @EnumSource
    void unpagedIsAKey(Store store) {
        var pages = List.of(Pageable.unpaged(), Pageable.unpaged(Sort.by("name")), PageRequest.of(0, 20));
        var first = pages.stream().map(page -> prices(store).page(key, page)).toList();
        assertEquals(3, first.stream().distinct().count());
        assertEquals(
                first, pages.stream().map(page -> prices(store).page(key, page)).toList());
    }

    @ParameterizedTest
    @EnumSource
    void keyWithSeveralPartsIsEvictedByItsText(Store store) {
        Prices prices = prices(store);
        prices.get(List.of(key, 2), () -> "old");
        b(store).evict(key + ",2");
        assertEquals("new", prices.get(List.of(key, 2), () -> "new"));
        prices.inTransaction(() -> {
            a(store).evict(key + ",2");
            assertEquals("newer", prices.get(List.of(key, 2), () -> "newer"));
        });

        String page = prices.page(key, null);
        b(store).evict("SimpleKey [" + key + ", null]");
        assertNotEquals(page, prices.page(key, null));
    }

    @ParameterizedTest
    @EnumSource
    void methodMayReachItsOwnKeyAgain(Store store) {
        assertEquals("inner", prices(store).getOnce(key, () -> prices(store).getOnce(key, () -> "inner")));
    }

    /** It is not Serializable. */
    public static class Token {
        public long millis;
    }

    static class Tokens {
        private final GenericJackson2JsonRedisSerializer json = new GenericJackson2JsonRedisSerializer();

        @Bean
        RedisCacheConfiguration redis() {
            return RedisCacheConfiguration.defaultCacheConfig()
                    .serializeValuesWith(SerializationPair.fromSerializer(json))
                    .entryTtl((key, value) -> ttlOf(value));
        }

        @Bean
        CacheSerializer cacheSerializer() {
            return CacheSerializer.of(json::serialize, json::deserialize);
        }

        @Bean
        TtlFunction cacheTtl() {
            return (cache, key, value) -> ttlOf(value);
        }

        private static Duration ttlOf(Object value) {
            return Duration.ofMillis(value instanceof Token token ? token.millis : 0);
        }

        @Cacheable(cacheNames = "tokens", key = "#p0")
        public Token token(String key, long millis) {
            var token = new Token();
            token.millis = millis;
            return token;
        }
    }

    @ParameterizedTest
    @EnumSource
    void valuesAreJsonAndChooseTheirTtl(Store store) throws Exception {
        try (var server = start(store, Tokens.class)) {
            Cache tokens = cache(server, "tokens");
            server.getBean(Tokens.class).token("long" + key, 600_000);
            server.getBean(Tokens.class).token("brief" + key, 50);
            tokens.put("null" + key, null);
            until(() -> tokens.get("brief" + key) == null);
            assertEquals(600_000, tokens.get("long" + key, Token.class).millis);
            assertNull(tokens.get("null" + key).get());
        }
    }

    @ParameterizedTest
    @EnumSource
    void anotherServiceEvictsFromASharedCache(Store store) {
        try (var accounts =
                start(store, Base.class, "spring.application.name=accounts", "klatch.cache.application=shop")) {
            a(store).put(key, "old");
            cache(accounts, "prices").evict(key);
            assertNull(a(store).get(key));
        }
    }

    @Test
    void serverThatOnlyEvictsKeepsBothOtherReleasesCurrent() {
        String redisProperty = "spring.cache.redis.time-to-live=1h";
        try (var between = start(Store.KLATCH, Shop.class, "klatch.cache.evict-only=true", redisProperty)) {
            List<Runnable> edits = List.of(
                    () -> between.getBean(Prices.class).evictInOwnTransaction(key),
                    () -> cache(between, "prices").put(key, "new"),
                    () -> cache(between, "prices").clear());
            for (Runnable edit : edits) {
                for (Store store : Store.values()) {
                    a(store).put(key, "old");
                    assertEquals("row", between.getBean(Prices.class).get(key, () -> "row"));
                    assertNotNull(a(store).get(key), "a read has evicted");
                }
                edit.run();
                assertNull(a(Store.REDIS).get(key));
                assertNull(a(Store.KLATCH).get(key));
            }
        }
    }

    /** Each click reads the credit, and reads it again once it has the session's lock or turn. */
    static class Credits {
        /** Stands for another server's click, which has the lock or the turn first. */
        static volatile Runnable otherClick;

        static volatile String account;

        @Cacheable("prices")
        public Mono<Integer> later(String key) {
            return Mono.just(1);
        }

        @Cacheable("prices")
        public int now(String key) {
            return 1;
        }
    }

    @RestController
    @Import(Credits.class)
    record Mvc(Credits credits) {
        @GetMapping("/login")
        void login(HttpServletRequest request) {
            request.getSession().setAttribute("user", "ann");
        }

        @GetMapping("/lock")
        int lock(HttpServletRequest request) {
            credits.now(Credits.account);
            Credits.otherClick.run();
            return SessionLock.call(request, () -> credits.now(Credits.account));
        }

        @PostMapping("/turn")
        int turn(HttpServletRequest request) {
            request.getSession();
            return credits.now(Credits.account);
        }

        /** Spring MVC gets the session before it calls a handler. */
        @Bean
        FilterRegistrationBean<Filter> firstRead() {
            var registration = new FilterRegistrationBean<Filter>((request, response, chain) -> {
                credits.now(Credits.account);
                Credits.otherClick.run();
                chain.doFilter(request, response);
            });
            registration.addUrlPatterns("/turn");
            registration.setOrder(Ordered.HIGHEST_PRECEDENCE + 1);
            return registration;
        }

        @Bean
        static SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.securityMatcher("/none").build();
        }
    }

    @RestController
    @Import(Credits.class)
    record WebFlux(Credits credits) {
        @GetMapping("/login")
        Mono<Void> login(ServerWebExchange exchange) {
            return exchange.getSession()
                    .doOnNext(session -> session.getAttributes().put("user", "ann"))
                    .then();
        }

        @GetMapping("/lock")
        Mono<Integer> lock(ServerWebExchange exchange) {
            return firstRead().then(ReactiveSessionLock.call(exchange, () -> credits.later(Credits.account)));
        }

        @PostMapping("/turn")
        Mono<Integer> turn(ServerWebExchange exchange) {
            return firstRead().then(exchange.getSession()).flatMap(session -> credits.later(Credits.account));
        }

        private Mono<?> firstRead() {
            return credits.later(Credits.account)
                    .then(Mono.fromRunnable(Credits.otherClick).subscribeOn(Schedulers.boundedElastic()));
        }

        @Bean
        static SecurityWebFilterChain security(ServerHttpSecurity http) {
            return http.csrf(csrf -> csrf.disable())
                    .requestCache(cache -> cache.disable())
                    .build();
        }
    }

    @ParameterizedTest
    @CsvSource({"REDIS,servlet,false", "KLATCH,servlet,false", "KLATCH,servlet,true", "KLATCH,reactive,true"})
    void creditIsSpentOnceInsideALockOrATurn(Store store, String type, boolean springSession) throws Exception {
        try (var server = start(
                store,
                "servlet".equals(type) ? Mvc.class : WebFlux.class,
                "spring.main.web-application-type=" + type,
                "klatch.sessions.enabled=true",
                "klatch.spring-session=" + springSession)) {
            var browser = HttpClient.newBuilder()
                    .version(HttpClient.Version.HTTP_1_1)
                    .cookieHandler(new CookieManager())
                    .build();
            send(browser, server, "GET", "/login");
            // The first clicks are slow, and so would check again in any case.
            for (int i = 0; i < 10; i++) {
                boolean inTurn = springSession && i % 2 == 1; // Tomcat's manager takes the turn before any filter
                Credits.account = key + i;
                for (int reads = 0; reads < 2; reads++) {
                    server.getBean(Credits.class).now(Credits.account); // leaves the credit in the process
                }
                Credits.otherClick = () -> b(store).put(Credits.account, 0);
                assertEquals(
                        "0", inTurn ? send(browser, server, "POST", "/turn") : send(browser, server, "GET", "/lock"));
            }
        }
    }

    private static String send(HttpClient browser, ConfigurableApplicationContext server, String method, String path)
            throws Exception {
        var request = HttpRequest.newBuilder(URI.create(url(server, path))).method(method, BodyPublishers.noBody());
        return browser.send(request.build(), BodyHandlers.ofString()).body();
    }
}
