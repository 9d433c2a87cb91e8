package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.IntFunction;
import java.util.stream.IntStream;
import klatch.client.KlatchException;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Tests many calls at once. */
class BatcherTest extends SharedCacheFixture {
    /** The most calls of one kind that are in flight. */
    private static final int IN_FLIGHT = 8;

    @BeforeEach
    void getPositions() {
        for (App app : List.of(a, b)) {
            outlastAll(app.caches);
            app.caches.check(new Request()).join();
            app.calls.clear();
        }
    }

    /** Starts operations while the process's calls are held, and returns their results. */
    private static <T> List<T> atOnce(App app, int count, IntFunction<CompletableFuture<T>> operation) {
        var hold = new Hold("get|put|invalidate");
        app.beforeCall = hold;
        var started = IntStream.range(0, count).mapToObj(operation).toList();
        assertTrue(hold.held.get() <= IN_FLIGHT, hold.held + " calls are in flight");
        hold.release();
        return started.stream().map(CompletableFuture::join).toList();
    }

    private static void assertCalls(App app, String name, int most) {
        assertTrue(app.count(name) <= most, app.count(name) + " calls of " + name);
    }

    @Test
    void oneDeleteSendsItsBatchesTogether() {
        b.getOrPut("999", "old");
        var hold = new Hold("put");
        a.beforeCall = hold;
        var deleted = a.cache.delete(
                new Request(),
                IntStream.range(0, 1_000).mapToObj(String::valueOf).toList());
        until(() -> hold.held.get() == 2);
        hold.release();
        assertTrue(deleted.join());
        assertEquals(List.of("put", "put"), a.calls);
        assertEquals("new", b.get("999", "new"));
    }

    @Test
    void missesOfManyRequestsShareTheirCalls() {
        List<Object> values =
                IntStream.range(0, 5_000).<Object>mapToObj(String::valueOf).toList();
        assertEquals(values, atOnce(a, values.size(), i -> a.start("k" + i, () -> completedFuture(values.get(i)))));
        a.awaitFills(values.stream().map(value -> "k" + value).toArray(String[]::new));
        assertEquals(values, atOnce(b, values.size(), i -> b.start("k" + i, () -> completedFuture(NOT_CACHED))));
        for (App app : List.of(a, b)) {
            assertCalls(app, "get", IN_FLIGHT + values.size() / Batcher.MAX_KEYS);
            assertCalls(app, "check", 0);
        }
    }

    @Test
    void valuesThatExceedOneCallOrResponseTakeSeveral() {
        String large = "x".repeat(200 << 10);
        assertFalse(atOnce(a, 30, i -> a.cache.set(new Request(), "k" + i, a.encode(i + large)))
                .contains(false));
        List<Lookup> found = atOnce(b, 30, i -> b.cache.peek(new Request(), "k" + i, Runnable::run));
        IntStream.range(0, 30).forEach(i -> assertEquals(i + large, found.get(i).value(), "k" + i));
    }

    @Test
    void deletesOfOneKeyShareAnItemAndOneOfThemFindsTheValue() {
        b.set("k", "code");
        assertEquals(
                1, Collections.frequency(atOnce(a, 2_000, i -> a.cache.delete(new Request(), List.of("k"))), true));
        assertCalls(a, "put", 3 * IN_FLIGHT);
    }

    @Test
    void addsOfOneKeyStayApartAndOneOfThemWins() {
        List<Boolean> added = atOnce(a, 50, i -> a.cache.add(new Request(), "k", a.encode(i)));
        assertEquals(1, Collections.frequency(added, true));
        assertEquals("" + added.indexOf(true), b.get("k", NOT_CACHED));
    }

    @Test
    void clearsShareTheirCalls() {
        b.getOrPut("k", "old");
        atOnce(a, 2_000, i -> a.cache.invalidateAll(new Request()));
        assertCalls(a, "invalidate", IN_FLIGHT);
        assertEquals("new", b.get("k", "new"));
    }

    @Test
    void eachCallerOfAFailedCallGetsItsErrorAndHasItsKeyRetried() {
        IntStream.range(0, 50).forEach(i -> b.getOrPut("k" + i, "old"));
        var hold = new Hold("put");
        a.beforeCall = hold.andThen(failing("put"));
        var deletes = IntStream.range(0, 50)
                .mapToObj(i -> a.cache.delete(new Request(), List.of("k" + i)))
                .toList();
        hold.release();
        deletes.forEach(delete -> assertThrows(KlatchException.class, () -> Blocking.join(delete)));
        IntStream.range(0, 50)
                .forEach(i -> until(() -> !b.peek(new Request(), "k" + i).isHit()));
    }
}
