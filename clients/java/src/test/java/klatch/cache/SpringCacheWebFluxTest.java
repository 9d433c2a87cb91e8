package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeFalse;

import java.time.Duration;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import klatch.client.KlatchException;
import klatch.spring.cache.ReactiveCacheJobs;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.SpringBootVersion;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CacheConfig;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.CachePut;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.security.config.web.server.ServerHttpSecurity;
import org.springframework.security.web.server.SecurityWebFilterChain;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.reactive.AbstractReactiveTransactionManager;
import org.springframework.transaction.reactive.GenericReactiveTransaction;
import org.springframework.transaction.reactive.TransactionSynchronization;
import org.springframework.transaction.reactive.TransactionSynchronizationManager;
import org.springframework.transaction.reactive.TransactionalOperator;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Scheduler;
import reactor.core.scheduler.Schedulers;

/** Tests methods that return Mono, Flux and CompletableFuture. The first server runs WebFlux. */
class SpringCacheWebFluxTest extends SpringCacheFixture {
    private static final Mono<String> NEVER = Mono.error(new AssertionError("the value should have been cached"));

    private static final ThreadLocal<String> USER = new ThreadLocal<>();

    private static ConfigurableApplicationContext first;
    private static ConfigurableApplicationContext second;
    private static Prices a;
    private static Prices b;

    private final String key = UUID.randomUUID().toString();

    @CacheConfig(cacheNames = "prices")
    public static class Prices {
        @Cacheable(key = "#p0")
        public Mono<String> get(String key, Mono<String> load) {
            return load;
        }

        @Cacheable(key = "#p0", sync = true)
        public Mono<String> getOnce(String key, Mono<String> load) {
            return load;
        }

        @Cacheable(key = "#p0")
        public Flux<String> list(String key, Flux<String> load) {
            return load;
        }

        @Cacheable(key = "#p0")
        public CompletableFuture<String> future(String key, Mono<String> load) {
            return load.toFuture();
        }

        @Cacheable(key = "#p0", sync = true)
        public CompletableFuture<String> futureOnce(String key, Mono<String> load) {
            return load.toFuture();
        }

        @Cacheable(
                cacheNames = {"prices", "offers"},
                key = "#p0")
        public Mono<String> getFromTwo(String key, Mono<String> load) {
            return load;
        }

        @CachePut(key = "#p0")
        public Mono<String> put(String key, String value) {
            return later(value);
        }

        @Cacheable(key = "#p0 + #root.target.user()")
        public Mono<String> profile(String key, Mono<String> load) {
            return load;
        }

        @Cacheable(key = "#p0 + #root.target.user()", sync = true)
        public Mono<String> profileOnce(String key, Mono<String> load) {
            return load;
        }

        @CachePut(key = "#p0 + #root.target.user()")
        public Mono<String> putProfile(String key) {
            return Mono.just("written by " + user());
        }

        public String user() {
            return USER.get();
        }

        @CachePut(key = "#p0")
        public CompletableFuture<String> putInFuture(String key, String value) {
            return later(value).toFuture();
        }

        @CachePut(key = "#p0")
        public Mono<String> putAtOnce(String key, String value) {
            return Mono.just(value);
        }

        @CachePut(key = "#p0")
        public CompletableFuture<String> putAtOnceInFuture(String key, String value) {
            return CompletableFuture.completedFuture(value);
        }

        @CacheEvict(key = "#p0", beforeInvocation = true)
        public Mono<String> evictBefore(String key, Supplier<Mono<String>> body) {
            return body.get();
        }

        @CacheEvict
        public Mono<Void> evict(String key) {
            return later(key).then();
        }

        @CacheEvict
        public CompletableFuture<String> evictInFuture(String key) {
            return later(key).toFuture();
        }
    }

    @Import(Prices.class)
    @RestController
    static class Pages {
        private final Prices prices;

        Pages(Prices prices) {
            this.prices = prices;
        }

