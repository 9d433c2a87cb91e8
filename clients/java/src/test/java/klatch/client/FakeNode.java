package klatch.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.sun.net.httpserver.Headers;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import com.sun.net.httpserver.HttpsConfigurator;
import com.sun.net.httpserver.HttpsServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import javax.net.ssl.SSLContext;

/** A node that responds as a test says, and records its requests. */
public final class FakeNode implements AutoCloseable {
    static final Response OK = new Response(200, Map.of());

    public record Request(String target, Headers headers, String body, int port) {}

    public record Response(int status, Object json) {}

    public interface Handler {
        Response handle(Request request) throws Exception;
    }

    final List<Request> probes = new CopyOnWriteArrayList<>();
    final List<Request> listings = new CopyOnWriteArrayList<>();
    final List<Request> calls = new CopyOnWriteArrayList<>();
    volatile String id;
    volatile int probeStatus = 200;
    volatile int droppedPort;
    volatile int listingStatus = 200;
    volatile List<Map<String, String>> members = List.of();
    public volatile Handler handler = request -> OK;

    private final HttpServer server;
    private final ExecutorService threads = Executors.newCachedThreadPool();

    static {
        System.setProperty("sun.net.httpserver.nodelay", "true");
    }

    public FakeNode(String id, SSLContext tls) throws IOException {
        this.id = id;
        server = tls == null ? HttpServer.create() : HttpsServer.create();
        if (server instanceof HttpsServer secure) {
            secure.setHttpsConfigurator(new HttpsConfigurator(tls));
        }
        server.bind(new InetSocketAddress("127.0.0.1", 0), 500);
        server.setExecutor(threads);
        server.createContext("/", this::serve);
        server.start();
    }

    static Response error(int status, String name, boolean clusterWide) {
        return new Response(status, Map.of("type", "urn:klatch:error:" + name, "clusterWide", clusterWide));
    }

    int port() {
        return server.getAddress().getPort();
    }

    public String address() {
        return "127.0.0.1:" + port();
    }

    Map<String, String> member() {
        return Map.of("id", id, "address", address());
    }

    private void serve(HttpExchange exchange) throws IOException {
        try (exchange) {
            Response response = respond(new Request(
                    exchange.getRequestURI().toString(),
                    exchange.getRequestHeaders(),
                    new String(exchange.getRequestBody().readAllBytes(), UTF_8),
                    exchange.getRemoteAddress().getPort()));
            exchange.getResponseHeaders().set("Content-Type", "application/json");
            if (exchange.getRequestHeaders().containsKey("Authorization")) {
                exchange.getResponseHeaders().set("Klatch-Node", id);
            }
            exchange.sendResponseHeaders(response.status, 0);
            exchange.getResponseBody().write(new Gson().toJson(response.json).getBytes(UTF_8));
        } catch (Exception e) {
            throw new IOException(e);
        }
    }

    private Response respond(Request request) throws Exception {
        if (request.target.endsWith("/readyz")) {
            probes.add(request);
            if (request.port == droppedPort) {
                throw new IOException("dropped");
            }
            return new Response(probeStatus, Map.of("node", id, "id", id));
        }
        if (request.target.endsWith("/v1/members")) {
            listings.add(request);
            return new Response(listingStatus, Map.of("members", members));
        }
        calls.add(request);
        return handler.handle(request);
    }

    @Override
    public void close() {
        threads.shutdownNow();
        server.stop(0);
    }
}
