package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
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

    private static void readInEachWay(ConfigurableApplicationContext server) {
        Reads reads = server.getBean(Reads.class);
        String key = UUID.randomUUID().toString();
        assertEquals("a" + key, reads.once("a" + key));
        assertEquals("b" + key, reads.fromTwo("b" + key));
        assertEquals(key, reads.changingItsArgument(new ArrayList<>(List.of(key, "c" + key))));
        assertEquals(key, reads.byHand(server.getBean(CacheManager.class).getCache("prices"), key));
    }

    @ParameterizedTest
    @ValueSource(strings = {"KILL", "STOP"})
    void readsGoOnWithoutANode(String signal, @TempDir Path directory) throws Exception {
        try (var own = new TestNode(directory);
                var server = start(Shop.class, NO_WEB, PATIENT, "klatch.nodes=" + own.url)) {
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

    /** A node whose store is down may still serve checks and gets. */
    @Test
    void readsGoOnWhileWritesFailAndFillsHang() throws Exception {
        try (var gate = new Gate(node);
                var server = start(Shop.class, NO_WEB, PATIENT, "klatch.nodes=" + gate.url, "klatch.discovery=false")) {
            gate.fail("put|invalidate");
            gate.hold("fill");
            caches(server).calls.maxReadNanos = TimeUnit.SECONDS.toNanos(3);
            readInEachWay(server);
            assertEquals(1, gate.count("put"), "only the hand-written put is a write");
            assertTrue(gate.count("fill") > 0);
        }
    }
}
