package klatch.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.JsonParser;
import java.io.IOException;
import java.net.SocketTimeoutException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import klatch.client.KlatchException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Tests the reads and writes of a cache, without a framework. */
class SharedCacheTest extends SharedCacheFixture {
    @Test
    void scopesMatchThoseOfTheOtherClients() throws IOException {
        var table = JsonParser.parseString(Files.readString(Path.of("../testdata/cache-scopes.json")));
        for (var element : table.getAsJsonObject().getAsJsonArray("scopes")) {
            var want = element.getAsJsonObject();
            var got = new Scopes(
                    want.get("application").getAsString(), want.get("cache").getAsString());
            assertEquals(want.get("all").getAsString(), got.all);
            assertEquals(
                    want.get("key").getAsString(), got.ofKey(want.get("text").getAsString()));
        }
        var scopes = new Scopes("shop", "products");
        var loneSurrogates = List.of("\ud800", "\ud801", "?");
        assertEquals(3, loneSurrogates.stream().map(scopes::ofKey).distinct().count());
    }

    @Test
    void pageOfHitsInSeveralCachesMakesOneCall() {
        SharedCache other = a.caches.create("other", 1 << 20, a);
        Supplier<List<Object>> page = () -> {
            var request = new Request();
            return List.of(a.get(request, "1", "x"), a.get(request, "2", "y"), a.read(other, request, "1", () -> "z"));
        };
        page.get();
        a.awaitFills("1", "2");
        // A slow machine can outlast a check, so one of several pages is enough.
        until(() -> {
            a.calls.clear();
            assertEquals(List.of("x", "y", "z"), page.get());
            return a.calls.equals(List.of("check"));
        });
    }

    @Test
    void stampedeInTwoProcessesRunsOneLoad() {
        var load = new SlowLoad();
        var reads = IntStream.range(0, 100)
                .mapToObj(i -> (i % 2 == 0 ? a : b).start("k", load))
                .toList();
        load.awaitStart();
        sleep(200);
        load.finish("value");
        reads.forEach(read -> assertEquals("value", read.join()));
        assertEquals(1, load.runs.get());
    }

    @Test
    void invalidationReachesAnotherProcessAndSparesOtherValues() {
        a.get("1", "old");
        a.get("2", null);
        b.invalidate("1");
        assertEquals("new", a.get("1", "new"));
        assertNull(a.get("2", NOT_CACHED));
        assertNull(b.get("2", NOT_CACHED));
        b.cache.invalidateAll(new Request()).join();
        assertEquals("new", a.get("2", "new"));
    }

    @Test
    void requestSeesItsOwnInvalidationAndChecksAgainWhenItsCheckIsOld() {
        var request = new Request();
        a.get(request, "own", "old");
        a.get(request, "other", "old");
        a.cache.delete(request, List.of("own")).join();
        assertEquals("new", a.get(request, "own", "new"));
        b.invalidate("other");
        request.latest.coversUntil = System.nanoTime();
        assertEquals("new", a.get(request, "other", "new"));
    }

    @Test
    void checkCoversTenTimesItsDuration() {
        a.beforeCall = name -> sleep(20);
        Check check = a.caches.check(new Request()).join();
        long elapsed = System.nanoTime() - check.sentAt;
        long cover = check.coversUntil - check.sentAt;
        assertTrue(cover >= Duration.ofMillis(220).toNanos() && cover <= 11 * elapsed, cover + " after " + elapsed);
    }

    @ParameterizedTest
    @CsvSource({"true,true", "true,false", "false,true", "false,false"})
    void overtakenLoadServesNoLaterRequest(boolean wholeCache, boolean sameProcess) {
        var slow = new SlowLoad();
        var first = a.start("k", slow);
        slow.awaitStart();
        (wholeCache ? b.cache.invalidateAll(new Request()) : b.cache.delete(new Request(), List.of("k"))).join();
        assertEquals("new", (sameProcess ? a : b).get("k", "new"));
        slow.finish("old");
        assertEquals("old", first.join());
        assertEquals("new", a.get("k", NOT_CACHED));
        assertEquals("new", b.get("k", NOT_CACHED));
    }

