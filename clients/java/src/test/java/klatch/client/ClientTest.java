package klatch.client;

import static klatch.client.FakeNode.OK;
import static klatch.client.FakeNode.error;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

class ClientTest extends FakeCluster {
    private static final FakeNode.Response UNAVAILABLE = error(503, "store-unavailable", false);
    private static final FakeNode.Response LOCKED = error(423, "session-locked", false);

    private Reply lock() {
        return client.send(new Call("POST /v1/session/lock", "secret").json(Map.of()));
    }

    private static boolean waits(FakeNode.Request request) {
        return request.body().matches("(?s).*\"wait\":\"[1-9].*");
    }

    @Test
    void triesNodesInRendezvousOrderWithOneIdempotencyKey() throws Exception {
        FakeNode[] nodes = {node("a"), node("b"), node("c"), node("d")};
        var order = new StringBuffer();
        for (FakeNode node : nodes) {
            node.handler = request -> order.append(node.id).length() < 4 ? UNAVAILABLE : OK;
        }
        connect(nodes);
        client.send(save()).orThrow();
        assertEquals("dbac", order.toString());
        assertEquals(
                nodes[0].calls.get(0).headers().get("Idempotency-Key").get(0),
                nodes[1].calls.get(0).headers().get("Idempotency-Key").get(0));
        assertEquals(List.of(1L, 3L, 0L), List.of(client.getCalls(), client.getRetries(), client.getFailures()));
    }

    @ParameterizedTest
    @CsvSource({
        "503, store-unavailable, false, new connection",
        "502, none, false, new connection",
        "503, overloaded, false, same connection",
        "429, rate-limited, false, same connection",
        "409, request-running, false, same connection",
        "503, store-unavailable, true, no retry",
        "429, quota, true, no retry",
        "503, store-partial, false, no retry",
        "500, session-corrupt, false, no retry",
        "501, unsupported, false, no retry",
        "507, store-full, false, no retry",
        "401, unauthorized, false, no retry",
        "307, none, false, no retry"
    })
    void retriesOnlyWhatCanSucceed(int status, String name, boolean clusterWide, String want) throws Exception {
        FakeNode node = node("a");
        node.handler = request -> node.calls.size() == 1 ? error(status, name, clusterWide) : OK;
        settings.discovery = "false";
        connect(node);
        String got = "no retry";
        if (client.send(save()).status() == 200) {
            got = node.calls.get(0).port() == node.calls.get(1).port() ? "same connection" : "new connection";
        }
        assertEquals(want, got);
        assertEquals(List.of(), node.listings);
    }

    @Test
    void partialOutageTriesOneOtherNode() throws Exception {
        FakeNode[] nodes = {node("a"), node("b"), node("c")};
        for (FakeNode node : nodes) {
            node.handler = request -> error(503, "store-partial", false);
        }
        connect(nodes);
        assertTrue(client.canStore("secret"));
        assertTrue(client.send(save()).isPartialOutage());
        assertEquals(1, client.getRetries());
        assertFalse(client.canStore("secret"));
    }

    @Test
    void avoidsANodeThatSentGarbageUntilItsNextProbe() throws Exception {
        FakeNode preferred = node("d");
        preferred.handler = request -> new FakeNode.Response(200, List.of());
        interval = TimeUnit.HOURS.toNanos(1);
        connect(preferred, node("a"));
        client.send(read()).orThrow();
        client.send(read()).orThrow();
        assertEquals(1, preferred.calls.size());
    }

    @Test
    void timeoutEndsAWriteThatNobodyReads() throws Exception {
        try (var frozen = new ServerSocket(0, 10, InetAddress.getByName("127.0.0.1"))) {
            settings.timeoutSeconds = 1;
            start("http://127.0.0.1:" + frozen.getLocalPort());
            Call large = save().change(Map.of(), Map.of("x", ByteBuffer.allocate(16 << 20)));
            assertEquals(
                    503,
                    assertThrows(KlatchException.class, () -> client.send(large))
                            .getStatus());
        }
    }

    @Test
    void totalOutageAttemptsOnlyLogouts() throws Exception {
        FakeNode node = node("a");
        node.probeStatus = 502;
        settings.timeoutSeconds = 1;
        connect(node);
        await(client.outage::isTotal);
        for (int i = 0; i < 3; i++) {
            assertTrue(assertThrows(KlatchException.class, () -> client.send(read()))
                    .isLogged());
        }
        assertEquals(List.of(), node.calls);
        assertEquals(2, log.size(), log.toString());
        while (node.calls.isEmpty()) { // on a slow machine, the timeout may end an attempt before it is sent
            await(threads.submit(() -> client.send(save().logout()))::isDone);
        }
        node.probeStatus = 200;
        await(() -> !client.outage.isTotal());
    }

    @Test
    void failingWritesStopNeitherReadsNorLogouts() throws Exception {
        FakeNode node = node("a");
        node.handler = request -> node.calls.size() % 3 == 0 ? OK : UNAVAILABLE;
        connect(node);
        client.outage.writeFailed(System.nanoTime(), true);
        client.send(read()).orThrow();
        assertThrows(KlatchException.class, () -> client.send(save()));
        assertEquals(4, node.calls.size());
        client.send(save().logout()).orThrow();
        client.send(save()).orThrow();
    }

