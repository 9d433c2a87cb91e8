package klatch.client;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/** A TCP load balancer that records its connections. */
final class FakeBalancer implements AutoCloseable {
    /** Returns the port of the node for a new connection. While it blocks, the TLS handshake is stuck. */
    volatile Callable<Integer> route;

    final List<Socket> accepted = new CopyOnWriteArrayList<>();
    /** The first bytes that the node has sent on each connection. */
    final List<byte[]> greetings = new CopyOnWriteArrayList<>();

    private final ServerSocket server = new ServerSocket(0, 500, InetAddress.getByName("127.0.0.1"));
    private final ExecutorService threads = Executors.newCachedThreadPool();

    FakeBalancer() throws IOException {
        threads.submit(() -> {
            while (true) {
                Socket client = server.accept();
                Callable<Integer> current = route;
                accepted.add(client);
                threads.submit(() -> relay(client, current));
            }
        });
    }

    String address() {
        return "127.0.0.1:" + server.getLocalPort();
    }

    private long relay(Socket client, Callable<Integer> port) throws Exception {
        try (client;
                var node = new Socket("127.0.0.1", port.call())) {
            threads.submit(() -> {
                byte[] buffer = new byte[4096];
                byte[] greeting = Arrays.copyOf(buffer, node.getInputStream().read(buffer));
                greetings.add(greeting);
                client.getOutputStream().write(greeting);
                return node.getInputStream().transferTo(client.getOutputStream());
            });
            return client.getInputStream().transferTo(node.getOutputStream());
        }
    }

    void closeConnections() throws IOException {
        for (Socket socket : accepted) {
            socket.close();
        }
    }

    @Override
    public void close() throws IOException {
        server.close();
        threads.shutdownNow();
        closeConnections();
    }
}