    @Test
    void valueThatIsBuiltFromAnOldOneIsNotKept() {
        var request = new Request();
        a.get(request, "y", "old");
        b.invalidate("x", "y", "z");
        a.invalidate("other"); // makes the request check again
        outlast(a.caches.check(request).join());
        a.get(request, "x", "old");
        assertEquals("old", a.get(request, "x", NOT_CACHED), "only its own request uses it again");
        a.get(request.afterEnd(), "z", "old");
        a.awaitFills("x", "y", "z");
        assertEquals("new", a.get("z", "new"));
        assertEquals("new", a.get("x", "new"));
        assertEquals("new", b.get("x", "new"));
    }

    @Test
    void requestRemembersOnlySoManyBytesOfOutdatedValues() {
        var request = new Request();
        a.caches.check(request).join();
        Check check = request.latest;
        for (String key : List.of("first", "second")) {
            request.addUnkept(
                    new Entry(new byte[9 << 20], a.cache.scopesOf(key), check.purges, check.epoch, 60_000), check);
        }
        assertTrue(request.findUnkept(a.cache.scopesOf("first"), check) != null);
        assertTrue(request.findUnkept(a.cache.scopesOf("second"), check) == null);
    }

    @Test
    void ownersValueThatArrivesAfterItsInvalidationIsNotKept() {
        b.getOrPut("k", "old");
        var released = new CompletableFuture<Void>();
        a.afterCall = name -> {
            if (name.equals("get")) {
                released.join();
            }
        };
        var early = a.start("k", () -> completedFuture("new"));
        until(() -> a.count("get") == 1);
        b.invalidate("k");
        a.caches.check(new Request()).join(); // no later check lists the key
        released.complete(null);
        early.join();
        assertEquals("new", a.get("k", "new"));
    }

    @Test
    void failedLoadIsNotCachedAndFreesItsWaiters() {
        var slow = new SlowLoad();
        var failing = a.start("k", slow);
        slow.awaitStart();
        var waiting = List.of(a.start("k", () -> completedFuture("v")), b.start("k", () -> completedFuture("v")));
        until(() -> a.count("check") == 2 && b.count("check") == 1);
        var error = new IllegalStateException("no database");
        slow.result.completeExceptionally(error);
        assertSame(error, assertThrows(IllegalStateException.class, () -> Blocking.join(failing)));
        waiting.forEach(read -> assertEquals("v", read.join()));
        assertTrue(b.count("get") <= 2, "the waiter has sat out the lease");
    }

    /** Returns the read of a waiter that shares the check of a load, and has joined that load before it fails. */
    private CompletableFuture<Object> waiterOf(Supplier<CompletableFuture<?>> failingLoad) {
        var request = new Request();
        outlast(a.caches.check(request).join());
        var waiters = new ArrayList<CompletableFuture<Object>>();
        Supplier<CompletableFuture<?>> load = () -> {
            waiters.add(a.start(request, "k", () -> completedFuture("own")));
            return failingLoad.get();
        };
        assertThrows(
                RuntimeException.class,
                () -> Blocking.run(executor -> a.cache.get(request, "k", load, a::encode, executor)));
        return waiters.get(0);
    }

    @Test
    void waiterGetsTheErrorOfAFailedLoad() {
        var error = new IllegalStateException(new SocketTimeoutException("no database"));
        var waiter = waiterOf(() -> CompletableFuture.failedFuture(error));
        assertSame(error, assertThrows(IllegalStateException.class, () -> Blocking.join(waiter)));
    }

    @Test
    void waiterLoadsAfterAnInterruptedException() {
        var waiter = waiterOf(() -> {
            throw new IllegalStateException(new InterruptedException());
        });
        assertEquals("own", waiter.join());
    }

    @Test
    void waiterLoadsAfterAnInterruptThatOnlyTheThreadShows() {
        var waiter = waiterOf(() -> {
            Thread.currentThread().interrupt();
            throw new IllegalStateException("the query was aborted");
        });
        assertTrue(Thread.interrupted());
        assertEquals("own", waiter.join());
    }

    @Test
    void waiterLoadsAfterACanceledLoad() {
        var canceled = new CompletableFuture<>();
        canceled.cancel(true);
        assertEquals("own", waiterOf(() -> canceled).join());
    }

