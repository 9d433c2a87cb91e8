package klatch.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.DispatcherType;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpUpgradeHandler;
import jakarta.servlet.http.WebConnection;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import klatch.client.FakeCluster;
import klatch.servlet.SessionLock;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Which requests take the lock, and that it ends with them. */
class LockPathsTest extends ClusterFixture {
    public static final class IdleProtocol implements HttpUpgradeHandler {
        @Override
        public void init(WebConnection connection) {}

        @Override
        public void destroy() {}
    }

    @BeforeAll
    static void lockForms() throws Exception {
        for (Server server : List.of(a, b)) {
            restart(server.manager, manager -> {
                manager.setLockPaths("POST /, GET /links/*, /locked");
                manager.setNoLockPaths("/j_security_check, PUT /locked");
            });
        }
    }

    @BeforeEach
    void createSession() throws IOException {
        a.manager.shared.engine.maxLockTime = b.manager.shared.engine.maxLockTime;
        browser.set(a, "list", new ArrayList<>());
    }

    /** Sends a request to server a. Unlike a Browser, it allows any method, and neither waits nor tries again. */
    private Socket connect(String methodAndPath, Server.Handler handler) throws IOException {
        return connect(methodAndPath, 0, handler);
    }

    /** Announces a body of the given length, but does not send it. */
    private Socket connect(String methodAndPath, int length, Server.Handler handler) throws IOException {
        var socket = new Socket("127.0.0.1", URI.create(a.url).getPort());
        String head = "%s HTTP/1.1\r\nHost: a\r\nHandler: %s\r\nCookie: JSESSIONID=%s\r\nContent-Length: %d\r\n\r\n"
                .formatted(methodAndPath, Server.register(handler), browser.cookies.get("JSESSIONID"), length);
        socket.getOutputStream().write(head.getBytes(UTF_8));
        return socket;
    }

    private void assertNextFormSucceeds() throws IOException {
        var page = browser.send(
                "POST", b.url, (request, response) -> list(request.getSession()).add("next"));
        assertEquals(200, page.status());
    }

    @ParameterizedTest
    @CsvSource({
        "POST /pay, true",
        "post /pay, true",
        "GET /pay, false",
        "GET /links, true",
        "HEAD /links/1, true",
        "GET /x/..//%6cinks;v=1/1, true",
        "GET //%6cinks;v=1/1, true",
        "GET /links/.., true",
        "GET /links/%2e%2E;v=1/x, true",
        "GET /..links, false",
        "GET /linkset, false",
        "DELETE /links, false",
        "DELETE /locked, true",
        "PUT /locked, false"
    })
    void methodAndPrefixSelectTheRequests(String methodAndPath, boolean want) throws Exception {
        var locked = new CompletableFuture<Boolean>();
        try (var socket = connect(methodAndPath, (request, response) -> locked.complete(isLocked()))) {
            assertEquals(want, locked.get());
        }
    }

    @ParameterizedTest
    @ValueSource(
            strings = {
                "exception",
                "error",
                "error page",
                "failing error page",
                "exception after headers",
                "forward",
                "upgrade",
                "failed save",
                "async complete",
                "async dispatch",
                "failing async dispatch",
                "async timeout",
                "second async timeout",
                "failing async task"
            })
    void lockEndsWithItsRequest(String end) throws Exception {
        var locked = new CompletableFuture<Boolean>();
        Server.Handler handler = (request, response) -> {
            if (request.getDispatcherType() == DispatcherType.REQUEST) {
                locked.complete(isLocked());
                end(end, request, response);
            } else if (end.startsWith("failing")) {
                throw new IOException(end);
            } else if (end.startsWith("second")) {
                request.startAsync().setTimeout(1);
            }
        };
        try (var socket = connect("GET /locked", handler)) {
            assertTrue(locked.get());
            assertNextFormSucceeds();
        }
    }

    private static void end(String end, HttpServletRequest request, HttpServletResponse response) throws Exception {
        switch (end) {
            case "exception" -> throw new IOException(end);
            case "error" -> throw new OutOfMemoryError(end);
            case "error page", "failing error page" -> response.sendError(418);
            case "exception after headers" -> {
                response.flushBuffer();
                throw new IOException(end);
            }
            case "forward" -> request.getRequestDispatcher("/locked/next").forward(request, response);
            case "upgrade" -> request.upgrade(IdleProtocol.class);
            case "failed save" -> {
                request.startAsync().setTimeout(0);
                request.getSession().setAttribute("x", new Broken());
                response.flushBuffer();
            }
            case "async complete" -> request.startAsync().complete();
            case "async timeout" -> request.startAsync().setTimeout(1);
            case "failing async task" -> {
                request.startAsync().setTimeout(500); // Tomcat ends it only then
                request.getAsyncContext().start(() -> {
                    throw new IllegalStateException(end);
                });
            }
            default -> request.startAsync().dispatch();
        }
    }

