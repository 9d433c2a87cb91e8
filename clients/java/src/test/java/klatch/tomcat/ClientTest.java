package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class ClientTest {
    @Test
    void longLockWaitFollowsAShortOne() throws Exception {
        var waits = new CopyOnWriteArrayList<Object>();
        var node = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        node.createContext("/", exchange -> {
            waits.add(Json.parse(new String(exchange.getRequestBody().readAllBytes()))
                    .get("wait"));
            exchange.getResponseHeaders().set("Content-Type", "application/problem+json");
            exchange.sendResponseHeaders(423, 0);
            exchange.getResponseBody().write("{\"type\":\"urn:klatch:error:session-locked\"}".getBytes());
            exchange.close();
        });
        node.start();
        try {
            var client =
                    new Client(List.of("http://127.0.0.1:" + node.getAddress().getPort()), null, null, 60);
            assertEquals(
                    423, ClusterLock.acquire(client, new Key("", "s", ""), 0).status());
            assertEquals(List.of("2000ms", "13000ms"), waits.stream().distinct().toList());
        } finally {
            node.stop(0);
        }
    }

    @Test
    void unusedLockWaitDoesNotProlongAnOutage() throws Exception {
        var attempts = new AtomicInteger();
        var node = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        node.createContext("/", exchange -> {
            attempts.incrementAndGet();
            exchange.getRequestBody().readAllBytes();
            exchange.sendResponseHeaders(503, -1);
        });
        node.start();
        try {
            var client =
                    new Client(List.of("http://127.0.0.1:" + node.getAddress().getPort()), null, null, 1);
            var failure =
                    assertThrows(KlatchException.class, () -> ClusterLock.acquire(client, new Key("", "s", ""), 0));
            assertEquals(503, failure.getStatus());
            assertTrue(attempts.get() < 25, attempts + " attempts, want about ten");
        } finally {
            node.stop(0);
        }
    }
}
