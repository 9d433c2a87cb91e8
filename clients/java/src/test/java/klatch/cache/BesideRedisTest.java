package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletRequest;
import java.net.CookieManager;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collections;
import java.util.EnumMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;
import klatch.servlet.SessionLock;
import klatch.spring.cache.CacheJobs;
import klatch.spring.cache.CacheSerializer;
import klatch.spring.cache.TtlFunction;
import klatch.spring.session.ReactiveSessionLock;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.cache.Cache;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.CachePut;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.interceptor.SimpleKey;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.Ordered;
import org.springframework.data.domain.Limit;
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
    private static final long NEVER = Long.MAX_VALUE;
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

        @Transactional(propagation = Propagation.NESTED)
        public void afterSavepoint(Runnable work) {
            work.run();
        }

        @CachePut(cacheNames = "prices", key = "#p0")
        public Object put(String key, Object value) {
            return value;
        }

        @CachePut(cacheNames = "prices", key = "#p0")
        public Mono<String> putLater(String key, String value) {
            return Mono.just(value).publishOn(Schedulers.parallel());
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
        CacheJobs.job(() -> {
            assertNull(a(store).get("other" + key));
            a(store).put(key, "on");
        });
        assertEquals("on", a(store).get(key, String.class));
        assertEquals("on", b(store).get(key, String.class));
    }

    @ParameterizedTest
    @EnumSource
    void putAfterAMissReplacesWhatAnotherServerHasLoaded(Store store) {
        CacheJobs.job(() -> {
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
    void reactivePutThatFollowsAnotherServersIsStored(Store store) {
        Prices other = SERVERS.get(store).b().getBean(Prices.class);
        for (int i = 0; i < 30; i++) {
            String value = "value" + i;
            Mono.defer(() -> other.putLater(key, "earlier"))
                    .then(Mono.defer(() -> prices(store).putLater(key, value)))
                    .subscribeOn(Schedulers.parallel())
                    .block();
            assertEquals(value, b(store).get(key, String.class));
        }
    }

    @ParameterizedTest
    @EnumSource
    void withoutATtlOnlyKlatchsLoadsExpire(Store store) throws Exception {
        a(store).put("put" + key, "value");
        a(store).putIfAbsent("absent" + key, "value");
        prices(store).put("annotated" + key, "value");
        CacheJobs.job(() -> {
            assertNull(a(store).get("missed" + key));
            a(store).put("missed" + key, "value");
        });
        for (String written : List.of("put", "absent", "annotated", "missed")) {
            assertEquals(NEVER, minutesLeft(store, written + key), written);
        }

        prices(store).get("cacheable" + key, () -> "value");
        prices(store).getOnce("sync" + key, () -> "value");
        a(store).get("loader" + key, () -> "value");
        for (String loaded : List.of("cacheable", "sync", "loader")) {
            until(() -> b(store).get(loaded + key) != null); // a fill may follow its read
            assertEquals(store == Store.KLATCH ? 10 : NEVER, minutesLeft(store, loaded + key), loaded);
        }
    }

    /** Returns the minutes until a key expires, rounded up, or {@link #NEVER}. */
    private static long minutesLeft(Store store, String key) throws Exception {
        if (store == Store.REDIS) {
            try (var client = redis.connect()) {
                long seconds = client.ttl("prices::" + key);
                return seconds == -1 ? NEVER : Math.ceilDiv(seconds, 60);
            }
        }
        String report = node.cli("cache", "get", "--application=shop", "--cache=prices", key);
        if (report.endsWith("does not expire")) {
            return NEVER;
        }
        String left = report.substring(report.lastIndexOf(' ') + 1);
        return Math.ceilDiv(Duration.parse("PT" + left).toSeconds(), 60);
    }

    @ParameterizedTest
    @EnumSource(Store.class)
    void loginThatThrowsInItsTransactionStillCountsItsFailures(Store store) {
        var tried = new AtomicInteger();
        for (int i = 0; i < 30; i++) {
            rollBack(prices(store)::inTransaction, () -> {
                Integer failures = a(store).get(key, Integer.class);
                if (failures == null || failures < 5) {
                    tried.incrementAndGet();
                    a(store).put(key, failures == null ? 1 : failures + 1);
                }
            });
        }
        assertEquals(5, tried.get());
    }

    @ParameterizedTest
    @EnumSource(Store.class)
    void putAfterAClearSurvivesARollback(Store store) {
        rollBack(prices(store)::inTransaction, () -> {
            a(store).clear();
            a(store).put(key, "put");
        });
        assertEquals(List.of("put"), values(store, ""));
    }

    @ParameterizedTest
    @EnumSource(Store.class)
    void codeIsStoredAfterTheLastHolderOfAnotherLibrarysLockHasEvictedIt(Store store) {
        for (boolean evictsWhatWasRead : List.of(false, true)) {
            b(store).put(key, "old");
            b(store).put("read" + key, "value");
            CacheJobs.job(() -> {
                assertEquals("value", a(store).get("read" + key, String.class));
                elsewhere(() ->
                        Stream.of(evictsWhatWasRead ? "read" + key : key, key).forEach(b(store)::evict));
                assertNull(a(store).get(key));
                a(store).put(key, "new");
            });
            // The new value may have been built from the one that was evicted.
            assertEquals(evictsWhatWasRead && store == Store.KLATCH ? null : "new", b(store).get(key, String.class));
        }
    }

    /** Runs steps in a transaction, or after a savepoint, and rolls them back. */
    private static void rollBack(Consumer<Runnable> transaction, Runnable steps) {
        assertThrows(
                CancellationException.class,
                () -> transaction.accept(() -> {
                    steps.run();
                    throw new CancellationException();
                }));
    }

    /** Runs steps outside the caller's transaction. */
    private static void elsewhere(Runnable steps) {
        CompletableFuture.runAsync(steps).join();
    }

    private List<Object> values(Store store, String... prefixes) {
        return Stream.of(prefixes)
                .map(prefix -> b(store).get(prefix + key, Object.class))
                .toList();
    }

    @ParameterizedTest
    @CsvSource({"REDIS,true", "KLATCH,true", "KLATCH,false"})
    void rollbackToASavepointSparesWhatCameBefore(Store store, boolean hasEarlierSteps) {
        Prices prices = prices(store);
        Consumer<String> steps = when -> {
            a(store).put("put" + when + key, when);
            a(store).putIfAbsent("lock" + when + key, when);
            prices.put("annotated" + when + key, when);
            prices.get("loaded" + when + key, () -> when);
        };
        prices.inTransaction(() -> {
            if (hasEarlierSteps) {
                steps.accept("Before");
                prices.afterSavepoint(() -> steps.accept("Released"));
            }
            rollBack(prices::afterSavepoint, () -> {
                steps.accept("Undone");
                prices.afterSavepoint(() -> steps.accept("Nested"));
            });
            steps.accept("After");
        });
        for (String when : List.of("Before", "Released", "Undone", "Nested", "After")) {
            // Redis knows no transactions, and so also keeps what was rolled back.
            boolean isKept = store == Store.REDIS
                    || "After".equals(when)
                    || (hasEarlierSteps && when.matches("Before|Released"));
            String written = isKept || when.matches("Undone|Nested") ? when : null;
            String annotated = isKept ? when : null;
            assertEquals(
                    Arrays.asList(written, written, annotated, annotated),
                    values(store, "put" + when, "lock" + when, "annotated" + when, "loaded" + when));
        }
    }

    @ParameterizedTest
    @EnumSource
    void rollbackSparesWhatOthersHaveWrittenSince(Store store) {
        rollBack(prices(store)::inTransaction, () -> {
            for (String prefix : List.of("put", "equal", "annotated")) {
                a(store).put(prefix + key, "mine");
            }
            assertNull(a(store).putIfAbsent("lock" + key, "mine"));
            elsewhere(() -> {
                b(store).put("put" + key, "theirs");
                b(store).put("equal" + key, "mine");
                prices(store).put("annotated" + key, "theirs");
                b(store).evict("lock" + key);
                assertNull(b(store).putIfAbsent("lock" + key, "theirs"));
            });
        });
        assertEquals(List.of("theirs", "mine", "theirs", "theirs"), values(store, "put", "equal", "annotated", "lock"));
    }

    @ParameterizedTest
    @EnumSource
    void putsAfterAClearOutlastTheCommit(Store store) {
        Prices prices = prices(store);
        prices.inTransaction(() -> {
            a(store).put("earlier" + key, "mine");
            a(store).clear();
            a(store).put("put" + key, "mine");
            assertNull(a(store).putIfAbsent("lock" + key, "mine"));
            prices.put("annotated" + key, "mine");
            CacheJobs.job(() -> {
                assertNull(a(store).get("missed" + key));
                a(store).put("missed" + key, "mine");
            });
            elsewhere(() -> prices.get("loaded" + key, () -> "old row"));
        });
        assertEquals(Collections.nCopies(4, "mine"), values(store, "put", "lock", "annotated", "missed"));
        assertNull(b(store).get("earlier" + key));
        assertEquals(store == Store.REDIS ? "old row" : "new row", prices.get("loaded" + key, () -> "new row"));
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
    @CsvSource({"REDIS,1200000", "KLATCH,140000", "KLATCH,1200000", "KLATCH,8388608"})
    void jobSharesALargeValue(Store store, int bytes) {
        a(store).put(key, new byte[bytes]);
        assertArrayEquals(new byte[bytes], b(store).get(key, byte[].class));
        CacheJobs.job(() -> {
            assertNull(a(store).get("missed" + key));
            a(store).put("missed" + key, new byte[bytes]);
        });
        assertArrayEquals(new byte[bytes], b(store).get("missed" + key, byte[].class));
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
    void orderOfALinkedSetOrMapCounts(Store store) {
        Function<List<String>, List<Object>> keysOf = columns -> {
            var sort = new LinkedHashMap<String, String>();
            columns.forEach(column -> sort.put(column, "asc"));
            return List.of(new LinkedHashSet<>(columns), sort, new SimpleKey(1, sort));
        };
        List<List<String>> orders = List.of(List.of("a" + key, "b"), List.of("b", "a" + key));
        for (List<String> order : orders) {
            keysOf.apply(order)
                    .forEach(each -> assertEquals(order, prices(store).get(each, () -> order)));
        }
        if (store == Store.KLATCH) { // an eviction reaches each key that equals its own
            for (List<String> evicted : orders) {
                orders.forEach(order ->
                        keysOf.apply(order).forEach(each -> prices(store).get(each, () -> order)));
                keysOf.apply(evicted).forEach(b(store)::evict);
                orders.forEach(order -> keysOf.apply(order).forEach(each -> assertNull(a(store).get(each))));
            }
        }
    }

    @ParameterizedTest
    @EnumSource
    void keysWithTheSameTextEvictEachOther(Store store) {
        List<List<Object>> pairs = List.of(
                List.of(key + ",4", List.of(key, 4)),
                List.of(key, List.of(key)),
                List.of(List.of("z", key), new LinkedHashSet<>(List.of("z", key))),
                List.of(Map.of(key, 1), "{" + key + "=1}"));
        for (List<Object> pair : pairs) {
            for (int stored = 0; stored < 2; stored++) {
                a(store).put(pair.get(stored), "old");
                b(store).evict(pair.get(1 - stored));
                assertNull(a(store).get(pair.get(stored)), pair.toString());
            }
        }
    }

    /** Redis takes such keys too, but gives all limits one value. */
    @Test
    void limitIsPartOfAKey() {
        Store store = Store.KLATCH;
        a(store).put(new SimpleKey(key, Limit.of(5)), "five");
        assertNull(b(store).get(new SimpleKey(key, Limit.of(6))));
        assertNull(b(store).get(new SimpleKey(key, Limit.unlimited())));
        assertEquals("five", b(store).get(new SimpleKey(key, Limit.of(5)), String.class));
    }

    static class Tenants {
        @Bean
        RedisCacheConfiguration prefixes() {
            return RedisCacheConfiguration.defaultCacheConfig().computePrefixWith(name -> "tenant::" + name);
        }
    }

    @Test
    void configurationOfRedisIsNotIgnoredSilently() {
        var error = assertThrows(
                RuntimeException.class, () -> start(Store.KLATCH, Tenants.class).close());
        String report = NestedExceptionUtils.getMostSpecificCause(error).getMessage();
        assertTrue(report.contains("The bean prefixes is a RedisCacheConfiguration"), report);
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
        @ConditionalOnProperty(name = "klatch.cache.enabled", havingValue = "false")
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
            if (store == Store.KLATCH) {
                SharedCacheFixture.outlastAll(caches(server));
            }
            for (int i = 0; i < 4; i++) {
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
