package klatch.client;

import static klatch.client.FakeNode.OK;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HexFormat;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Checks "Connections" in docs/contributing/clients.md, through a TCP load balancer. The client probes only once. */
class ConnectionsTest extends FakeCluster {
    private static final int POOL = 8;

    @TempDir
    static Path directory;

    private static Path keyStore;

    private FakeBalancer balancer;
    private Address address;

    @BeforeAll
    static void createKeyStore() throws Exception {
        keyStore = createCertificate(directory, "ip:127.0.0.1");
    }

    @BeforeEach
    void startBalancer() throws IOException {
        balancer = new FakeBalancer();
        settings.discovery = "false";
        interval = NEVER;
    }

    @AfterEach
    void stopBalancer() throws IOException {
        balancer.close();
    }

    @Test
    void burstSharesOneConnectionWhileTwoDialsAreStuck() throws Exception {
        FakeNode node = connectWithTls();
        fillPool(node, 1);
        holdDials(node);
        CountDownLatch responses = holdCalls(node);
        var calls = new ArrayList<Future<Reply>>();
        for (int i = 0; i < 20; i++) {
            calls.add(threads.submit(() -> client.send(read())));
        }
        await(() -> client.getCalls() == 21 && balancer.accepted.size() >= 4);
        responses.countDown();
        finish(calls);
        assertEquals(4, balancer.accepted.size(), "the probe's connection, the shared one, and two dials");
    }

    @Test
    void slowHandshakesOutliveTheirAttemptsAndServeTheNext() throws Exception {
        FakeNode node = connectWithTls();
        CountDownLatch handshakes = holdDials(node);
        for (int i = 0; i < 5; i++) {
            assertThrows(SocketTimeoutException.class, () -> sendWithin(TimeUnit.MILLISECONDS.toNanos(20)));
        }
        await(() -> balancer.accepted.size() >= 3);
        assertEquals(3, balancer.accepted.size(), "the probe's connection, and two dials");
        holdDials(node);
        handshakes.countDown();
        client.send(read()).orThrow();
    }

