package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.InvalidClassException;
import java.io.ObjectInputStream;
import java.io.Serializable;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.IntFunction;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import klatch.client.KlatchException;
import klatch.spring.HealthSource;
import klatch.spring.cache.CacheJobs;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CacheConfig;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.CachePut;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.Caching;
import org.springframework.cache.concurrent.ConcurrentMapCacheManager;
import org.springframework.cache.interceptor.SimpleKey;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** Runs two servers on one SQL database. The first is a web application, and also has klatch's sessions. */
class SpringCacheTest extends SpringCacheFixture {
    private static final DataSource DATABASE = new DriverManagerDataSource("jdbc:h2:mem:shop;DB_CLOSE_DELAY=-1");
    private static final JdbcTemplate SQL = new JdbcTemplate(DATABASE);
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();
    private static final Supplier<Object> NEVER = () -> {
        throw new AssertionError("the value should have been cached");
    };

    private static ConfigurableApplicationContext first;
    private static ConfigurableApplicationContext second;
    private static Prices a;
    private static Prices b;

    private final String key = UUID.randomUUID().toString();

    @CacheConfig(cacheNames = "prices")
    static class Prices {
        @Cacheable(key = "#p0")
        public Object get(String key, Supplier<Object> load) {
            return load.get();
        }

        @Cacheable(key = "#p0", sync = true)
        public Object getOnce(String key, Supplier<Object> load) {
            return load.get();
        }

        @CachePut(key = "#p0")
        public Object put(String key, Supplier<Object> write) {
            return write.get();
        }

        @Cacheable(key = "#p0")
        public Object getSorted(List<String> ids, Supplier<Object> load) {
            return load.get();
        }

        @Caching(cacheable = @Cacheable(key = "#p0"), put = @CachePut(key = "#p1"))
        public Object getAndPut(String key, String other, Supplier<Object> load) {
            return load.get();
        }

        @CacheEvict
        public void evict(String key) {}

        @CacheEvict(allEntries = true)
        public void clear() {}
    }

    @Import(Prices.class)
    static class Shop {
        @Bean
        DataSource dataSource() {
            return DATABASE;
        }
    }

    @Import(Shop.class)
    @RestController
    static class Pages {
        private final Prices prices;

        Pages(Prices prices) {
            this.prices = prices;
        }

