package klatch.cache;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.UnaryOperator;
import klatch.client.Reply;

/** Forwards calls to a node, unless a test holds or fails them. A call's name is the end of its path, such as "get". */
final class Gate implements AutoCloseable {
    private static final String OWN_HEADERS = "(?i)host|connection|content-length|transfer-encoding";

    final String url;
    /** Changes the carried check of each response. A result of null removes it. */
    volatile UnaryOperator<String> carriedCheck = UnaryOperator.identity();

    private final TestNode node;
    private final List<String> calls = new CopyOnWriteArrayList<>();
    private final CompletableFuture<Void> opened = new CompletableFuture<>();
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final HttpClient http =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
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

    /** Returns the names of the calls since the last time, without the client's probes and polls. */
    List<String> takeCalls() {
        var taken = new ArrayList<>(calls);
        calls.clear();
        taken.retainAll(List.of("check", "get", "fill", "put", "invalidate", "session", "lock"));
        return taken;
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
            relay(exchange, request);
        }
    }

    private void relay(HttpExchange exchange, byte[] body) throws IOException {
        var call = HttpRequest.newBuilder(URI.create(node.url + exchange.getRequestURI()))
                .method(exchange.getRequestMethod(), BodyPublishers.ofByteArray(body));
        exchange.getRequestHeaders().forEach((name, values) -> {
            if (!name.matches(OWN_HEADERS)) {
                call.header(name, values.get(0));
            }
        });
        var response = http.sendAsync(call.build(), BodyHandlers.ofByteArray()).join();
        response.headers().map().forEach((name, values) -> {
            String value = Reply.CACHE_CHECK.equalsIgnoreCase(name) ? carriedCheck.apply(values.get(0)) : values.get(0);
            if (value != null && !name.matches(OWN_HEADERS)) {
                exchange.getResponseHeaders().set(name, value);
            }
        });
        exchange.sendResponseHeaders(response.statusCode(), response.body().length == 0 ? -1 : response.body().length);
        exchange.getResponseBody().write(response.body());
    }

    @Override
    public void close() {
        open();
        server.stop(0);
        threads.shutdownNow();
    }
}