    @Test
    void slowDialsKeepThePoolSmall() throws Exception {
        long began = System.nanoTime();
        FakeNode node = connectWithTls();
        long firstDial = TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - began);
        CountDownLatch handshakes = holdDials(node);
        CountDownLatch responses = holdCalls(node);
        var calls = new ArrayList<Future<Reply>>();
        for (int i = 0; i < 20; i++) {
            calls.add(threads.submit(() -> client.send(read())));
        }
        await(() -> balancer.accepted.size() >= 3);
        Thread.sleep(firstDial + 150); // makes both dials slow
        handshakes.countDown();
        await(() -> node.calls.size() >= 4);
        assertThrows(SocketTimeoutException.class, () -> sendWithin(TimeUnit.MILLISECONDS.toNanos(300)));
        assertTrue(balancer.accepted.size() <= 6, "the probe's connection, four more, and a dial that had begun");
        responses.countDown();
        finish(calls);
    }

    @ParameterizedTest
    @ValueSource(strings = {"first", "later"})
    void oneStuckDialIsKeptAndTheOtherReplaced(String successfulDial) throws Exception {
        attempt = TimeUnit.SECONDS.toNanos(1);
        useCertificate(keyStore);
        FakeNode node = node("a");
        CountDownLatch first = holdDials(node);
        start("https://" + balancer.address());
        await(() -> balancer.accepted.size() == 1);
        CountDownLatch later = holdDials(node);
        Future<Reply> call = threads.submit(() -> client.send(read()));
        await(() -> balancer.accepted.size() >= 3);
        (successfulDial.equals("first") ? first : later).countDown();
        await(() -> !node.calls.isEmpty());
        call.cancel(true);
    }

    @Test
    void slowNodeGetsItsConnectionsBack() throws Exception {
        FakeNode node = connectToNewNode();
        fillPool(node, POOL);
        node.handler = request -> {
            if (node.calls.size() == POOL + 1) {
                address.ordinary.abort();
                new CountDownLatch(1).await(); // a read that has already begun could still get a response
            }
            return OK;
        };
        int before = balancer.accepted.size();
        client.send(read()).orThrow();
        holdDials(node);
        fillPool(node, POOL);
        assertEquals(before + 1, balancer.accepted.size());
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void faultyNodeCostsOneAttemptAndNoOtherNodesConnection(boolean hangs) throws Exception {
        FakeNode faulty = connectToNewNode();
        CountDownLatch responses = holdCalls(faulty);
        List<Future<Reply>> calls = startCalls(faulty, POOL);
        FakeNode healthy = node("b");
        balancer.route = healthy::port;
        fillPool(healthy, 2);
        responses.countDown();
        finish(calls); // the connections to the faulty node are now first in line
        faulty.handler = request -> {
            if (hangs) {
                address.ordinary.abort();
            }
            return FakeNode.error(503, "store-unavailable", false);
        };
        holdDials(healthy);
        client.send(read()).orThrow();
        fillPool(healthy, 2);

        balancer.route = healthy::port;
        fillPool(healthy, POOL);
        assertEquals(1, client.getRetries());
    }

    @Test
    void restartCostsOneAttempt() throws Exception {
        fillPool(connectToNewNode(), POOL);
        balancer.closeConnections();
        client.send(read()).orThrow();
        assertEquals(1, client.getRetries());
    }

    @Test
    void lockWaitersGetAConnectionLast() throws Exception {
        FakeNode node = connectWithTls();
        CountDownLatch responses = holdCalls(node);
        List<Future<Reply>> calls = startCalls(node, 1);
        holdDials(node);
        calls.add(enqueue(() -> address.waiting.trySend(request("/waiter"), NEVER, NEVER)));
        calls.add(enqueue(() -> sendWithin(NEVER)));
        responses.countDown();
        finish(calls);
        assertEquals("/waiter", node.calls.get(2).target());
    }

    /** The second case has more first calls than may be in flight. An earlier interrupt must not end the wait. */
    @ParameterizedTest
    @ValueSource(ints = {POOL, 2 * Address.MAX_CONNECTIONS})
    void followUpOvertakesFirstCalls(int firstCalls) throws Exception {
        FakeNode node = connectWithTls();
        CountDownLatch responses = holdCalls(node);
        List<Future<Reply>> calls = startCalls(node, 1);
        holdDials(node);
        for (int i = 0; i < firstCalls; i++) {
            calls.add(block(() -> sendWithin(NEVER)));
        }
        ClassicHttpRequest followUp = request("/follow-up");
        followUp.setHeader("Klatch-Proof", "proof");
        calls.add(block(() -> {
            Thread.currentThread().interrupt();
            return address.ordinary.send(followUp, NEVER, System.nanoTime() + NEVER);
        }));
        responses.countDown();
        finish(calls);
        int position =
                node.calls.stream().map(FakeNode.Request::target).toList().indexOf("/follow-up");
        assertTrue(position <= firstCalls / 4, "the follow-up was call " + position);
    }

    @Test
    void interruptedThreadStillConnects() throws Exception {
        connectToNewNode();
        Thread.currentThread().interrupt();
        int status = client.send(save()).status();
        assertEquals(List.of(200, true), List.of(status, Thread.interrupted()));
    }

    @Test
    void resumesTlsSessionsOfARealNode() throws Exception {
        var keys = useCertificate(keyStore);
        var command = new ProcessBuilder(
                System.getenv().getOrDefault("KLATCH_BINARY", "../../bin/klatch"),
                "serve",
                "--store=memory:",
                "--gossip=off",
                "--http=127.0.0.1:0",
                "--admin=127.0.0.1:0",
                "--log.format=json",
                "--tls.cert="
                        + writePem("CERTIFICATE", keys.getCertificate("node").getEncoded()),
                "--tls.key="
                        + writePem(
                                "PRIVATE KEY",
                                keys.getKey("node", "secret".toCharArray()).getEncoded()));
        command.environment().keySet().removeIf(name -> name.startsWith("KLATCH_"));
        Path output = directory.resolve("klatch.log");
        Process klatch = command.redirectErrorStream(true)
                .redirectOutput(output.toFile())
                .start();
        try {
            Matcher port = Pattern.compile("\"http\":\"[^\"]+:(\\d+)\"").matcher("");
            while (!port.reset(Files.readString(output)).find()) {
                assertFalse(klatch.waitFor(20, TimeUnit.MILLISECONDS), Files.readString(output));
            }
            connectTo(Integer.parseInt(port.group(1)));
            for (int i = 0; i < 3; i++) {
                client.send(read());
                assertThrows(SocketTimeoutException.class, this::sendWithoutBody);
            }
            assertEquals(
                    List.of(false, true, true, true),
                    balancer.greetings.stream().map(ConnectionsTest::isResumed).toList());
        } finally {
            klatch.destroyForcibly().waitFor();
        }
    }

    /** Times out, because the node waits for the body. */
    private void sendWithoutBody() throws IOException {
        ClassicHttpRequest request = request("/v1/session");
        request.setHeader("Content-Length", 1);
        address.ordinary.send(request, TimeUnit.MILLISECONDS.toNanos(20), System.nanoTime() + NEVER);
    }

    /** Reports whether a ServerHello has the extension pre_shared_key (RFC 8446, section 4.2.11). */
    private static boolean isResumed(byte[] serverHello) {
        return HexFormat.of().formatHex(serverHello).contains("002900020000");
    }

    private Path writePem(String type, byte[] content) throws IOException {
        String text = "-----BEGIN %1$s-----\n%2$s\n-----END %1$s-----\n"
                .formatted(type, Base64.getMimeEncoder().encodeToString(content));
        return Files.writeString(Files.createTempFile(directory, null, ".pem"), text);
    }

    private FakeNode connectWithTls() throws Exception {
        useCertificate(keyStore);
        return connectToNewNode();
    }

    private FakeNode connectToNewNode() throws Exception {
        FakeNode node = node("a");
        connectTo(node.port());
        return node;
    }

    private void connectTo(int port) throws InterruptedException {
        balancer.route = () -> port;
        start((tls == null ? "http://" : "https://") + balancer.address());
        await(() -> !log.isEmpty());
        address = client.addresses.all().get(0);
    }

    /** Keeps new connections from the node until the returned latch is opened. */
    private CountDownLatch holdDials(FakeNode node) {
        var latch = new CountDownLatch(1);
        balancer.route = () -> {
            latch.await();
            return node.port();
        };
        return latch;
    }

    /** Delays the node's responses until the returned latch is opened. */
    private static CountDownLatch holdCalls(FakeNode node) {
        var latch = new CountDownLatch(1);
        node.handler = request -> {
            latch.await();
            return OK;
        };
        return latch;
    }

    /** Uses the given number of connections to the node at once, and leaves them idle. */
    private void fillPool(FakeNode node, int connections) throws Exception {
        CountDownLatch responses = holdCalls(node);
        List<Future<Reply>> calls = startCalls(node, connections);
        responses.countDown();
        finish(calls);
    }

    /** Starts each call once the previous one has reached the node, so that no dial is left over. */
    private List<Future<Reply>> startCalls(FakeNode node, int count) throws InterruptedException {
        var calls = new ArrayList<Future<Reply>>();
        for (int i = 0; i < count; i++) {
            int before = node.calls.size();
            calls.add(threads.submit(() -> client.send(read())));
            await(() -> node.calls.size() > before);
        }
        return calls;
    }

    /** Starts an attempt, and returns once that has dialed. */
    private Future<Reply> enqueue(Callable<Reply> send) throws InterruptedException {
        int before = balancer.accepted.size();
        Future<Reply> reply = threads.submit(send);
        await(() -> balancer.accepted.size() > before);
        return reply;
    }

    /** Starts an attempt, and returns once that waits. */
    private static Future<Reply> block(Callable<Reply> send) throws InterruptedException {
        var reply = new FutureTask<>(send);
        var thread = new Thread(reply);
        thread.start();
        await(() -> thread.getState() == Thread.State.TIMED_WAITING || reply.isDone());
        return reply;
    }

    private static void finish(List<Future<Reply>> calls) throws Exception {
        for (Future<Reply> call : calls) {
            call.get().orThrow();
        }
    }

    private ClassicHttpRequest request(String path) {
        return new Call("GET " + path, "secret").request(address.endpoint, client.authorization, 0);
    }

    private Reply sendWithin(long nanos) throws IOException {
        return address.ordinary.send(request("/v1/session"), nanos, System.nanoTime() + NEVER);
    }
}
