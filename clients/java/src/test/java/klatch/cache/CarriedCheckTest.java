package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import klatch.client.Call;
import klatch.client.Reply;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Tests the checks that other calls carry. The process "a" begins with the value "old" for the key "k". */
class CarriedCheckTest extends SharedCacheFixture {
    private final String secret =
            (UUID.randomUUID() + "" + UUID.randomUUID()).replace("-", "").substring(0, 42) + "A";

    @BeforeEach
    void prepare() {
        b.client
                .send(new Call("POST /v1/sessions", null).change(Map.of("secret", secret), Map.of("user", "ann")))
                .orThrow();
        outlastAll(a.caches);
        a.getOrPut("k", "old");
        a.calls.clear();
    }

    /** Reads the session for a new request. The other arguments run before the node does so, and afterwards. */
    private Request readSession(boolean locks, Runnable before, Runnable after) {
        var hook = new SessionHook(a.caches);
        hook.send(new Call("GET /v1/session", secret), locks, call -> {
            before.run();
            Reply reply = a.client.send(call).orThrow();
            after.run();
            return reply;
        });
        return hook.request;
    }

    private Request readSession() {
        return readSession(false, () -> {}, () -> {});
    }

    @Test
    void readOfASessionReportsInvalidations() {
        a.getOrPut("kept", "old");
        b.invalidate("k");
        a.calls.clear();
        Request request = readSession();
        assertEquals("old", a.get(request, "kept", NOT_CACHED));
        assertFalse(a.peek(request, "k").isHit());
        assertEquals(List.of("session", "get"), a.calls);
    }

    @ParameterizedTest
    @CsvSource({"get,get", "peek,get", "set,put", "add,put", "delete,put", "clear,invalidate"})
    void firstMissOrWriteNeedsNoOtherCall(String operation, String call) {
        b.getOrPut("other", "shared");
        SharedCache third = a.caches.create("third", 1 << 20, a);
        b.invalidate("k");
        var request = new Request();
        switch (operation) {
            case "get" -> assertEquals("shared", a.get(request, "other", NOT_CACHED));
            case "peek" -> assertEquals("shared", a.peek(request, "other").value());
            case "set" ->
                assertTrue(a.cache.set(request, "other", a.encode("new")).join());
            case "add" ->
                assertFalse(a.cache.add(request, "other", a.encode("new")).join());
            case "delete" ->
                assertTrue(a.cache.delete(request, List.of("other")).join());
            default -> third.invalidateAll(request).join();
        }
        assertFalse(a.peek(request, "k").isHit());
        assertEquals(List.of(call, "get"), a.calls);
    }

    @Test
    void loadAfterACarriedCheckIsSharedUnlessItIsOvertaken() {
        b.invalidate("shared");
        a.get("shared", "loaded");
        a.read(a.cache, new Request(), "overtaken", () -> {
            b.invalidate("overtaken");
            return "old";
        });
        a.awaitFills("shared", "overtaken");
        assertEquals(0, a.count("check"));
        assertEquals("loaded", b.get("shared", NOT_CACHED));
        assertEquals("new", a.get("overtaken", "new"));
    }

    @Test
    void requestChecksItselfIfTheHeaderCannotListAllPurges() {
        b.getOrPut("other", "shared");
        String[] many =
                IntStream.range(0, 200).mapToObj(i -> i == 0 ? "k" : "k" + i).toArray(String[]::new);
        b.invalidate(many);
        Request request = readSession();
        assertEquals("shared", a.get(request, "other", NOT_CACHED));
        assertEquals(List.of("session", "get", "check", "get"), a.calls);
        assertFalse(a.peek(request, "k").isHit());
    }

    @Test
    void overtakenResponseCoversItsRequestAndKeepsTheNewerPosition() {
        a.getOrPut("kept", "old");
        b.invalidate("k");
        Request overtaken = readSession(false, () -> {}, () -> {
            a.getOrPut("k", "between");
            b.invalidate("k");
            readSession();
        });
        assertEquals(b.caches.check(new Request()).join().epoch, a.caches.lastCheck().epoch);
        assertEquals(
                a.caches.lastCheck().epoch, a.caches.checks.purges.position().get("epoch"));
        a.calls.clear();
        assertEquals("old", a.get(overtaken, "kept", NOT_CACHED));
        assertFalse(a.peek(overtaken, "k").isHit(), "the older generation has replaced the newer one");
        assertEquals(List.of("get"), a.calls);
    }

