package klatch.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Collectors;

/** A cookie jar that sends requests, each with the code that the servlet is to run. */
final class Browser {
    final Map<String, String> cookies = new ConcurrentHashMap<>();
    final Map<String, String> headers = new ConcurrentHashMap<>();
    /** The body of each POST, or null. */
    String form;
    /** The method of the requests that {@link #hold} sends. */
    String heldMethod = "GET";
    /** The method of the requests that {@link #change} and {@link #set} send. */
    String changeMethod = "GET";

    record Page(int status, String body, List<String> setCookies) {}

    /** Returns a caller of a node's API. */
    static Browser script() {
        var script = new Browser();
        script.headers.put("Klatch-Client", "test");
        return script;
    }

    Browser copy() {
        var copy = new Browser();
        copy.cookies.putAll(cookies);
        copy.headers.putAll(headers);
        return copy;
    }

    /** Sends a request, and returns as soon as the response headers arrive. */
    HttpURLConnection open(String method, String url, Server.Handler handler) throws IOException {
        var connection = (HttpURLConnection) URI.create(url).toURL().openConnection(Proxy.NO_PROXY);
        connection.setRequestMethod(method);
        connection.setReadTimeout(60_000);
        connection.setInstanceFollowRedirects(false);
        headers.forEach(connection::setRequestProperty);
        connection.setRequestProperty("Handler", Server.register(handler));
        connection.setRequestProperty(
                "Cookie", cookies.entrySet().stream().map(Object::toString).collect(Collectors.joining("; ")));
        if (form != null && method.equals("POST")) {
            connection.setDoOutput(true);
            connection.getOutputStream().write(form.getBytes(UTF_8));
        }
        for (String header : setCookies(connection)) {
            String[] parts = header.split("[=;]");
            cookies.compute(parts[0], (name, old) -> header.matches(".*Jan[ -]1970 .*") ? null : parts[1]);
        }
        return connection;
    }

    Page send(String method, String url, Server.Handler handler) throws IOException {
        var connection = open(method, url, handler);
        int status = connection.getResponseCode();
        try (var in = status < 400 ? connection.getInputStream() : connection.getErrorStream()) {
            return new Page(status, in == null ? "" : new String(in.readAllBytes(), UTF_8), setCookies(connection));
        }
    }

    private static List<String> setCookies(HttpURLConnection connection) {
        return connection.getHeaderFields().getOrDefault("Set-Cookie", List.of());
    }

    Page visit(Server server, Server.Handler handler) throws IOException {
        return send("GET", server.url + "/", handler);
    }

    /** Evaluates a function in a request, which must succeed. */
    <T> T ask(Server server, Function<HttpServletRequest, T> function) throws IOException {
        var result = new AtomicReference<T>();
        Page page = visit(server, (request, response) -> result.set(function.apply(request)));
        assertEquals(200, page.status, page.body);
        return result.get();
    }

    void change(Server server, Consumer<HttpSession> change) throws IOException {
        Page page = send(changeMethod, server.url + "/", (request, response) -> change.accept(request.getSession()));
        assertEquals(200, page.status, page.body);
    }

    void set(Server server, String name, Object value) throws IOException {
        change(server, session -> session.setAttribute(name, value));
    }

    Object get(Server server, String name) throws IOException {
        return ask(server, request -> request.getSession(false).getAttribute(name));
    }

    /** Starts a request, and holds it between two steps. Calling the result lets it finish. */
    Callable<Page> hold(Server server, Consumer<HttpSession> first, Consumer<HttpSession> second) throws Exception {
        return hold(server.url + "/", first, second);
    }

    Callable<Page> hold(String url, Consumer<HttpSession> first, Consumer<HttpSession> second) throws Exception {
        var arrived = new CompletableFuture<Void>();
        var released = new CompletableFuture<Void>();
        Future<Page> page = inBackground(() -> send(heldMethod, url, (request, response) -> {
            HttpSession session = request.getSession(false);
            first.accept(session);
            arrived.complete(null);
            released.get();
            second.accept(session);
        }));
        arrived.get();
        return () -> {
            released.complete(null);
            return page.get();
        };
    }

    static <T> Future<T> inBackground(Callable<T> work) {
        var task = new FutureTask<>(work);
        new Thread(task).start();
        return task;
    }
}
