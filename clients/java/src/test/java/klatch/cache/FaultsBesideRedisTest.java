package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import klatch.cache.Guards.Guard;
import klatch.client.KlatchException;
import klatch.spring.cache.CacheJobs;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.dao.DataAccessException;

/**
 * Takes each of the {@link Guards} through the faults of its store. Ann is allowed. Bob was too, until one server locked
 * him out, while the other had him in its cache.
 */
@Tag("slow")
class FaultsBesideRedisTest extends RedisFixture {
    /** It is longer than a read with a load waits for a node. */
    private static final long PAUSE_MILLIS = 1_600;

    private final List<AutoCloseable> started = new ArrayList<>();
    private final ExecutorService threads = Executors.newVirtualThreadPerTaskExecutor();

    @TempDir
    private Path directory;

    private TestServer victim;
    private Pair servers;
    private Guards guards;

    enum Outcome {
        ADMITTED,
        REFUSED,
        FAILED
    }

    @AfterEach
    void stopAll() throws Exception {
        for (AutoCloseable each : started.reversed()) {
            each.close();
        }
        threads.shutdownNow();
    }

    private <T extends AutoCloseable> T own(T resource) {
        started.add(resource);
        return resource;
    }

    /** Starts Redis or some nodes, and returns the property with their address. The victim holds the values. */
    private String startStore(Store store, int nodes) throws Exception {
        if (store == Store.REDIS) {
            var control = own(new TestRedis(Files.createDirectory(directory.resolve("redis"))));
            victim = control;
            return "redis.port=" + control.port;
        }
        var members = new ArrayList<TestNode>();
        for (int i = 0; i < nodes; i++) {
            members.add(own(TestNode.member(directory, "n" + i, i == 0 ? null : members.getFirst())));
        }
        TestNode first = members.getFirst();
        until(() -> first.metric("klatch_application_cache_copies") == Math.min(nodes, 2));
        assertEquals(1, first.metric("klatch_application_cache_role{role=\"leader\"}"));
        victim = first;
        return "klatch.nodes=" + members.stream().map(member -> member.url).collect(Collectors.joining(","));
    }

    private void lockOutBob(Store store, int nodes) throws Exception {
        String address = startStore(store, nodes);
        servers = new Pair(
                own(start(store, Guards.Roles.class, address)), own(start(store, Guards.Roles.class, address)));
        guards = own(new Guards(servers));
        for (int i = 0; i < 5; i++) { // a written value stays at its node until it has been read often
            assertEquals(all(Outcome.ADMITTED), outcomes("ann"));
            assertEquals(all(Outcome.ADMITTED), outcomes("bob"));
        }
        guards.byName().values().forEach(guard -> guard.lockOut().accept("bob"));
        assertRightOutcomes();
        if (store == Store.KLATCH) {
            caches(servers.b()).calls.maxReadNanos = TimeUnit.SECONDS.toNanos(1);
        }
    }

    private Map<String, Outcome> all(Outcome outcome) {
        var outcomes = new TreeMap<String, Outcome>();
        guards.byName().keySet().forEach(name -> outcomes.put(name, outcome));
        return outcomes;
    }

    /** Sends a request of a user through each guard, all at once. */
    private Map<String, Outcome> outcomes(String user) {
        var requests = new TreeMap<String, CompletableFuture<Outcome>>();
        guards.byName()
                .forEach((name, guard) ->
                        requests.put(name, CompletableFuture.supplyAsync(() -> outcome(guard, user), threads)));
        var outcomes = new TreeMap<String, Outcome>();
        requests.forEach((name, request) -> outcomes.put(name, request.join()));
        return outcomes;
    }

    private static Outcome outcome(Guard guard, String user) {
        try {
            return CacheJobs.job(() -> guard.admits().test(user)) ? Outcome.ADMITTED : Outcome.REFUSED;
        } catch (RuntimeException error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                if (cause instanceof KlatchException || cause instanceof DataAccessException) {
                    return Outcome.FAILED;
                }
            }
            throw error;
        }
    }

    private void assertRightOutcomes() {
        assertEquals(all(Outcome.REFUSED), outcomes("bob"));
        assertEquals(all(Outcome.ADMITTED), outcomes("ann"));
    }

    /** A request may fail until the server has reconnected, but none has the wrong outcome. */
    private void assertRecovery() throws Exception {
        until(() -> {
            Map<String, Outcome> bob = outcomes("bob");
            Map<String, Outcome> ann = outcomes("ann");
            assertFalse(bob.containsValue(Outcome.ADMITTED), "Bob: " + bob);
            assertFalse(ann.containsValue(Outcome.REFUSED), "Ann: " + ann);
            return !bob.containsValue(Outcome.FAILED) && !ann.containsValue(Outcome.FAILED);
        });
    }

    @ParameterizedTest
    @EnumSource
    void guardsWaitThroughAPause(Store store) throws Exception {
        lockOutBob(store, 1);
        victim.signal("STOP");
        var bob = threads.submit(() -> outcomes("bob"));
        var ann = threads.submit(() -> outcomes("ann"));
        TimeUnit.MILLISECONDS.sleep(PAUSE_MILLIS);
        victim.signal("CONT");
        assertEquals(all(Outcome.REFUSED), bob.get());
        assertEquals(all(Outcome.ADMITTED), ann.get());
        assertRightOutcomes();
    }

    @ParameterizedTest
    @EnumSource
    void guardsFailInAnOutageAndHoldAfterTheRestart(Store store) throws Exception {
        lockOutBob(store, 1);
        CacheJobs.job(() -> {
            assertNull(cache(servers.a(), "codes").get("new"));
            victim.stop();
            Class<? extends Exception> failure =
                    store == Store.KLATCH ? KlatchException.class : DataAccessException.class;
            assertThrows(failure, () -> cache(servers.a(), "codes").put("new", "1234"));
        });
        Map<String, Outcome> bob = all(Outcome.FAILED);
        Map<String, Outcome> ann = all(Outcome.FAILED);
        if (store == Store.KLATCH) { // these give the cache a load function, and so go on with the source of truth
            ann.put(Guards.CACHEABLE, Outcome.ADMITTED);
            bob.put(Guards.CACHEABLE, Outcome.REFUSED);
            ann.put(Guards.JWK_SET, Outcome.ADMITTED); // Bob's unknown key makes the decoder evict, which fails
        }
        for (int i = 0; i < 2; i++) { // calls first wait for their timeout, and then fail at once
            assertEquals(bob, outcomes("bob"));
            assertEquals(ann, outcomes("ann"));
        }
        victim.start();
        assertRecovery();
    }

    @ParameterizedTest
    @EnumSource
    void guardsHoldThroughACrash(Store store) throws Exception {
        lockOutBob(store, 3);
        victim.close();
        if (store == Store.KLATCH) {
            assertRecovery(); // the backup takes over
        } else {
            assertEquals(all(Outcome.FAILED), outcomes("bob"));
        }
        victim.start();
        assertRecovery();
    }
}