        @GetMapping(path = "/catalog", produces = "text/plain")
        Mono<String> catalog() {
            Mono<String> load = later(UUID.randomUUID().toString());
            return Flux.range(0, 10)
                    .concatMap(i -> Mono.just(i).publishOn(Schedulers.parallel())) // each read is on another thread
                    .concatMap(i -> prices.get("a" + i, load).concatWith(prices.getOnce("b" + i, load)))
                    .collect(Collectors.joining());
        }

        @Bean
        SecurityWebFilterChain security(ServerHttpSecurity http) {
            return http.build();
        }
    }

    /** Begins and ends reactive transactions, without a database. */
    static final class Transactions extends AbstractReactiveTransactionManager {
        @Override
        protected Object doGetTransaction(TransactionSynchronizationManager manager) {
            return new Object();
        }

        @Override
        protected Mono<Void> doBegin(TransactionSynchronizationManager manager, Object o, TransactionDefinition d) {
            return Mono.empty();
        }

        @Override
        protected Mono<Void> doCommit(TransactionSynchronizationManager manager, GenericReactiveTransaction status) {
            return Mono.empty();
        }

        @Override
        protected Mono<Void> doRollback(TransactionSynchronizationManager manager, GenericReactiveTransaction status) {
            return Mono.empty();
        }
    }

    @BeforeAll
    static void startServers() {
        assumeFalse(SpringBootVersion.getVersion().startsWith("2."), "Spring caches such results since 6.1");
        first = start(Pages.class, "spring.main.web-application-type=reactive");
        second = start(Prices.class, NO_WEB);
        a = first.getBean(Prices.class);
        b = second.getBean(Prices.class);
    }

    @AfterAll
    static void stopServers() {
        if (first != null) {
            first.close();
            second.close();
        }
    }

    /** Emits a value on one of Reactor's threads that must not block. */
    private static Mono<String> later(String value) {
        return Mono.delay(Duration.ofMillis(1)).thenReturn(value);
    }

    private Mono<String> read(Prices server, String method, Mono<String> load) {
        return switch (method) {
            case "get" -> server.get(key, load);
            case "getOnce" -> server.getOnce(key, load);
            case "list" -> server.list(key, load.flux()).singleOrEmpty();
            case "future" -> Mono.fromFuture(() -> server.future(key, load));
            default -> Mono.fromFuture(() -> server.futureOnce(key, load));
        };
    }

    private Cache.ValueWrapper cached() {
        return second.getBean(CacheManager.class).getCache("prices").get(key);
    }

    /** Makes the first server check. Until then, an asynchronous put of a recently written key only evicts. */
    private static void readAnotherKey() {
        a.get("another", later("value")).block();
    }

    @ParameterizedTest
    @ValueSource(strings = {"get", "getOnce", "list", "future", "futureOnce"})
    void valueIsSharedUntilItsEviction(String method) {
        assertEquals("old", read(a, method, later("old")).block());
        assertEquals("old", read(b, method, NEVER).block());
        a.evict(key).block();
        assertEquals("new", read(b, method, later("new")).block());
        assertEquals("new", read(a, method, NEVER).block());
        b.evictInFuture(key).join();
        assertEquals("newer", read(a, method, later("newer")).block());
    }