    @Test
    void visitorCannotShedTheLockByDisconnecting() throws Exception {
        var locked = new CompletableFuture<Boolean>();
        Server.Handler handler = (request, response) -> {
            assertThrows(IOException.class, () -> {
                while (true) {
                    response.getOutputStream().write(new byte[10_000]);
                }
            });
            locked.complete(isLocked());
            list(request.getSession()).add("paid");
        };
        try (var socket = connect("GET /locked", handler)) {
            socket.getInputStream().read();
        }
        assertTrue(locked.get());
        assertNextFormSucceeds();
        assertEquals(List.of("paid", "next"), browser.get(a, "list"));
    }

    /** Without a limit, the forms would occupy all 200 workers, and the stranger would wait until they had failed. */
    @Test
    void waitingFormsLeaveWorkersForOtherUsers() throws Exception {
        var stranger = new Browser();
        stranger.set(a, "x", 0);
        var holder = browser.hold(a.url + "/locked", session -> {}, session -> {});
        var forms = new ArrayList<Socket>();
        try {
            for (int i = 0; i < 300; i++) {
                forms.add(connect("POST /pay", 1, NOTHING));
            }
            FakeCluster.await(
                    () -> forms.stream().filter(LockPathsTest::hasResponse).count() >= 200);
            var page = stranger.send(
                    "POST", a.url, (request, response) -> request.getSession().setAttribute("x", 1));
            assertEquals(200, page.status());

            holder.call();
            var statuses = new HashMap<String, Integer>();
            for (Socket form : forms) {
                statuses.merge(new String(form.getInputStream().readNBytes(12), UTF_8), 1, Integer::sum);
            }
            assertEquals(Map.of("HTTP/1.1 200", 100, "HTTP/1.1 503", 200), statuses);
            assertEquals(1, logged("requests are waiting for session locks"));
        } finally {
            for (Socket form : forms) {
                form.close();
            }
        }
    }

    private static boolean hasResponse(Socket socket) {
        try {
            return socket.getInputStream().available() > 0;
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    @Test
    void requestThatNeverCompletesLosesTheLock() throws Exception {
        a.manager.shared.engine.maxLockTime = Duration.ZERO;
        LOG.clear();
        var started = new CompletableFuture<Void>();
        Server.Handler handler = (request, response) -> {
            list(request.getSession()).add("never saved");
            request.startAsync().setTimeout(0);
            started.complete(null);
        };
        try (var socket = connect("GET /locked", handler)) {
            started.get();
            FakeCluster.await(() -> !isLocked());
            browser.change(a, session -> list(session).add("unlocked"));
            assertEquals(List.of("unlocked"), browser.get(b, "list"));
            assertEquals(1, logged("has lost it"));
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void overdueRequestNeitherSavesNorRunsABlock(boolean block) throws Exception {
        a.manager.shared.engine.maxLockTime = Duration.ZERO;
        var ran = new AtomicBoolean();
        var page = browser.send("GET", a.url + "/locked", (request, response) -> {
            FakeCluster.await(() -> !isLocked());
            list(request.getSession()).add("late");
            if (block) {
                SessionLock.call(request, () -> ran.getAndSet(true));
            }
        });
        assertEquals(409, page.status());
        assertFalse(ran.get());
        assertEquals(List.of(), browser.get(a, "list"));
    }

    @Tag("slow")
    @Test
    void lockExpiresAfterItsApplicationHasStopped() throws Exception {
        var holder = browser.hold(a.url + "/locked", session -> list(session).add("late"), session -> {});
        restart(a.manager, manager -> {});
        assertNextFormSucceeds();
        assertEquals(409, holder.call().status());
        assertEquals(List.of("next"), browser.get(a, "list"));
    }

    /** The second click arrives after the login, with the old cookie. Tomcat's own manager also responds with 408. */
    @ParameterizedTest
    @CsvSource({"/j_security_check, true", "/j_security_check, false", "/locked/j_security_check, false"})
    void lateClickLeavesTheLoginAlone(String path, boolean sameServer) throws Exception {
        Server second = sameServer ? a : b;
        Server.Handler print = (request, response) -> response.getWriter().print(request.getRemoteUser());
        String login = path + "?j_username=ann&j_password=secret";
        browser.send("GET", a.url + "/private", print);
        Browser late = browser.copy();
        assertEquals(303, browser.send("POST", a.url + login, print).status());
        Browser.Page page = late.send("POST", second.url + login, print);
        assertEquals(408, page.status());
        assertEquals(List.of(), page.setCookies());
        assertEquals("ann", browser.send("GET", a.url + "/private", print).body());
    }
}
