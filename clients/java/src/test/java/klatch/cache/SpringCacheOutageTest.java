package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import klatch.client.KlatchException;
import klatch.spring.cache.CacheJobs;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.support.TransactionTemplate;

/** The client's timeout is longer than a test's, so a read that is retried like a write fails its test. */
class SpringCacheOutageTest extends SpringCacheFixture {
    private static final String PATIENT = "klatch.timeout=600";
    private static final String IGNORING = "klatch.cache.ignore-errors=true";

    static class Reads {
        @Cacheable(cacheNames = "prices", sync = true)
        public String once(String key) {
            return key;
        }

        @Cacheable({"prices", "offers"})
        public String fromTwo(String key) {
            return key;
        }

        @Cacheable("prices")
        public String changingItsArgument(List<String> keys) {
            return keys.remove(0);
        }

        /** The annotation only makes the get and the put one request. */
        @CacheEvict(cacheNames = "prices", condition = "false")
        public String byHand(Cache cache, String key) {
            assertNull(cache.get(key));
            cache.put(key, key);
            return key;
        }
    }

    @Import(Reads.class)
    static class Shop {}

    private static Cache cache(ConfigurableApplicationContext server) {
        return server.getBean(CacheManager.class).getCache("prices");
    }

    private static void readInEachWay(ConfigurableApplicationContext server) {
        loadInEachWay(server);
        String key = UUID.randomUUID().toString();
        assertEquals(key, server.getBean(Reads.class).byHand(cache(server), key));
    }

    private static void loadInEachWay(ConfigurableApplicationContext server) {
        Reads reads = server.getBean(Reads.class);
        String key = UUID.randomUUID().toString();
        assertEquals("a" + key, reads.once("a" + key));
        assertEquals("b" + key, reads.fromTwo("b" + key));
        assertEquals(key, reads.changingItsArgument(new ArrayList<>(List.of(key, "c" + key))));
    }

    @ParameterizedTest
    @ValueSource(strings = {"KILL", "STOP"})
    void readsGoOnWithoutANode(String signal, @TempDir Path directory) throws Exception {
        try (var own = new TestNode(directory);
                var server = start(Shop.class, NO_WEB, PATIENT, IGNORING, "klatch.nodes=" + own.url)) {
            readInEachWay(server);
            own.signal(signal);
            caches(server).calls.maxReadNanos = TimeUnit.SECONDS.toNanos(1);
            var transactions = new DataSourceTransactionManager(new DriverManagerDataSource("jdbc:h2:mem:"));
            new TransactionTemplate(transactions).executeWithoutResult(status -> readInEachWay(server));
            for (int i = 0; i < 200; i++) { // a wait of a second in each round would exceed the test's timeout
                readInEachWay(server);
            }
        }
    }

    @Test
    void byDefaultOnlyLoadsGoOnWithoutANode(@TempDir Path directory) throws Exception {
        try (var own = new TestNode(directory);
                var server = start(Shop.class, NO_WEB, "klatch.timeout=2", "klatch.nodes=" + own.url)) {
            cache(server).put("revoked", true);
            CacheJobs.job(() -> {
                assertNull(cache(server).get("guesses"));
                assertDoesNotThrow(() -> own.signal("KILL"));
                assertThrows(KlatchException.class, () -> cache(server).put("guesses", 1));
            });
            assertThrows(KlatchException.class, () -> cache(server).get("revoked"));
            loadInEachWay(server);
        }
    }

    @Test
    void handWrittenReadWaitsForANodeThatPauses(@TempDir Path directory) throws Exception {
        try (var own = new TestNode(directory);
                var server = start(Shop.class, NO_WEB, PATIENT, "klatch.nodes=" + own.url)) {
            cache(server).put("revoked", true);
            caches(server).calls.maxReadNanos = TimeUnit.MILLISECONDS.toNanos(100);
            own.signal("STOP");
            var request = CompletableFuture.runAsync(() -> CacheJobs.job(() -> {
                assertEquals(true, cache(server).get("revoked", Boolean.class));
                assertNull(cache(server).get("guesses"));
                cache(server).put("guesses", 1);
            }));
            until(() -> !Blocking.join(caches(server).check(new Request())).hasSucceeded());
            own.signal("CONT");
            request.get();
            assertEquals(1, cache(server).get("guesses", Integer.class));
        }
    }

    @Test
    void failedPutErasesNoCount() throws Exception {
        try (var gate = new Gate(node);
                var server = start(Shop.class, NO_WEB, "klatch.nodes=" + gate.url, "klatch.discovery=false")) {
            String key = UUID.randomUUID().toString();
            cache(server).put(key, 4);
            gate.fail("put");
            assertThrows(KlatchException.class, () -> cache(server).put(key, 5));
            assertEquals(4, cache(server).get(key, Integer.class));
            assertTrue(gate.count("invalidate") > 0);
        }
    }

    /** A node whose store is down may still serve checks and gets. */
    @Test
    void readsGoOnWhileWritesFailAndFillsHang() throws Exception {
        try (var gate = new Gate(node);
                var server = start(
                        Shop.class, NO_WEB, PATIENT, IGNORING, "klatch.nodes=" + gate.url, "klatch.discovery=false")) {
            gate.fail("put|invalidate");
            gate.hold("fill");
            caches(server).calls.maxReadNanos = TimeUnit.SECONDS.toNanos(3);
            readInEachWay(server);
            assertEquals(1, gate.count("put"), "only the hand-written put is a write");
            assertTrue(gate.count("fill") > 0);
        }
    }
}