    @Test
    void responseOfACheckCallCanBeOvertakenToo() {
        b.invalidate("k");
        var response = new Hold("check");
        a.afterCall = response;
        var slow = a.caches.check(new Request());
        response.await();
        a.get(readSession(), "k", "between");
        b.invalidate("k");
        Request later = readSession();
        response.release();
        assertTrue(slow.join().epoch < a.caches.lastCheck().epoch);
        assertEquals("new", a.get(later, "k", "new"));
    }

    @Test
    void responseThatCrossesAResetCountsForNothing(@TempDir Path directory) throws Exception {
        IntStream.range(0, 5).forEach(i -> b.invalidate("other")); // so that the old store's epoch is the higher one
        try (var replaced = new TestNode(directory)) {
            Request crossing = readSession(false, () -> {}, () -> {
                a.connect(replaced);
                b.connect(replaced);
                assertEquals("between", a.getOrPut("k", "between"));
                b.invalidate("k");
            });
            assertNull(crossing.latest);
            assertEquals("new", a.get(crossing, "k", "new"));
        }
    }

    @Test
    void loadWaitsForAFirstCheckThatALaterOneHasOvertaken() {
        var hook = new SessionHook(a.caches);
        var check = new Hold("check");
        a.beforeCall = check;
        var early = a.start(hook.request, "k", () -> completedFuture(NOT_CACHED));
        check.await();
        hook.send(new Call("GET /v1/session", secret), false, a.client::send);
        var late = a.start(hook.request, "k", () -> completedFuture(NOT_CACHED));
        assertFalse(late.isDone());
        check.release();
        assertEquals(List.of("old", "old"), List.of(early.join(), late.join()));
    }

    @Test
    void requestBuildsNothingFromALoadWhoseLaterCheckHasTheLowerEpoch() {
        var slow = new SlowLoad();
        Request request = readSession(
                false,
                () -> {
                    a.start("part", slow);
                    slow.awaitStart();
                    b.invalidate("part");
                },
                () -> {});
        var read = a.start(request, "part", () -> completedFuture("new"));
        slow.finish("old");
        assertEquals("new", read.join());
    }

    @Test
    void lockHolderAcceptsNoLoadFromBeforeItsGrant() {
        var slow = new SlowLoad();
        a.beforeCall = failing("get"); // so that the load is private, and no epoch tells that it is old
        Request holder = readSession(
                true,
                () -> {
                    a.start("credit", slow);
                    slow.awaitStart();
                },
                () -> {});
        var read = a.start(holder, "credit", () -> completedFuture("spent"));
        slow.finish("unspent");
        assertEquals("spent", read.join());
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void checkFromBeforeAnotherThreadsLockDoesNotCoverTheRequest(boolean locks) {
        var hook = new SessionHook(a.caches);
        hook.send(new Call("GET /v1/session", secret), locks, call -> {
            Reply reply = a.client.send(call);
            b.invalidate("k");
            hook.run();
            return reply;
        });
        assertEquals("new", a.get(hook.request, "k", "new"));
    }

    @Test
    void failedGetLeavesTheRequestItsHits() {
        a.beforeCall = failing("get");
        var request = new Request();
        assertEquals("loaded", a.get(request, "other", "loaded"));
        assertEquals("old", a.get(request, "k", NOT_CACHED));
    }

    @Test
    void hitsAreReportedAlthoughAllChecksAreCarried() {
        var app = new App("1");
        app.caches.checks.maxUnreportedMillis = 20;
        outlastAll(app.caches);
        app.getOrPut("k", NOT_CACHED);
        app.cache.entries.hits.set(7);
        until(() -> {
            CompletableFuture<Boolean> carrier = app.cache.set(new Request(), "other", app.encode("value"));
            return carrier.join() && app.cache.entries.hits.get() == 0;
        });
    }
}
