package klatch.cache;

import static java.nio.charset.StandardCharsets.UTF_8;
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
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.ClientSettings;
import klatch.client.KlatchException;
import klatch.client.Reply;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.Timeout.ThreadMode;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Runs two processes of an application, each with its own connection to one real node. */
@Tag("any-tomcat")
@Timeout(value = 60, threadMode = ThreadMode.SEPARATE_THREAD)
class SharedCacheTest {
    private static final String NOT_CACHED = "not cached";
    private static TestNode node;

    private final String application = UUID.randomUUID().toString();
    private final List<App> apps = new ArrayList<>();
    private final App a = new App("1");
    private final App b = new App("1");

    /** One process. It reads only the values of its own build. */
    private final class App implements Codec {
        final String build;
        final List<String> calls = new CopyOnWriteArrayList<>();
        final List<String> lines = new CopyOnWriteArrayList<>();
        final Caches caches;
        final SharedCache cache;
        volatile Client client;
        volatile Duration ttl = Duration.ofMinutes(10);
        /** These get the name of each call, and may throw or block. */
        volatile Consumer<String> beforeCall = name -> {};

        volatile Consumer<String> afterCall = name -> {};

        App(String build) {
            this.build = build;
            connect(node);
            caches = new Caches(application, () -> client, (level, line, cause) -> lines.add(line));
            cache = caches.create("test", 8 << 20, this);
            apps.add(this);
        }

        void connect(TestNode target) {
            if (client != null) {
                client.close();
            }
            var settings = new ClientSettings();
            settings.nodes = target.url;
            client = new Client(settings, (level, line, cause) -> {}) {
                @Override
                public Reply send(Call call) {
                    String name = call.toString().replaceAll(".*/", "");
                    beforeCall.accept(name);
                    Reply reply = super.send(call);
                    calls.add(name);
                    afterCall.accept(name);
                    return reply;
                }
            };
        }

        Value encode(Object value) {
            return new Value((build + (value == null ? "" : "=" + value)).getBytes(UTF_8), ttl, null);
        }

        @Override
        public Object decode(byte[] bytes) throws IOException {
            String text = new String(bytes, UTF_8);
            if (!text.startsWith(build)) {
                throw new IOException("another build");
            }
            return text.equals(build) ? null : text.substring(2);
        }

        CompletableFuture<Object> start(String key, Supplier<CompletableFuture<?>> load) {
            return start(new Request(), key, load);
        }

        CompletableFuture<Object> start(Request request, String key, Supplier<CompletableFuture<?>> load) {
            return cache.get(request, key, load, this::encode, Runnable::run);
        }

        Object read(SharedCache from, Request request, String key, Supplier<Object> load) {
            return Blocking.run(
                    executor -> from.get(request, key, () -> completedFuture(load.get()), this::encode, executor));
        }

        /** Returns the cached value, or else loads the given one. */
        Object get(String key, String loaded) {
            return get(new Request(), key, loaded);
        }

        Object get(Request request, String key, String loaded) {
            return read(cache, request, key, () -> loaded);
        }

        Lookup peek(Request request, String key) {
            return Blocking.run(executor -> cache.peek(request, key, executor));
        }

        /** Does what a framework without a load function does. */
        Object getOrPut(String key, String loaded) {
            var request = new Request();
            Lookup found = peek(request, key);
            if (found.isHit()) {
                return found.value();
            }
            cache.fill(request, key, encode(loaded), found).join();
            cache.afterFills(List.of(cache.scopes.ofKey(key))).join();
            return loaded;
        }

        void invalidate(String... keys) {
            Blocking.join(cache.delete(new Request(), List.of(keys)));
        }

        boolean set(String key, String value) {
            return Blocking.join(cache.set(new Request(), key, encode(value)));
        }

        /** Returns a request that has missed a key, and may go on to set it. */
        Request miss(Request request, String key) {
            Lookup found = peek(request, key);
            assertFalse(found.isHit());
            cache.missed(request, key, found);
            return request;
        }

        int count(String call) {
            return Collections.frequency(calls, call);
        }
    }

    /** A load function that returns when the test calls {@link #finish}. */
    private static final class SlowLoad implements Supplier<CompletableFuture<?>> {
        final CompletableFuture<Object> result = new CompletableFuture<>();
        final AtomicInteger runs = new AtomicInteger();

        @Override
        public CompletableFuture<?> get() {
            runs.incrementAndGet();
            return result;
        }

        void awaitStart() {
            until(() -> runs.get() > 0);
        }

        void finish(String value) {
            result.complete(value);
        }
    }

    @BeforeAll
    static void startNode(@TempDir Path directory) throws Exception {
        node = new TestNode(directory);
    }

    @AfterAll
    static void stopNode() {
        node.close();
    }

    @AfterEach
    void closeApps() {
        for (App app : apps) {
            app.caches.close();
            app.client.close();
        }
    }

    private static void until(BooleanSupplier condition) {
        for (int tries = 0; !condition.getAsBoolean(); tries++) {
            assertTrue(tries < 3_000, "the condition is still false");
            sleep(10);
        }
    }

    private static void sleep(long millis) {
        new CompletableFuture<>()
                .completeOnTimeout(null, millis, TimeUnit.MILLISECONDS)
                .join();
    }

    /** Lets a check cover its requests for the rest of the test, however slow the machine is. */
    private static void outlast(Check check) {
        check.coversUntil = System.nanoTime() + Duration.ofHours(1).toNanos();
    }

    private static Consumer<String> failing(String names) {
        return name -> {
            if (name.matches(names)) {
                throw new KlatchException(503, "down", null);
            }
        };
    }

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
        until(() -> a.count("fill") == 3);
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
        until(() -> a.count("fill") == 3);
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
        assertFalse(a.cache
                .set(a.miss(new Request(), "set"), "set", a.encode(largest + "x"))
                .join());
        assertTrue(a.lines.toString().contains("cannot store a value of 921601 bytes"), a.lines::toString);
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
        CompletableFuture<?> write =
                switch (call) {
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
        assertFalse(a.cache.set(request, "k", a.encode("new")).join());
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
