package klatch.cache;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** A request misses a key, changes the row, and sets the key, while nodes hang. */
class HungNodeTest extends SharedCacheFixture {
    private static final List<String> KEYS =
            IntStream.range(0, 8).mapToObj(i -> "k" + i).toList();

    private final List<TestNode> nodes = new ArrayList<>();

    @AfterEach
    void stopNodes() {
        nodes.forEach(TestNode::close);
    }

    /** The writer prefers one of the nodes, and each may own some keys. So each of them hangs in one run. */
    @Tag("slow")
    @ParameterizedTest
    @CsvSource({"0,true", "1,true", "2,true", "0,false", "1,false", "2,false"})
    void setAfterAMissLeavesNoOldValueWhileOneNodeHangs(int hung, boolean hangsBeforeMiss, @TempDir Path directory)
            throws Exception {
        nodes.add(TestNode.member(directory, "n0", null));
        nodes.add(TestNode.member(directory, "n1", nodes.getFirst()));
        nodes.add(TestNode.member(directory, "n2", nodes.getFirst()));
        a.connect(nodes.toArray(TestNode[]::new));
        until(() -> a.client.getNodes().stream()
                        .filter(found -> "ready".equals(found.getState()))
                        .count()
                >= nodes.size());
        a.get("warm", "up");
        // The reader must not share the writer's bad luck: a read that gives up would hide an old value.
        b.connect(nodes.get((hung + 1) % nodes.size()));
        a.caches.calls.maxReadNanos = TimeUnit.SECONDS.toNanos(1);

        List<Request> requests = KEYS.stream().map(key -> new Request()).toList();
        if (!hangsBeforeMiss) {
            KEYS.forEach(key -> a.miss(requests.get(KEYS.indexOf(key)), key));
        }
        KEYS.forEach(key -> b.getOrPut(key, "old"));
        nodes.get(hung).signal("STOP");

        var changes = new ArrayList<Callable<Boolean>>();
        for (String key : KEYS) {
            Request request = requests.get(KEYS.indexOf(key));
            changes.add(() -> {
                if (hangsBeforeMiss) {
                    a.cache.missed(request, key, a.peek(request, key)); // a healthy owner may still return a hit
                }
                a.cache.set(request, key, a.encode("new")).join();
                return "old".equals(b.peek(new Request(), key).value());
            });
        }
        int old = 0;
        try (var threads = Executors.newVirtualThreadPerTaskExecutor()) {
            for (Future<Boolean> isOld : threads.invokeAll(changes)) {
                old += isOld.get() ? 1 : 0;
            }
        }
        assertEquals(0, old, "keys with the old value after their set has returned");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void setsAfterMissesDoNotWaitWhileAllNodesHang(boolean hangsBeforeMiss, @TempDir Path directory) throws Exception {
        nodes.add(new TestNode(directory));
        a.connect(nodes.getFirst());
        b.connect(nodes.getFirst());
        a.get("warm", "up");
        Request early = a.miss(new Request(), "k");
        b.getOrPut("k", "old");
        a.caches.calls.maxReadNanos = TimeUnit.SECONDS.toNanos(1);
        nodes.getFirst().signal("STOP");

        Request first = hangsBeforeMiss ? a.miss(new Request(), "k") : early;
        assertQuick(() -> a.cache.setQuietly(first, "k", a.encode("new")).join());
        a.miss(new Request(), "noticed");
        assertQuick(() -> KEYS.forEach(key -> a.cache
                .setQuietly(a.miss(new Request(), key), key, a.encode("new"))
                .join()));

        nodes.getFirst().signal("CONT");
        until(() -> !"old".equals(b.peek(new Request(), "k").value()));
    }

    private static void assertQuick(Runnable calls) {
        long start = System.nanoTime();
        calls.run();
        Duration took = Duration.ofNanos(System.nanoTime() - start);
        assertTrue(took.toMillis() < 2_500, "got " + took + ", want well under a call's timeout");
    }
}
