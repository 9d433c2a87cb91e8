package klatch.cache;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.InetSocketAddress;
import java.net.URI;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/** Forwards calls to a node, unless a test holds or fails them. A call's name is the end of its path, such as "get". */
final class Gate implements AutoCloseable {
    final String url;

    private final TestNode node;
    private final List<String> calls = new CopyOnWriteArrayList<>();
    private final CompletableFuture<Void> opened = new CompletableFuture<>();
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final HttpServer server;
    private volatile String held = "";
    private volatile String failed = "";

    Gate(TestNode node) throws IOException {
        System.setProperty("sun.net.httpserver.nodelay", "true");
        this.node = node;
        server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        server.setExecutor(threads);
        server.createContext("/", this::forward).getServer().start();
        url = "http://127.0.0.1:" + server.getAddress().getPort();
    }

    /** Holds the calls that match a pattern, until {@link #open}. */
    void hold(String names) {
        held = names;
    }

    void open() {
        opened.complete(null);
    }

    /** Responds with 503 to all calls. */
    void fail() {
        fail(".*");
    }

    void fail(String names) {
        failed = names;
    }

    int count(String name) {
        return Collections.frequency(calls, name);
    }

    private void forward(HttpExchange exchange) throws IOException {
        try (exchange) {
            String name = exchange.getRequestURI().getPath().replaceAll(".*/", "");
            byte[] request = exchange.getRequestBody().readAllBytes();
            calls.add(name);
            if (name.matches(held)) {
                opened.join();
            }
            if (name.matches(failed)) {
                exchange.sendResponseHeaders(503, -1);
                return;
            }
            var call = (HttpURLConnection)
                    URI.create(node.url + exchange.getRequestURI()).toURL().openConnection();
            if (request.length > 0) {
                call.setRequestProperty("Content-Type", "application/json");
                call.setDoOutput(true);
                call.getOutputStream().write(request);
            }
            byte[] body = call.getInputStream().readAllBytes();
            exchange.getResponseHeaders().set("Content-Type", "application/json");
            exchange.sendResponseHeaders(call.getResponseCode(), body.length);
            exchange.getResponseBody().write(body);
        }
    }

    @Override
    public void close() {
        open();
        server.stop(0);
        threads.shutdownNow();
    }
}
