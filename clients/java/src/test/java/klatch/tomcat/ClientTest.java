package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class ClientTest {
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
            var failure = assertThrows(KlatchException.class, () -> client.send(Lease.acquire(new Key("", "s", ""))));
            assertEquals(503, failure.getStatus());
            assertTrue(attempts.get() < 40, attempts + " attempts, want about ten");
        } finally {
            node.stop(0);
        }
    }
}