        @GetMapping(path = "/catalog", produces = "text/plain")
        String catalog() {
            return IntStream.range(0, 10)
                    .mapToObj(
                            i -> prices.get("a" + i, UUID::randomUUID) + "" + prices.getOnce("b" + i, UUID::randomUUID))
                    .collect(Collectors.joining());
        }

        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.build();
        }
    }

    /** Has the methods of docs/frameworks/spring-boot.md. */
    @Import(Shop.class)
    static class Guide {
        private final JdbcTemplate sql = SQL;

        @Cacheable(cacheNames = "prices", sync = true)
        public int price(String id) {
            return sql.queryForObject("select price from prices where id = ?", Integer.class, id);
        }

        @Transactional
        @CacheEvict(cacheNames = "prices", key = "#id")
        public void changePrice(String id, int price) {
            sql.update("update prices set price = ? where id = ?", price, id);
        }
    }

    /** Fails to deserialize like a class whose serialVersionUID has changed, if it comes from the old release. */
    record Release(boolean old) implements Serializable {
        private Object readResolve() throws IOException {
            if (old) {
                throw new InvalidClassException("local class incompatible");
            }
            return this;
        }
    }

    /** The property klatch.serial-filter of the second server rejects this class. */
    static final class Forbidden implements Serializable {
        static final AtomicInteger READS = new AtomicInteger();

        private void readObject(ObjectInputStream in) {
            READS.incrementAndGet();
        }
    }

    @BeforeAll
    static void startServers() {
        SQL.execute("create table if not exists prices (id varchar primary key, price int)");
        first = start(Pages.class, "klatch.sessions.enabled=true", "klatch.spring-session=false");
        second = start(
                Shop.class,
                NO_WEB,
                "klatch.serial-filter=!" + Forbidden.class.getName(),
                "klatch.cache.ttl=600",
                "klatch.cache.caches.briefOffers.ttl=100ms",
                "spring.cache.cache-names=listed");
        a = first.getBean(Prices.class);
        b = second.getBean(Prices.class);
    }

    @AfterAll
    static void stopServers() {
        first.close();
        second.close();
        THREADS.shutdownNow();
    }

    @BeforeEach
    void insertRow() {
        SQL.update("insert into prices values (?, 1)", key);
    }

    private Object row() {
        return SQL.queryForObject("select price from prices where id = ?", Integer.class, key);
    }

    private Object update(int price) {
        SQL.update("update prices set price = ? where id = ?", price, key);
        return price;
    }

    private Object read(Prices server, boolean sync) {
        return sync ? server.getOnce(key, this::row) : server.get(key, this::row);
    }

    private static Cache cache(ConfigurableApplicationContext server) {
        return server.getBean(CacheManager.class).getCache("prices");
    }

    private static TransactionTemplate transaction() {
        return new TransactionTemplate(first.getBean(PlatformTransactionManager.class));
    }

    /** Runs a step on another thread, and so outside the caller's transaction. */
    private static <T> T elsewhere(Supplier<T> step) {
        return CompletableFuture.supplyAsync(step, THREADS).join();
    }

    @Test
    void annotationsActOnAllServers() {
        assertEquals(1, a.get(key, () -> 1));
        assertEquals(1, b.get(key, NEVER));
        a.put(key, () -> 2);
        assertEquals(2, b.getOnce(key, NEVER));
        a.evict(key);
        assertNull(b.get(key, () -> null));
        assertNull(a.get(key, NEVER));
        b.clear();
        assertEquals(3, a.get(key, () -> 3));
    }

    @Test
    void guideWorks() throws IOException {
        String guide = Files.readString(Path.of("../../docs/frameworks/spring-boot.md"));
        String[] blocks = guide.split("\n## Cache\n")[1].split("```\\w*\n");
        String source = Files.readString(Path.of("src/test/java/klatch/cache/SpringCacheTest.java"));
        assertTrue(source.replaceAll("\\s", "").contains(blocks[3].replaceAll("\\s", "")), blocks[3]);
        String[] properties = blocks[1]
                .replace("http://127.0.0.1:7070", node.url)
                .concat(NO_WEB)
                .lines()
                .filter(line -> !line.startsWith("#"))
                .toArray(String[]::new);
        try (var server = start(Guide.class, properties)) {
            assertEquals(1, server.getBean(Guide.class).price(key));
            assertEquals(1, b.getOnce(key, NEVER)); // waits for the fill, which the first server sends without waiting
            server.getBean(Guide.class).changePrice(key, 2);
            assertEquals(2, read(b, true));
        }
    }

    @Test
    void pageOfTwentyHitsMakesOneCallOnTheSessionsClient() throws Exception {
        var health = first.getBean(HealthSource.class).getHealth();
        long calls = health.getCalls();
        assertOneCheck(first, "/catalog");
        assertTrue(health.getCalls() > calls);

        long checks = checks();
        a.get("a0", NEVER);
        a.get("a0", NEVER);
        assertEquals(2, checks() - checks, "outside a request, each call checks");
    }

    @Test
    @SuppressWarnings("unchecked")
    void eachCallerGetsItsOwnCopy() {
        ((List<Object>) a.get(key, ArrayList::new)).add("changed");
        for (Prices server : List.of(a, a, b, b)) {
            var got = (List<Object>) server.get(key, NEVER);
            assertEquals(List.of(), got);
            got.add("changed");
        }
    }

    @Test
    void stampedeWithSyncRunsOneLoad() throws Exception {
        var loads = new AtomicInteger();
        stampede(server -> server.getOnce(key, () -> slowly(loads.incrementAndGet())));
        assertEquals(1, loads.get());
    }

    @Test
    void hotKeyWithASlowLoadSettlesWithoutSync() throws Exception {
        var loads = new AtomicInteger();
        stampede(server -> {
            // Each load has another result, so that no two puts agree.
            for (int i = 0; i < 30; i++) {
                server.get(key, () -> slowly(loads.incrementAndGet()));
            }
        });
        assertTrue(loads.get() <= 3 * 16, "16 threads have run " + loads + " loads");
        assertEquals(a.get(key, NEVER), b.get(key, NEVER));
    }

    private static void stampede(Consumer<Prices> visitor) throws Exception {
        atOnce(i -> {
            visitor.accept(i % 2 == 0 ? a : b);
            return null;
        });
    }

    private static Object slowly(Object value) {
        return new CompletableFuture<>()
                .completeOnTimeout(value, 200, TimeUnit.MILLISECONDS)
                .join();
    }

    @Test
    void slowLoadIsNotStoredAfterItsInvalidation() {
        a.get(key, () -> {
            elsewhere(() -> cache(second).evictIfPresent(key));
            return "old";
        });
        assertNull(cache(first).get(key));
        assertNull(cache(second).get(key));
    }

    @Test
    void putOfAMethodThatChangesItsArgumentIsALoad() {
        var ids = new ArrayList<>(List.of("z", key));
        a.getSorted(ids, () -> {
            ids.sort(null);
            elsewhere(() -> cache(second).putIfAbsent(ids, "written"));
            return "old";
        });
        assertEquals("written", cache(first).get(ids, String.class));
    }

    @Test
    void putBesideALoadIsAWrite() {
        b.get("put" + key, () -> "old");
        b.get("hand" + key, () -> "old");
        a.getAndPut(key, "put" + key, () -> "new");
        assertEquals("new", b.get("put" + key, NEVER));

        a.get("loaded" + key, () -> {
            cache(first).put("hand" + key, "new");
            cache(first).put("loaded" + key, "written");
            return "loaded";
        });
        assertEquals("new", b.get("hand" + key, NEVER));
        assertEquals("written", b.get("loaded" + key, NEVER));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void putIfAbsentAndEvictIfPresentSucceedForOneCaller(boolean hasNode) throws Exception {
        try (var server = start(Shop.class, NO_WEB, "klatch.enabled=" + hasNode)) {
            List<Cache> caches = List.of(cache(server), cache(hasNode ? second : server));
            List<Cache.ValueWrapper> found = atOnce(i -> caches.get(i % 2).putIfAbsent(key, i));
            int winner = found.indexOf(null);
            assertEquals(
                    15,
                    found.stream()
                            .filter(other -> other != null && other.get().equals(winner))
                            .count());
            assertEquals(1, Collections.frequency(atOnce(i -> caches.get(i % 2).evictIfPresent(key)), true));
        }
    }

    private static <T> List<T> atOnce(IntFunction<T> call) throws Exception {
        var results = new ArrayList<T>();
        var calls = IntStream.range(0, 16)
                .<Callable<T>>mapToObj(i -> () -> call.apply(i))
                .toList();
        for (var done : THREADS.invokeAll(calls)) {
            results.add(done.get());
        }
        return results;
    }

    @Test
    void slowPutDoesNotReplaceANewerOne() {
        a.put(key, () -> {
            update(2);
            elsewhere(() -> b.put(key, () -> update(3)));
            return 2;
        });
        assertEquals(3, read(a, false));
        assertEquals(3, read(b, false));
    }

    /** After its own eviction, a call checks again. That check is too late to vouch for the method's value. */
    @Test
    void slowPutDoesNotReplaceANewerOneAfterItsOwnEviction() {
        a.put(key, () -> {
            cache(first).evict(key);
            update(2);
            elsewhere(() -> b.put(key, () -> update(3)));
            return 2;
        });
        assertEquals(3, read(a, false));
        assertEquals(3, read(b, false));
    }

    @ParameterizedTest
    @CsvSource({"true,true", "true,false", "false,true", "false,false"})
    void readBeforeTheCommitOfAnEvictionDoesNotKeepTheOldRow(boolean sync, boolean all) {
        read(a, sync);
        transaction().executeWithoutResult(status -> {
            update(2);
            if (all) {
                a.clear();
            } else {
                a.evict(key);
            }
            assertEquals(2, read(a, sync), "the transaction bypasses what it has evicted");
            assertEquals(1, elsewhere(() -> read(a, sync)));
            assertEquals(1, elsewhere(() -> read(b, sync)));
        });
        assertEquals(2, read(a, sync));
        assertEquals(2, read(b, sync));
    }

    @Test
    void putTakesEffectAtTheCommitAndNotAfterARollback() {
        transaction().executeWithoutResult(status -> {
            a.put(key, () -> update(2));
            assertEquals(2, a.get(key, NEVER), "the transaction reads its own put");
            assertNull(elsewhere(() -> cache(first).get(key)));
            status.setRollbackOnly();
        });
        assertNull(cache(first).get(key));
        assertNull(cache(second).get(key));

        transaction().executeWithoutResult(status -> a.put(key, () -> update(3)));
        assertEquals(3, b.get(key, NEVER));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void loadOfAnUncommittedRowIsCachedOnlyByTheCommit(boolean sync) {
        for (boolean commits : List.of(false, true)) {
            transaction().executeWithoutResult(status -> {
                update(2);
                assertEquals(2, read(a, sync));
                assertNull(elsewhere(() -> cache(second).get(key)));
                if (!commits) {
                    status.setRollbackOnly();
                }
            });
            assertEquals(commits ? 2 : null, cache(second).get(key, Integer.class));
        }
    }

    @ParameterizedTest
    @CsvSource({"100,1", "18,900000"})
    void putBeyondTheLimitsOfATransactionOnlyEvicts(int puts, int bytes) {
        read(b, false);
        transaction().executeWithoutResult(status -> {
            IntStream.range(0, puts).forEach(i -> a.put(key + i, () -> new byte[bytes]));
            a.put(key, () -> new byte[bytes]);
            assertNull(cache(first).get(key), "the transaction does not hold the value");
            a.get("loaded" + key, () -> new byte[bytes]);
            assertNull(cache(first).get("loaded" + key));
            assertNotNull(cache(first).get(key + 0));
        });
        assertNull(cache(second).get(key));
        assertNotNull(cache(second).get(key + 0));
    }

    @Test
    void transactionRepeatsMoreEvictionsThanFitIntoOneCall() {
        transaction()
                .executeWithoutResult(status -> IntStream.range(0, 250).forEach(i -> {
                    a.evict(key + i);
                    elsewhere(() -> b.get(key + i, () -> "old"));
                }));
        IntStream.range(0, 250).forEach(i -> assertNull(cache(second).get(key + i)));
    }

    /**
     * Spring sorts all synchronizations whenever somebody lists them, and each published event may have added one. For
     * another size, set the property "calls".
     */
    @Test
    void transactionWithManyCallsAndEventsIsLinear() {
        int rounds = Integer.getInteger("calls", 4_000) / 4;
        var comparisons = new AtomicInteger();
        var health = first.getBean(HealthSource.class).getHealth();
        long callsAtCommit = transaction()
                .execute(status -> CacheJobs.job(() -> {
                    for (int i = 0; i < 4 * rounds; i++) {
                        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                            @Override
                            public int getOrder() {
                                comparisons.incrementAndGet();
                                return 0;
                            }
                        });
                    }
                    for (int i = 0; i < rounds; i++) {
                        a.evict(key + i);
                        cache(first).put("put" + key + i, i);
                        a.get(key, () -> 1);
                        a.get(key + i, () -> 1);
                    }
                    assertEquals(0, comparisons.get());
                    return health.getCalls();
                }));
        long calls = health.getCalls() - callsAtCommit;
        assertTrue(calls < rounds / 20, "the commit has made " + calls + " calls");
    }

    @Test
    void handWrittenPutActsAtOnceAndSurvivesARollback() {
        for (boolean commits : List.of(false, true)) {
            transaction().executeWithoutResult(status -> {
                cache(first).evict(key);
                cache(first).evict("lock" + key);
                cache(first).put(key, "put");
                assertNull(cache(first).putIfAbsent("lock" + key, "mine"));
                assertEquals("put", cache(first).get(key, String.class));
                assertEquals("put", elsewhere(() -> b.get(key, NEVER)));
                if (!commits) {
                    status.setRollbackOnly();
                }
            });
            assertEquals("put", cache(second).get(key, String.class));
            assertEquals("mine", cache(second).get("lock" + key, String.class));
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void endOfATransactionSparesTheNextHoldersLock(boolean commits) {
        transaction().executeWithoutResult(status -> {
            assertNull(cache(first).putIfAbsent(key, "first"));
            assertTrue(cache(first).evictIfPresent(key));
            assertNull(elsewhere(() -> cache(second).putIfAbsent(key, "second")));
            assertEquals("second", cache(first).putIfAbsent(key, "first").get());
            if (!commits) {
                status.setRollbackOnly();
            }
        });
        assertEquals("second", b.get(key, NEVER));
    }

    @Test
    void putAtTheCommitYieldsToALaterWrite() {
        transaction().executeWithoutResult(status -> {
            a.put(key, () -> "older");
            elsewhere(() -> b.put(key, () -> "newer"));
            assertEquals("loaded", a.get(key, () -> "loaded"), "the transaction's own value is outdated");
        });
        assertNull(cache(second).get(key));
    }

    @ParameterizedTest
    @ValueSource(strings = {"evict", "put", "clear", "commit"})
    void putAfterAClearYieldsToWhatOthersDoBeforeTheCommit(String other) throws Exception {
        var cleared = new CompletableFuture<Void>();
        var mayCommit = new CompletableFuture<Void>();
        // This transaction clears first, and changes the row last. So only the repeat of its clear is a later event.
        var earlier = THREADS.submit(() -> transaction().executeWithoutResult(status -> {
            b.clear();
            b.put("other" + key, () -> "value");
            cleared.complete(null);
            mayCommit.join();
        }));
        cleared.join();
        Runnable commit = () -> {
            mayCommit.complete(null);
            assertDoesNotThrow(() -> earlier.get());
        };
        if (!"commit".equals(other)) {
            commit.run();
        }
        transaction().executeWithoutResult(status -> {
            a.clear();
            a.put(key, () -> "older");
            CompletableFuture.runAsync(
                            switch (other) {
                                case "evict" -> () -> b.evict(key);
                                case "put" -> () -> cache(second).put(key, "newer");
                                case "clear" -> b::clear;
                                default -> commit;
                            },
                            THREADS)
                    .join();
        });
        assertNull(cache(second).get(key));
    }

    @Test
    void repeatOfAClearThatSparesPutsStillRemovesEachKindOfLoad() {
        var mayEnd = new CompletableFuture<Object>();
        var began = new CompletableFuture<Void>();
        CompletableFuture<Object> slow = transaction().execute(status -> {
            a.clear();
            cache(first).put(key, "mine");
            elsewhere(() -> b.get("get" + key, () -> "old"));
            elsewhere(() -> b.getOnce("once" + key, () -> "old"));
            elsewhere(() -> b.put("put" + key, () -> "old"));
            elsewhere(() -> CacheJobs.job(() -> {
                assertNull(cache(second).get("hand" + key));
                cache(second).put("hand" + key, "old");
                return null;
            }));
            var load = CompletableFuture.supplyAsync(
                    () -> b.get("slow" + key, () -> {
                        began.complete(null);
                        return mayEnd.join();
                    }),
                    THREADS);
            began.join();
            return load;
        });
        mayEnd.complete("old");
        slow.join();
        for (String prefix : List.of("get", "once", "put", "hand", "slow")) {
            assertNull(cache(second).get(prefix + key), prefix);
        }
        assertEquals("mine", b.get(key, NEVER));
    }

    @Test
    void jobMakesOneCheckAndANestedJobAnother() throws IOException {
        try (var gate = new Gate(node);
                var server = start(Shop.class, gate)) {
            SharedCacheFixture.outlastAll(caches(server));
            Prices prices = server.getBean(Prices.class);
            prices.get(key, () -> "old");
            gate.takeCalls();
            CacheJobs.job(() -> {
                IntStream.range(0, 10).forEach(i -> assertEquals("old", prices.get(key, NEVER)));
                assertEquals("old", cache(server).get(key, String.class));
                assertEquals(List.of("check"), gate.takeCalls());
                elsewhere(() -> cache(second).evictIfPresent(key));
                assertEquals("new", CacheJobs.job(() -> prices.get(key, () -> "new")));
            });
            b.evict(key);
            assertNull(cache(server).get(key), "the job's check has outlived the job");
        }
    }

    @Test
    void nestedJobCachesNothingThatWasEvictedSinceTheOuterOneRead() {
        CacheJobs.job(() -> {
            assertNull(cache(first).get("put" + key));
            elsewhere(() -> cache(second).evictIfPresent("put" + key));
            elsewhere(() -> cache(second).evictIfPresent(key));
            CacheJobs.job(() -> {
                cache(first).put("put" + key, "old");
                assertEquals("old", a.get(key, () -> "old"));
            });
        });
        assertNull(cache(second).get("put" + key));
        assertEquals("new", a.get(key, () -> "new"));
    }

    @Test
    void putAfterAForgottenMissYieldsToAnEviction() {
        CacheJobs.job(() -> {
            IntStream.rangeClosed(0, 10_000)
                    .forEach(i -> assertNull(cache(first).get(key + "-" + i)));
            elsewhere(() -> cache(second).evictIfPresent(key + "-0"));
            cache(first).put(key + "-0", "old");
            cache(first).put(key, "unrelated");
        });
        assertNull(cache(second).get(key + "-0"));
        assertEquals("unrelated", cache(second).get(key, String.class));
    }

    @Import({Shop.class, Tolerant.class})
    static class TolerantShop {}

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void failedEvictionAtTheCommitIsReportedAndSkipsNoCallback(boolean tolerant) throws Exception {
        try (var gate = new Gate(node);
                var server = start(tolerant ? TolerantShop.class : Shop.class, gate)) {
            var callbacks = new AtomicInteger();
            Runnable commit = () -> transaction().executeWithoutResult(status -> {
                server.getBean(Prices.class).evict(key);
                gate.fail();
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        callbacks.incrementAndGet();
                    }
                });
            });
            if (tolerant) {
                commit.run();
                assertEquals(
                        List.of("prices " + key), server.getBean(Tolerant.class).failed());
            } else {
                assertThrows(KlatchException.class, commit::run);
            }
            assertEquals(1, callbacks.get());
        }
    }

    @Test
    void innerTransactionHasItsOwnChanges() {
        TransactionTemplate inner = transaction();
        inner.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        transaction().executeWithoutResult(status -> {
            a.put("outer" + key, () -> 1);
            inner.executeWithoutResult(ignored -> a.put(key, () -> update(2)));
            status.setRollbackOnly();
        });
        assertEquals(2, b.get(key, NEVER));
        assertNull(cache(second).get("outer" + key));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void evictIfPresentAndInvalidateActAtOnceAndAtTheCommit(boolean all) {
        read(b, false);
        transaction().executeWithoutResult(status -> {
            update(2);
            assertEquals(!all, all ? cache(first).invalidate() : cache(first).evictIfPresent(key));
            assertNull(elsewhere(() -> cache(second).get(key)));
            assertEquals(1, elsewhere(() -> read(b, false)));
        });
        assertEquals(2, read(b, false));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void changedClassIsAMiss(boolean sync) {
        a.get(key, () -> new Release(true));
        var current = new Release(false);
        assertEquals(current, sync ? b.getOnce(key, () -> current) : b.get(key, () -> current));
        assertEquals(current, b.get(key, NEVER));
    }

    @Test
    void serialFilterMakesAValueAMiss() {
        a.put(key, Forbidden::new);
        assertEquals("own", b.get(key, () -> "own"));
        assertEquals(0, Forbidden.READS.get());
    }

    @Test
    void keysAreEqualIfTheirContentIs() {
        List<Object> distinct = List.of(
                new SimpleKey("a, b", "c"),
                new SimpleKey("a", "b, c"),
                new SimpleKey("a,b", "c"),
                new SimpleKey("a", "b,c"),
                new SimpleKey("a", null),
                new SimpleKey("a", "null"),
                new SimpleKey("a", new int[] {1}),
                new SimpleKey(new SimpleKey("a"), "b"),
                new SimpleKey("a", new SimpleKey("b")),
                new TenantKey(1, "x", "y"),
                new TenantKey(2, "x", "y"),
                new TenantKey(1, "x", "x"),
                SimpleKey.EMPTY,
                new Two("x, b=y", "z"),
                new Two("x", "y, b=z"),
                new Two(List.of("x, y"), "z"),
                new Two(List.of("x", "y"), "z"),
                Optional.of(new Two("x, b=y", "z")),
                Optional.of(new Two("x", "y, b=z")),
                "\0[]",
                Map.of("a", "b"));
        distinct.forEach(key -> cache(first).put(key, distinct.indexOf(key)));
        distinct.forEach(
                key -> assertEquals(distinct.indexOf(key), cache(second).get(key, Integer.class), "" + key));

        cache(first).put(new SimpleKey(7, new TreeSet<>(Set.of("x", "y"))), "found");
        assertNotNull(cache(second).get(new SimpleKey(7L, Set.of("y", "x"))));
        assertNotNull(cache(second).get(new TenantKey(1, "x", new String("x"))));
        assertNotNull(cache(second).get("Two[a=[x, y], b=z]"), "a record is its text, unless that is ambiguous");
    }

    record Two(Object a, Object b) {}

    /** Has state beside SimpleKey's own, as a KeyGenerator may add it. */
    static final class TenantKey extends SimpleKey {
        final long tenant;
        final String region;
        final String language;

        TenantKey(long tenant, String region, String language) {
            super("a", "b");
            this.tenant = tenant;
            this.region = region;
            this.language = language;
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof TenantKey key
                    && tenant == key.tenant
                    && region.equals(key.region)
                    && language.equals(key.language);
        }
    }

    /** The text has no hash code and no version, so an eviction also reaches servers with another Spring. */
    @Test
    void simpleKeyIsTheSameInEveryProcess() {
        cache(first).put(new SimpleKey(Plan.OLD, 7), "found");
        var shared = (SharedCache) cache(second).getNativeCache();
        String text = "\0(\254\355\0\5sr\0\57" + SimpleKey.class.getName() + "xpt\0\14\300\200[3:OLD1:7]";
        assertTrue(shared.peek(new Request(), text, Runnable::run).join().isHit());
    }

    enum Plan {
        OLD,
        NEW;

        @Override
        public String toString() {
            return "Free";
        }
    }

    @Test
    void enumConstantsWithTheSameLabelAreDifferentKeys() {
        cache(first).put(Plan.OLD, 1);
        assertNull(cache(second).get(Plan.NEW));
        assertEquals(1, cache(second).get(Plan.OLD, Integer.class));
    }

    @Test
    void unsupportedCallsSayWhatToDo() {
        assertMessage("The limit is 8 MiB", () -> cache(first).put(key, new byte[9 << 20]));
        assertMessage("needs a toString()", () -> cache(first).get(new SimpleKey(1, new Object())));
        assertMessage("needs a toString()", () -> cache(first).get(Optional.of(new Object())));
        assertMessage("needs a toString()", () -> cache(first).get(new Two(1, List.of(new Object()))));
        assertMessage("must be Serializable", () -> a.get(key, Object::new));
        assertMessage("must be Serializable", () -> a.getOnce(key, Object::new));
        assertMessage(
                "no database",
                () -> a.getOnce(key, () -> {
                    throw new IllegalStateException("no database");
                }));
    }

    @Test
    void cacheWithoutANodeTreatsKeysAndValuesLikeTheSharedOne() {
        try (var server = start(Shop.class, NO_WEB, "klatch.enabled=false")) {
            cache(server).put(7L, new ArrayList<>());
            assertNotSame(cache(server).get(7).get(), cache(server).get("7").get());
            cache(server).put(List.of(1, 2), null);
            assertNull(cache(server).get(new int[] {1, 2}).get());
            cache(server).evict("1,2");
            assertNull(cache(server).get(List.of(1, 2)));
            assertEquals("inner", cache(server).get(key, () -> cache(server).get(key, () -> "inner")));
            assertMessage("needs a toString()", () -> cache(server).get(new SimpleKey(1, new Object())));
            assertMessage("Serializable", () -> cache(server).put(key, new Object()));
        }
    }

    private static void assertMessage(String want, Runnable call) {
        String got = assertThrows(RuntimeException.class, call::run).getMessage();
        assertTrue(got.contains(want), got);
    }

    @Test
    void loadThatReachesItsOwnKeyAgainDoesNotWaitForItself() throws Exception {
        try (var gate = new Gate(node);
                var server = start(Shop.class, gate)) {
            Prices prices = server.getBean(Prices.class);
            assertEquals(1, prices.getOnce(key, () -> cache(server).get(key, () -> prices.getOnce(key, () -> 1))));
            assertEquals(1, gate.count("get"), "an inner call has taken over the load");
        }
    }

    @Test
    void eachCacheCanHaveItsOwnTtl() throws Exception {
        CacheManager manager = second.getBean(CacheManager.class);
        assertTrue(manager.getCacheNames().containsAll(List.of("listed", "prices")));
        Cache brief = manager.getCache("briefOffers");
        cache(second).put(key, 1);
        brief.put(key, 1);
        until(() -> brief.get(key) == null);
        Thread.sleep(600);
        assertNotNull(cache(second).get(key), "a ttl without a unit is in seconds");
    }

    @ParameterizedTest
    @CsvSource({
        "klatch.cache.enabled=false,cacheManager,ConcurrentMapCacheManager",
        "klatch.enabled=false,klatchCacheManager,InMemoryCacheManager"
    })
    void applicationCanDoWithoutTheSharedCache(String property, String bean, String type) {
        try (var server = start(Shop.class, NO_WEB, property, "spring.cache.type=simple")) {
            assertEquals(
                    type,
                    server.getBean(bean, ConcurrentMapCacheManager.class)
                            .getClass()
                            .getSimpleName());
            assertEquals(1, server.getBean(Prices.class).get(key, () -> 1));
            assertEquals(1, server.getBean(Prices.class).get(key, NEVER));
        }
    }

    @ParameterizedTest
    @CsvSource({
        "klatch.cache.tll=1, cannot honor the properties [klatch.cache.tll]",
        "klatch.cache.caches.prices.tll=1, klatch.cache.caches.prices.tll",
        "spring.cache.redis.time-to-live=1m, cannot honor the properties [spring.cache.redis]",
        "spring.cache.redis.time-to-live=600000, and set klatch.cache.ttl=600000ms",
        "klatch.lock-paths=/, [klatch.lock-paths] would be ignored",
        "klatch.nodes=, needs klatch.nodes",
        "spring.application.name=, needs spring.application.name"
    })
    void propertyWithoutEffectStopsTheStart(String property, String reason) {
        var e = assertThrows(
                RuntimeException.class,
                () -> start(Shop.class, NO_WEB, property).close());
        String got = NestedExceptionUtils.getMostSpecificCause(e).getMessage();
        assertTrue(got.contains(reason), got);
    }
}