    @ParameterizedTest
    @ValueSource(strings = {"get", "getOnce", "list", "future", "futureOnce"})
    void slowLoadIsNotStoredAfterItsInvalidation(String method) {
        assertEquals("old", read(a, method, b.evict(key).then(later("old"))).block());
        assertNull(cached());
        assertEquals("new", read(a, method, later("new")).block());
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void keyHasTheUserOfTheCallingThread(boolean sync) {
        for (String user : List.of("alice", "bob")) {
            USER.set(user);
            Mono<String> profile = sync ? a.profileOnce(key, later(user)) : a.profile(key, later(user));
            assertEquals(user, profile.subscribeOn(Schedulers.boundedElastic()).block());
        }
    }

    /** Spring reads only the first cache of such a method, but puts into both. The second may have a private value. */
    @Test
    void putIntoTheSecondCacheIsNoWrite() throws Exception {
        Cache offers = second.getBean(CacheManager.class).getCache("offers");
        a.getFromTwo(key, later("loaded")).block();
        assertNull(offers.get(key));

        Mono<String> overtaken =
                Mono.fromRunnable(() -> offers.put("late" + key, "written")).thenReturn("old");
        a.getFromTwo("late" + key, overtaken).block();
        assertEquals("written", offers.get("late" + key).get());

        try (var gate = new Gate(node);
                var server = start(Prices.class, gate)) {
            gate.fail();
            assertEquals(
                    "loaded",
                    server.getBean(Prices.class)
                            .getFromTwo(key, later("loaded"))
                            .block());
            assertEquals(0, gate.count("put"));
        }
    }

    @Test
    void loadThatReachesItsOwnKeyAgainDoesNotWaitForItself() throws Exception {
        try (var gate = new Gate(node);
                var server = start(Prices.class, gate)) {
            Prices prices = server.getBean(Prices.class);
            Mono<String> load = later("").flatMap(ignored -> prices.getOnce(key, later("inner")));
            assertEquals("inner", prices.getOnce(key, load).block());
            assertEquals(1, gate.count("get"), "the inner call has taken over the load");
        }
    }

    @Test
    void putStaysOnTheCallingThread() {
        USER.set("alice");
        assertEquals("written by alice", a.putProfile(key).block());
        assertEquals("written by alice", b.profile(key, NEVER).block());
    }

    @ParameterizedTest
    @CsvSource({"true,true", "true,false", "false,true", "false,false"})
    void slowPutIsStoredUnlessANewerOneHasOvertakenIt(boolean future, boolean overtaken) throws Exception {
        try (var proxy = new Gate(node);
                var server = start(Prices.class, NO_WEB, "klatch.nodes=" + proxy.url, "klatch.discovery=false")) {
            Prices slow = server.getBean(Prices.class);
            slow.get(key, later("oldest")).block();
            proxy.hold("put");
            CompletableFuture<String> put = future
                    ? slow.putAtOnceInFuture(key, "older")
                    : slow.putAtOnce(key, "older").toFuture();
            if (overtaken) {
                b.put(key, "newer").block();
            }
            assertFalse(put.isDone());
            proxy.open();
            put.join();
            for (Prices reader : List.of(slow, b)) {
                assertEquals(
                        overtaken ? "newer" : "older",
                        reader.get(key, later("newer")).block());
            }
        }
    }

    @Test
    void putThatBeginsAfterAnotherServersPutIsStored() {
        for (Scheduler threads : List.of(Schedulers.parallel(), Schedulers.boundedElastic())) {
            for (int i = 0; i < 30; i++) {
                String value = "value" + i;
                Mono.defer(() -> b.put(key, "other")).subscribeOn(threads).block();
                Mono.defer(() -> a.put(key, value)).subscribeOn(threads).block();
                assertEquals(value, cached().get());
                Mono.fromFuture(() -> b.putInFuture(key, "in future"))
                        .subscribeOn(threads)
                        .block();
                assertEquals("in future", cached().get());
            }
        }
    }

    private static TransactionTemplate jdbcTransaction() {
        return new TransactionTemplate(new DataSourceTransactionManager(new DriverManagerDataSource("jdbc:h2:mem:")));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void putBelongsToTheTransactionOfTheCallingThread(boolean future) {
        for (boolean commits : List.of(false, true)) {
            jdbcTransaction().executeWithoutResult(status -> {
                (future ? a.putInFuture(key, "new") : a.put(key, "new").toFuture()).join();
                assertNull(cached());
                if (!commits) {
                    status.setRollbackOnly();
                }
            });
            assertEquals(commits, cached() != null);
            readAnotherKey();
        }
    }

    @Test
    void writeThatOutlivesItsTransactionIsNotLost() {
        b.get(key, later("old")).block();
        jdbcTransaction().execute(status -> a.evict(key)).block();
        assertNull(cached());

        readAnotherKey();
        jdbcTransaction().execute(status -> a.put(key, "new")).block();
        assertEquals("new", cached().get());

        Mono<String> rolledBack = jdbcTransaction().execute(status -> {
            status.setRollbackOnly();
            return a.put(key, "uncommitted");
        });
        rolledBack.block();
        assertNull(cached());
    }

    @Test
    void evictionBeforeTheInvocationActsAgainAtTheCommit() {
        Mono<String> other = Mono.fromFuture(() -> b.get(key, later("old")).toFuture());
        Mono<String> write = a.evictBefore(
                key, () -> later("").delayElement(Duration.ofMillis(200)).then(other));
        assertEquals(
                "old",
                TransactionalOperator.create(new Transactions())
                        .transactional(write)
                        .block());
        assertNull(cached());
    }

    @Test
    void methodMayWaitForItsOwnReadBeforeItHasASubscriber() {
        a.get("other" + key, later("value")).block();
        Supplier<Mono<String>> body = () -> {
            Cache cache = first.getBean(CacheManager.class).getCache("prices");
            // Spring 5, against which this also compiles, has no such method.
            CompletableFuture<Cache.ValueWrapper> read = new SpelExpressionParser()
                    .parseExpression("retrieve('other" + key + "')")
                    .getValue(cache, CompletableFuture.class);
            return Mono.just(
                    (String) read.orTimeout(10, TimeUnit.SECONDS).join().get());
        };
        assertEquals("value", a.evictBefore(key, body).block());
    }

    @Test
    void emptyResultIsCachedAndAnErrorIsNot() {
        var failure = new IllegalStateException("no database");
        for (String method : List.of("get", "getOnce")) {
            assertEquals(
                    failure, assertThrows(IllegalStateException.class, read(a, method, Mono.error(failure))::block));
        }
        assertNull(a.get(key, Mono.empty()).block());
        assertNull(b.get(key, NEVER).block());
    }

    @Test
    void pageOfTwentyHitsMakesOneCheck() throws Exception {
        assertOneCheck(first, "/catalog");
    }

    @Test
    void eachSubscriptionToAJobMakesOneCheck() throws Exception {
        try (var gate = new Gate(node);
                var server = start(Prices.class, gate)) {
            SharedCacheFixture.outlastAll(caches(server));
            Prices prices = server.getBean(Prices.class);
            prices.get(key, later("old")).block();
            Mono<String> job = ReactiveCacheJobs.job(Flux.range(0, 10)
                    .concatMap(i -> later("").then(prices.get(key, later("new"))))
                    .last());
            gate.takeCalls();
            assertEquals("old", job.block());
            assertEquals(List.of("check"), gate.takeCalls());
            b.evict(key).block();
            assertEquals("new", job.block());
        }
    }

    @Test
    void rollbackSparesAPutFromBeforeTheSubscription() {
        Mono<String> write = a.evictBefore("other" + key, () -> {
            first.getBean(CacheManager.class).getCache("prices").put(key, "uncommitted");
            return later("");
        });
        TransactionalOperator.create(new Transactions())
                .execute(status -> write.doOnNext(value -> status.setRollbackOnly()))
                .blockLast();
        assertEquals("uncommitted", cached().get());
    }

    @Test
    void stampedeWithSyncRunsOneLoad() {
        var loads = new AtomicInteger();
        Mono<String> load =
                Mono.fromCallable(() -> "" + loads.incrementAndGet()).delayElement(Duration.ofMillis(200));
        Flux.range(0, 100).flatMap(i -> (i % 2 == 0 ? a : b).getOnce(key, load)).blockLast();
        assertEquals(1, loads.get());
    }

    @Test
    void hungNodeBlocksNoThreadButHoldsBackTheResultOfAWrite() throws Exception {
        a.get(key, later("old")).block();
        List<CompletableFuture<?>> results;
        node.signal("STOP");
        try {
            // Each method of the kind that Prices has ends on a thread of Schedulers.parallel().
            results = Flux.range(0, 2 * Schedulers.DEFAULT_POOL_SIZE)
                    .flatMapIterable(i -> List.<CompletableFuture<?>>of(
                            a.putInFuture("in future" + key + i, "value"),
                            a.evict(key).toFuture(),
                            a.evictInFuture(key),
                            a.put(key + i, "value").toFuture(),
                            a.get("get" + key, later("value")).toFuture(),
                            a.futureOnce("future" + key, later("value"))))
                    .collectList()
                    .subscribeOn(Schedulers.parallel())
                    .block();
            Flux.range(0, 20).concatMap(i -> later("tick")).blockLast(Duration.ofSeconds(2));
            assertFalse(results.stream().anyMatch(CompletableFuture::isDone));
        } finally {
            node.signal("CONT");
        }
        results.forEach(CompletableFuture::join);
        assertNull(cached());
    }

    @Test
    void failedEvictionFailsItsMethodButAReadOnlyLoads() {
        try (var server = start(Prices.class, NO_WEB, "klatch.nodes=http://127.0.0.1:1", "klatch.timeout=1")) {
            Prices prices = server.getBean(Prices.class);
            assertEquals("loaded", prices.get(key, later("loaded")).block());
            assertThrows(KlatchException.class, prices.evict(key)::block);
        }
    }

    @Import({Prices.class, Tolerant.class})
    static class TolerantShop {}

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void failedEvictionAtTheCommitIsReportedAndSkipsNoCallback(boolean tolerant) throws Exception {
        try (var gate = new Gate(node);
                var server = start(tolerant ? TolerantShop.class : Prices.class, gate)) {
            var callback = new Callback();
            Mono<?> work = server.getBean(Prices.class)
                    .evict(key)
                    .then(callback.register())
                    .doOnNext(any -> gate.fail());
            Mono<?> commit = TransactionalOperator.create(new Transactions()).transactional(work);
            if (tolerant) {
                commit.block();
                assertEquals(
                        List.of("prices " + key), server.getBean(Tolerant.class).failed());
            } else {
                assertThrows(KlatchException.class, commit::block);
            }
            assertEquals(List.of("afterCommit", "committed"), callback.calls);
        }
    }

    @Test
    void failedEvictionAtARollbackKeepsTheErrorAndSkipsNoCallback() throws Exception {
        try (var gate = new Gate(node);
                var server = start(Prices.class, gate)) {
            var callback = new Callback();
            var failure = new IllegalStateException("no database");
            Mono<?> work = server.getBean(Prices.class)
                    .evict(key)
                    .then(callback.register())
                    .doOnNext(any -> gate.fail())
                    .then(Mono.error(failure));
            Mono<?> rollback = TransactionalOperator.create(new Transactions()).transactional(work);
            assertEquals(failure, assertThrows(IllegalStateException.class, rollback::block));
            assertEquals(List.of("rolled back"), callback.calls);
        }
    }

    /** Records its calls. A transactional event listener is also called from afterCompletion. */
    private static final class Callback implements TransactionSynchronization {
        final List<String> calls = new CopyOnWriteArrayList<>();

        Mono<?> register() {
            return TransactionSynchronizationManager.forCurrentTransaction()
                    .doOnNext(manager -> manager.registerSynchronization(this));
        }

        @Override
        public Mono<Void> afterCommit() {
            return Mono.fromRunnable(() -> calls.add("afterCommit"));
        }

        @Override
        public Mono<Void> afterCompletion(int status) {
            return Mono.fromRunnable(() -> calls.add(status == STATUS_COMMITTED ? "committed" : "rolled back"));
        }
    }

    @Test
    void reactiveTransactionRepeatsItsEvictionsAndWithholdsItsPuts() {
        var operator = TransactionalOperator.create(new Transactions());
        Mono<String> other = Mono.fromFuture(() -> b.get(key, later("old")).toFuture());
        assertEquals("old", operator.transactional(a.evict(key).then(other)).block());
        assertNull(cached(), "the read before the commit is evicted");

        readAnotherKey();
        Mono<String> ownRead = Mono.defer(() -> a.put(key, "new").then(a.get(key, NEVER)));
        var rolledBack = operator.execute(status -> ownRead.doOnNext(value -> status.setRollbackOnly()));
        assertEquals("new", rolledBack.blockLast());
        assertNull(cached());

        readAnotherKey();
        operator.transactional(ownRead).block();
        assertTrue(cached() != null && cached().get().equals("new"));
    }
}