    @Test
    void timeoutOfTheLoadingRequestLeavesTheLoadToItsWaiters() {
        var slow = new SlowLoad();
        var request = new Request();
        var impatient = a.start(request, "k", slow);
        slow.awaitStart();
        var waiter = a.start(request, "k", slow);
        impatient.completeExceptionally(new TimeoutException());
        slow.finish("value");
        assertEquals("value", waiter.join());
    }

    @Test
    void hungLoadIsTakenOverInItsOwnProcessAndInAnother() {
        var hung = new SlowLoad();
        a.start("1", hung);
        a.start("2", hung);
        until(() -> hung.runs.get() == 2);
        var own = a.start("1", () -> completedFuture("a"));
        assertEquals("b", b.get("2", "b"));
        assertEquals("a", own.join());
    }

    @Test
    void loadRunsOnTheBlockedThreadAndMayReadOtherKeys() {
        Thread caller = Thread.currentThread();
        assertEquals("inner", a.read(a.cache, new Request(), "outer", () -> {
            assertSame(caller, Thread.currentThread());
            return a.get("inner", "inner");
        }));
    }

    @Test
    void loadBeyondTheLimitStaysInItsProcessAndIsStillInvalidated() {
        String large = "x".repeat(Value.MAX_BYTES);
        a.get("loaded", large);
        a.getOrPut("put", large);
        for (String key : List.of("loaded", "put")) {
            assertEquals(large, a.get(key, NOT_CACHED));
            assertEquals("own", b.get(key, "own"));
            b.invalidate(key);
            assertEquals("new", a.get(key, "new"));
        }
    }

    @Test
    void largestValueIsSharedAndALargerWriteFails() {
        String largest = "x".repeat(Value.MAX_BYTES - 2);
        a.getOrPut("loaded", largest);
        a.set("set", largest);
        assertEquals(largest, b.get("loaded", NOT_CACHED));
        assertEquals(largest, b.get("set", NOT_CACHED));

        assertThrows(IllegalArgumentException.class, () -> a.set("set", largest + "x"));
        assertFalse(b.peek(new Request(), "set").isHit(), "the old value has stayed");
        Request request = a.miss(new Request(), "set");
        Value large = a.encode(largest + "x");
        var error =
                assertThrows(IllegalArgumentException.class, () -> Blocking.join(a.cache.set(request, "set", large)));
        assertTrue(error.getMessage().contains("cannot store a value of 8389633 bytes"), error::getMessage);
    }

    @Test
    void valuesExpireAndTheLimitInBytesEvictsOnlyInTheProcess() {
        a.ttl = Duration.ofMillis(100);
        a.get("k", "old");
        until(() -> a.get("k", "new").equals("new"));

        SharedCache small = b.caches.create("small", 1_000, b);
        String value = "x".repeat(1_000);
        b.read(small, new Request(), "k", () -> value);
        assertEquals(value, b.read(small, new Request(), "k", () -> NOT_CACHED));
        assertTrue(b.count("get") >= 2);
    }

    @Test
    void twoBuildsDoNotEvictEachOther() {
        var next = new App("2");
        a.getOrPut("loaded", "first");
        a.getOrPut("put", "first");
        assertEquals("second", next.get("loaded", "second"));
        assertEquals("second", next.getOrPut("put", "second"));
        for (String key : List.of("loaded", "put")) {
            assertEquals("first", a.getOrPut(key, NOT_CACHED));
            assertEquals("first", b.getOrPut(key, NOT_CACHED));
            assertEquals("second", next.getOrPut(key, NOT_CACHED));
            a.invalidate(key);
            assertEquals("new", next.getOrPut(key, "new"));
        }
    }

    @Test
    void fillIsDroppedIfAnInvalidationHasOvertakenIt() {
        var request = new Request();
        Lookup miss = a.peek(request, "k");
        b.invalidate("k");
        a.cache.fill(request, "k", a.encode("old"), miss).join();
        until(() -> a.count("fill") == 1);
        assertFalse(a.peek(new Request(), "k").isHit());
        assertFalse(b.peek(new Request(), "k").isHit());
    }

