package klatch.cache;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.ClientSettings;
import klatch.client.KlatchException;
import klatch.client.Reply;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.Timeout.ThreadMode;
import org.junit.jupiter.api.io.TempDir;

/** Runs two processes of an application, each with its own connection to one real node. */
@Tag("any-tomcat")
@Timeout(value = 60, threadMode = ThreadMode.SEPARATE_THREAD)
abstract class SharedCacheFixture {
    static final String NOT_CACHED = "not cached";
    static TestNode node;

    final String application = UUID.randomUUID().toString();
    private final List<App> apps = new ArrayList<>();
    final App a = new App("1");
    final App b = new App("1");

    /** One process. It reads only the values of its own build. */
    final class App implements Codec {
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
            bePatient(caches);
            cache = caches.create("test", 32 << 20, this);
            apps.add(this);
        }

        void connect(TestNode... targets) {
            if (client != null) {
                client.close();
            }
            var settings = new ClientSettings();
            settings.nodes = Stream.of(targets).map(target -> target.url).collect(Collectors.joining(","));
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
            return new Value((build + (value == null ? "" : "=" + value)).getBytes(UTF_8), ttl, List.of());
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
            awaitFills(key);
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

        /** Waits until the owners have what this process has loaded. */
        void awaitFills(String... keys) {
            caches.fills
                    .after(Stream.of(keys).map(cache.scopes::ofKey).toList())
                    .join();
        }

        int count(String call) {
            return Collections.frequency(calls, call);
        }
    }

    /** A load function that returns when the test calls {@link #finish}. */
    static final class SlowLoad implements Supplier<CompletableFuture<?>> {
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

    static void until(BooleanSupplier condition) {
        for (int tries = 0; !condition.getAsBoolean(); tries++) {
            assertTrue(tries < 3_000, "the condition is still false");
            sleep(10);
        }
    }

    static void sleep(long millis) {
        new CompletableFuture<>()
                .completeOnTimeout(null, millis, TimeUnit.MILLISECONDS)
                .join();
    }

    /** Lets a check cover its requests for the rest of the test, however slow the machine is. */
    static void outlast(Check check) {
        check.coversUntil = System.nanoTime() + Duration.ofHours(1).toNanos();
    }

    static Consumer<String> failing(String names) {
        return name -> {
            if (name.matches(names)) {
                throw new KlatchException(503, "down", null);
            }
        };
    }

    /** Keeps a slow machine from causing loads, and the report of hits from adding to a test's calls. */
    static void bePatient(Caches caches) {
        caches.calls.maxReadNanos = TimeUnit.HOURS.toNanos(1);
        caches.checks.maxUnreportedMillis = TimeUnit.HOURS.toMillis(1);
    }

    /** Lets each further check cover its requests for the rest of the test. */
    static void outlastAll(Caches caches) {
        caches.checks.minCoverNanos = TimeUnit.HOURS.toNanos(1);
    }

    /** Holds the calls with some names, or their responses, until {@link #release}. */
    static final class Hold implements Consumer<String> {
        final AtomicInteger held = new AtomicInteger();

        private final String names;
        private final int limit;
        private final CompletableFuture<Void> released = new CompletableFuture<>();

        Hold(String names) {
            this(names, Integer.MAX_VALUE);
        }

        /** Holds only the first few. */
        Hold(String names, int limit) {
            this.names = names;
            this.limit = limit;
        }

        @Override
        public void accept(String name) {
            if (name.matches(names) && held.incrementAndGet() <= limit) {
                released.join();
            }
        }

        void await() {
            until(() -> held.get() > 0);
        }

        void release() {
            released.complete(null);
        }
    }
}