    @Test
    void unusedLockWaitDoesNotProlongAnOutage() throws Exception {
        FakeNode node = node("a");
        node.handler = request -> UNAVAILABLE;
        settings.timeoutSeconds = 1;
        connect(node);
        assertEquals(503, assertThrows(KlatchException.class, this::lock).getStatus());
        assertTrue(node.calls.size() < 10, node.calls.size() + " attempts, want about five");
    }

    @Test
    void saveWaitsOnlyAfterFindingTheSessionLocked() throws Exception {
        FakeNode node = node("a");
        node.handler = request -> node.calls.size() < 3 ? LOCKED : OK; // a stopping node ends a wait early
        connect(node);
        assertEquals(200, client.send(save()).status());
        assertEquals(
                List.of("/v1/session/save?wait=0s", "/v1/session/save?wait=3600000ms", "/v1/session/save?wait=0s"),
                node.calls.stream().map(FakeNode.Request::target).toList());
        assertEquals(TimeUnit.SECONDS.toNanos(13), Timing.DEFAULT.lockWait);
    }

    @Test
    void waitEndsWithTheLastRefusal() throws Exception {
        FakeNode node = node("a");
        node.handler = request -> {
            if (request.target().endsWith("wait=0s")) {
                return LOCKED;
            }
            Thread.sleep(200);
            return new FakeNode.Response(423, Map.of("outcome", "dropped"));
        };
        lockWait = TimeUnit.MILLISECONDS.toNanos(100);
        connect(node);
        assertTrue(client.send(save()).isLostPage());
    }

    @Test
    void waitersAreBoundedAndDoNotStarveTheHolder() throws Exception {
        FakeNode node = node("a");
        var released = new CountDownLatch(1);
        node.handler = request -> {
            if (request.target().contains("/save")) {
                released.countDown();
            } else if (waits(request)) {
                released.await();
            }
            return released.getCount() == 0 ? OK : LOCKED;
        };
        interval = TimeUnit.HOURS.toNanos(1);
        connect(node);
        var waiters = new ArrayList<Future<Reply>>();
        for (int i = 0; i < 80; i++) {
            waiters.add(threads.submit(this::lock));
        }
        await(() -> node.calls.size() > 2 * waiters.size());
        await(() -> node.calls.stream().filter(ClientTest::waits).count() == Address.MAX_CONNECTIONS);
        client.send(save()).orThrow();
        for (Future<Reply> waiter : waiters) {
            waiter.get().orThrow();
        }
    }

    @Test
    void waiterLeavesANodeThatBecomesUnreachable() throws Exception {
        FakeNode preferred = node("d");
        preferred.handler = request -> {
            if (waits(request)) {
                preferred.probeStatus = 502;
                new CountDownLatch(1).await();
            }
            return LOCKED;
        };
        connect(preferred, node("a"));
        assertEquals(200, lock().status());
    }

    @Test
    void closeEndsCallsAndThreads() throws Exception {
        Set<Thread> before = Thread.getAllStackTraces().keySet();
        FakeNode node = node("a");
        node.handler = request -> {
            new CountDownLatch(waits(request) ? 1 : 0).await();
            return LOCKED;
        };
        connect(node);
        Future<Reply> waiter = threads.submit(this::lock);
        await(() -> node.calls.size() >= 2);
        List<Thread> own = Thread.getAllStackTraces().keySet().stream()
                .filter(thread -> thread.getName().equals("klatch-client") && !before.contains(thread))
                .toList();
        assertFalse(own.isEmpty());
        client.close();
        assertThrows(ExecutionException.class, waiter::get);
        await(() -> own.stream().noneMatch(Thread::isAlive));
    }

    @Test
    void onlyTheLogQuotesWhatANodeSaysOfAnOutage() throws Exception {
        FakeNode node = node("a");
        node.handler = request -> new FakeNode.Response(503, Map.of("detail", "db1 is down", "clusterWide", true));
        connect(node);
        var e = assertThrows(KlatchException.class, () -> client.send(read()).orThrow());
        assertEquals(503, e.getStatus());
        assertFalse(e.getMessage().contains("db1"), e.getMessage());
        assertTrue(log.toString().contains("db1 is down"), log.toString());
    }

    @Test
    void errorDoesNotQuoteAPassword() {
        var e = assertThrows(IllegalArgumentException.class, () -> start("http://ann:secret@web1"));
        assertFalse(e.getMessage().contains("secret"), e.getMessage());
    }

    @Test
    void everyCharacterSurvivesJson() throws Exception {
        FakeNode node = node("a");
        connect(node);
        var text = new StringBuilder();
        for (int c = 0; c <= Character.MAX_VALUE; c++) {
            text.append((char) c);
        }
        Map<String, Object> fields = Map.of("text", text.toString());
        client.send(save().json(fields));
        assertEquals(fields, Reply.parse(node.calls.get(0).body()));
    }

    @ParameterizedTest
    @ValueSource(
            strings = {
                ",",
                "host:7070",
                "ftp://a",
                "http://u@a",
                "http://a:b",
                "http://a:70000",
                "http://a?b",
                "http://:1"
            })
    void rejectsInvalidNodes(String nodes) {
        assertTrue(assertThrows(IllegalArgumentException.class, () -> start(nodes))
                .getMessage()
                .startsWith("nodes"));
    }
}