    @ParameterizedTest
    @CsvSource({"true,new", "true,", "false,new", "false,"})
    void lateFillDoesNotOvertakeAWrite(boolean sameProcess, String written) {
        var released = new CompletableFuture<Void>();
        a.beforeCall = name -> {
            if (name.equals("fill")) {
                released.join();
            }
        };
        assertEquals("old", a.get("k", "old"));
        App writer = sameProcess ? a : b;
        var write = written == null
                ? writer.cache.delete(new Request(), List.of("k"))
                : writer.cache.set(new Request(), "k", writer.encode(written));
        if (!sameProcess) {
            write.join();
        }
        released.complete(null);
        assertEquals(sameProcess || written != null, write.join(), "a process deletes what it has just loaded");
        until(() -> a.count("fill") == 1);
        assertEquals(written, a.peek(new Request(), "k").value());
        assertEquals(written, b.peek(new Request(), "k").value());
    }

    @Test
    void laterGetAndAddOfTheSameProcessFindTheValueOfAFillInFlight() {
        var fill = new Hold("fill");
        a.beforeCall = fill;
        assertEquals("loaded", a.get("k", "loaded"));
        a.cache.entries.drop("k"); // as when the process is short of memory
        Request request = new Request();
        outlast(a.caches.check(request).join());
        a.calls.clear();
        var read = a.cache.peek(request, "k", Runnable::run);
        var add = a.cache.add(new Request(), "k", a.encode("added"));
        a.get("other", "value"); // a later call overtakes both
        assertEquals(List.of("get"), a.calls);
        fill.release();
        assertEquals("loaded", read.join().value());
        assertFalse(add.join());
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void processesAgreeOnTheLoadThatHasEndedFirst(boolean withLoadFunction) {
        if (withLoadFunction) {
            assertEquals("slow", a.read(a.cache, new Request(), "k", () -> {
                b.getOrPut("k", "fast");
                return "slow";
            }));
        } else {
            var request = new Request();
            Lookup miss = a.peek(request, "k");
            b.getOrPut("k", "fast");
            a.cache.fill(request, "k", a.encode("slow"), miss).join();
        }
        until(() -> a.get("k", NOT_CACHED).equals("fast"));
        b.calls.clear();
        assertEquals("fast", b.get("k", NOT_CACHED));
        assertEquals(List.of("check"), b.calls, "the first process keeps its own value");
    }

    @ParameterizedTest
    @CsvSource({"kept,true", "cold,true", "kept,false", "cold,false"})
    void readGoesOnWithoutACallThatIsOverdue(String key, boolean withLoadFunction) {
        a.getOrPut("kept", "cached");
        b.getOrPut("cold", "cached");
        a.caches.calls.maxReadNanos = TimeUnit.MILLISECONDS.toNanos(20);
        var hang = new Hold(".*");
        a.beforeCall = hang;
        var request = new Request();
        assertEquals(
                withLoadFunction ? "loaded" : null,
                withLoadFunction
                        ? a.get(request, key, "loaded")
                        : a.peek(request, key).value());
        hang.release();
        bePatient(a.caches);
        until(() -> a.get(key, "loaded").equals("cached"));
        assertFalse(request.firstCheck().hasSucceeded(), "a late response vouches for an earlier load");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void loadAfterAFailedGetIsNotShared(boolean withLoadFunction) {
        a.beforeCall = failing("get");
        assertEquals("loaded", withLoadFunction ? a.get("k", "loaded") : a.getOrPut("k", "loaded"));
        a.awaitFills("k");
        assertEquals(0, a.count("fill"));
        assertEquals("own", b.get("k", "own"));
    }

    @Test
    void loadAfterAPrivateMissIsNotShared() {
        var request = new Request();
        a.caches.check(request).join();
        a.cache.fill(request, "k", a.encode("loaded"), Lookup.PRIVATE_MISS).join();
        assertEquals(0, a.count("fill"));
        assertEquals("own", a.get("k", "own"));
    }

    @Test
    void processSendsItsFillsBeforeItStops() {
        var fill = new Hold("fill");
        a.beforeCall = fill;
        a.get("k", "loaded");
        var stop = new Thread(a.caches::close);
        stop.start();
        until(() -> stop.getState() == Thread.State.WAITING || !stop.isAlive());
        assertTrue(stop.isAlive());
        fill.release();
        until(() -> !stop.isAlive());
        assertEquals(1, a.count("fill"));
    }

    @Test
    void readsThatWaitForAThreadGoOnTooWhileAllGetsHang() {
        outlastAll(a.caches);
        var request = new Request();
        a.caches.check(request).join();
        a.caches.calls.maxReadNanos = TimeUnit.MILLISECONDS.toNanos(20);
        var hang = new Hold("get");
        a.beforeCall = hang;
        for (int i = 0; i < 12; i++) {
            assertSame(Lookup.FAILED, a.peek(request, "k" + i));
        }
        assertTrue(hang.held.get() < 12);
        hang.release();
    }

    @Test
    void setReplacesTheValueEverywhereAlsoTwiceInOneRequest() {
        b.get("k", "old");
        var request = new Request();
        for (String value : List.of("first", "second")) {
            a.cache.set(request, "k", a.encode(value)).join();
            assertEquals(value, a.get(request, "k", NOT_CACHED));
            assertEquals(value, b.get("k", NOT_CACHED));
        }
    }

    @Test
    void setAfterAMissIsDroppedOnlyAfterSomebodyElsesDeletion() {
        Request overtaken = a.miss(new Request(), "k");
        b.invalidate("k");
        assertFalse(a.cache.set(overtaken, "k", a.encode("old")).join());
        assertFalse(a.cache.set(a.miss(overtaken, "k"), "k", a.encode("old")).join());
        assertFalse(b.peek(new Request(), "k").isHit());

        Request last = a.miss(new Request(), "k");
        b.set("k", "first");
        assertTrue(a.cache.set(last, "k", a.encode("last")).join());
        assertEquals("last", b.get("k", NOT_CACHED));

        a.cache.delete(last, List.of("k")).join();
        assertTrue(a.cache.set(a.miss(last, "k"), "k", a.encode("own")).join());
        assertEquals("own", b.get("k", NOT_CACHED));
    }

    @Test
    void putThatAnotherHasOvertakenOnlyInvalidates() {
        Check since = a.caches.check(new Request()).join();
        b.set("k", "newer");
        assertFalse(a.cache.put(new Request(), "k", a.encode("older"), since).join());
        assertFalse(a.peek(new Request(), "k").isHit());
        assertFalse(b.peek(new Request(), "k").isHit());
    }

    @Test
    void writtenValueIsExactWithinARequest() {
        var request = new Request();
        outlast(a.caches.check(request).join());
        for (String value : List.of("1", "2", "3")) {
            b.set("k", value);
            assertEquals(value, a.peek(request, "k").value());
            assertEquals(value, a.get(request, "k", NOT_CACHED));
        }
    }

    @Test
    void privateHitIsNotSharedWithAWaitingRequest() {
        b.set("k", "first");
        var request = new Request();
        outlast(a.caches.check(request).join());
        var released = new CompletableFuture<Void>();
        a.afterCall = name -> released.join();
        var early = a.start(request, "k", () -> completedFuture(NOT_CACHED));
        until(() -> a.count("get") == 1);
        b.set("k", "second");
        var late = a.start(request, "k", () -> completedFuture(NOT_CACHED));
        released.complete(null);
        assertEquals(List.of("first", "second"), List.of(early.join(), late.join()));
    }

    @Test
    void valueThatIsOnlyReadEndsUpInTheProcess() {
        b.set("k", "value");
        until(() -> {
            int gets = a.count("get");
            assertEquals("value", a.get("k", NOT_CACHED));
            return a.count("get") == gets;
        });
        b.set("k", "new");
        assertEquals("new", a.get("k", NOT_CACHED));
    }

    @Test
    void readAfterAWriteJoinsNoEarlierLoad() {
        a.set("k", "first");
        a.invalidate("k");
        var reader = new Request();
        outlast(a.caches.check(reader).join());
        var slow = new SlowLoad();
        a.start("k", slow);
        slow.awaitStart();
        a.set("k", "written");
        var read = a.start(reader, "k", () -> completedFuture(NOT_CACHED));
        slow.finish("old");
        assertEquals("written", read.join());
    }

    @Test
    void deletionWorksWithoutACheck() {
        b.get("k", "old");
        a.beforeCall = failing("check");
        a.invalidate("k");
        assertEquals("new", b.get("k", "new"));
    }

    @Test
    void failedAddInvalidatesNothing() {
        b.set("k", "lock");
        a.beforeCall = failing("put");
        assertThrows(KlatchException.class, () -> Blocking.join(a.cache.add(new Request(), "k", a.encode("mine"))));
        assertEquals("lock", a.get("k", NOT_CACHED));
    }

    @Test
    void outageKeepsNothingAndSharesNoLoadFromBeforeARequest() {
        a.get("k", "cached");
        a.beforeCall = failing(".*");
        var slow = new SlowLoad();
        var early = a.start("k", slow);
        slow.awaitStart();
        var next = new SlowLoad();
        var late = IntStream.range(0, 10).mapToObj(i -> a.start("k", next)).toList();
        slow.finish("early");
        next.awaitStart();
        next.finish("late");
        assertEquals("early", early.join());
        late.forEach(read -> assertEquals("late", read.join()));
        assertEquals(1, next.runs.get());
        assertEquals("loaded", a.getOrPut("k", "loaded"));
        assertEquals(List.of("klatch: the caches are off, so every read runs its load: down"), a.lines);

        var released = new CompletableFuture<Void>();
        a.beforeCall = name -> released.join();
        assertEquals("loaded", a.get("k", "loaded"), "a read does not wait for a hung node");
        released.complete(null);
        until(() -> a.get("k", "loaded").equals("cached"));
    }

    @ParameterizedTest
    @CsvSource({"invalidate", "delete", "set"})
    void failedWriteIsReportedTakesEffectInItsProcessAndIsRetried(String call) {
        a.get("k", "old");
        b.get("k", "old");
        a.beforeCall = failing("invalidate|put");
        CompletableFuture<?> write = switch (call) {
            case "set" -> a.cache.set(new Request(), "k", a.encode("new"));
            case "delete" -> a.cache.delete(new Request(), List.of("k"));
            default -> a.cache.invalidateAll(new Request());
        };
        assertThrows(KlatchException.class, () -> Blocking.join(write));
        assertEquals("new", a.get("k", "new"));
        a.beforeCall = name -> {};
        until(() -> b.get("k", "new").equals("new"));
        until(() -> a.get("k", NOT_CACHED).equals("new"));
    }

    @ParameterizedTest
    @CsvSource({".*,0", "get|put|invalidate,0", "put|invalidate,1"})
    void setAfterAMissFailsQuietlyAndBecomesAnInvalidation(String broken, int puts) {
        var attempts = new AtomicInteger();
        a.beforeCall = name -> {
            attempts.addAndGet(name.equals("put") ? 1 : 0);
            failing(broken).accept(name);
        };
        Request request = a.miss(new Request(), "k");
        b.getOrPut("k", "old");
        assertFalse(a.cache.setQuietly(request, "k", a.encode("new")).join());
        assertEquals(puts, attempts.get());
        a.beforeCall = name -> {};
        until(() -> !b.peek(new Request(), "k").isHit());
    }

    @Test
    void anotherStoreDropsEverything(@TempDir Path directory) throws Exception {
        a.getOrPut("k", "old");
        try (var replaced = new TestNode(directory)) {
            a.connect(replaced);
            assertEquals("new", a.get("k", "new"));
            assertEquals("new", a.get("k", NOT_CACHED));
        }
    }

    @Test
    void processThatIsTooFarBehindAsksTheOwnersAndRunsNoLoad() {
        a.getOrPut("kept", "old");
        a.getOrPut("0", "old");
        b.invalidate(IntStream.range(0, 3_000).mapToObj(String::valueOf).toArray(String[]::new));
        assertEquals("old", a.get("kept", NOT_CACHED));
        assertEquals("new", a.get("0", "new"));
    }

    @Test
    void forgettingOldGenerationsInvalidatesOnlyTheEntriesThatNobodyHasReadSince() {
        var purges = new Purges();
        purges.apply(Map.of("epoch", 0, "reset", true));
        var used = new Entry(null, List.of("a"), purges, 0, 1);
        for (int epoch = 1; epoch <= 40_000; epoch++) {
            purges.apply(Map.of("epoch", epoch, "purged", Map.of("" + epoch, epoch)));
            assertTrue(epoch % 10_000 != 0 || purges.advance(used));
        }
        assertFalse(purges.advance(new Entry(null, List.of("unused"), purges, 0, 1)));
        assertFalse(purges.advance(new Entry(null, List.of("1"), purges, 0, 1)));
    }
}
