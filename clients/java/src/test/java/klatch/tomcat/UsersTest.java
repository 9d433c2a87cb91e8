package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import jakarta.servlet.http.HttpSessionBindingEvent;
import jakarta.servlet.http.HttpSessionBindingListener;
import jakarta.websocket.Endpoint;
import jakarta.websocket.EndpointConfig;
import jakarta.websocket.Session;
import jakarta.websocket.server.ServerContainer;
import jakarta.websocket.server.ServerEndpointConfig;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.WebSocket;
import java.util.Date;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import klatch.client.Call;
import klatch.client.Client;
import klatch.common.Key;
import klatch.common.Names;
import klatch.manager.Exchange;
import org.apache.shiro.subject.SimplePrincipalCollection;
import org.apache.shiro.subject.support.DefaultSubjectContext;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Who a session's user is, and what a logout or a revocation ends. */
public class UsersTest extends ClusterFixture {
    private static final HttpClient HTTP = HttpClient.newHttpClient();

    private void login(Server server) throws IOException {
        browser.visit(server, (request, response) -> {
            request.getSession();
            request.login("ann", "secret");
        });
    }

    @ParameterizedTest
    @ValueSource(strings = {"revocation", "logout", "local logout"})
    void requestThatHasReadTheUserCannotUndoALogoutInANewSession(String end) throws Exception {
        browser.set(a, "user", "hal");
        var page = browser.visit(a, (request, response) -> {
            Object user = request.getSession().getAttribute("user");
            if (end.equals("revocation")) {
                api("DELETE", "/v1/users/hal/sessions");
            } else {
                browser.change(end.equals("logout") ? b : a, HttpSession::invalidate);
            }
            request.getSession().invalidate();
            request.getSession().setAttribute("user", user);
        });
        assertEquals(409, page.status());
        assertEquals(List.of(), page.setCookies());
        assertTrue(api("GET", "/v1/users/hal/sessions").contains("[]"));
    }

    @Test
    void requestThatRevokesItsUserCanStayLoggedIn() throws Exception {
        browser.set(a, "user", "ida");
        browser.set(a, "x", 1);
        Browser thief = browser.copy();
        browser.ask(a, request -> {
            a.manager.shared.client.send(
                    new Call("DELETE /v1/users/ida/sessions", null).header("Klatch-Proof", Exchange.currentProof()));
            a.manager.processExpires();
            return request.changeSessionId();
        });
        assertEquals("ida", browser.get(b, "user"));
        assertEquals(1, browser.get(b, "x"));
        assertNull(thief.ask(a, request -> request.getSession(false)));
        assertTrue(api("GET", "/v1/users/ida/sessions").contains(id(a)));
        b.manager.shared.listeners.headStart = "1ms";
        b.manager.processExpires();
        String old = Key.hash(thief.cookies.get("JSESSIONID").replace(".a", ""));
        assertFalse(Server.EVENTS.contains(old + " destroyed with 1"), "its values are still bound");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void shirosUsersCanBeRevoked(boolean configured) throws Exception {
        String url = a.url + (configured ? "/" : "/other/");
        String name = configured ? "user" : DefaultSubjectContext.PRINCIPALS_SESSION_KEY;
        var page = browser.send(
                "GET",
                url,
                (request, response) ->
                        request.getSession().setAttribute(name, new SimplePrincipalCollection("jo", "realm")));
        assertEquals(200, page.status());
        api("DELETE", "/v1/users/jo/sessions");
        page = browser.send(
                "GET", url, (request, response) -> response.getWriter().print(request.getSession(false)));
        assertEquals("null", page.body());
    }

    @Test
    void unknownTypeOfUserWarnsOnce() throws Exception {
        browser.set(a, "user", new Date(1));
        browser.set(a, "user", new Date(2));
        assertEquals(1, logged("names its user by a java.util.Date"));
    }

    @Test
    void userMustBeSerializable() throws Exception {
        browser.change(
                a, s -> assertThrows(IllegalArgumentException.class, () -> s.setAttribute("user", new Object())));
        var page = browser.visit(
                a, (request, response) -> request.getSession().setAttribute("user", List.of(new Object())));
        assertEquals(500, page.status());
    }

    @Test
    void nextUserGetsNoLocalValues() throws Exception {
        browser.set(a, "user", "kim");
        browser.set(a, "local account", new Object());
        browser.set(b, "user", "lee");
        assertNull(browser.get(a, "local account"));
    }

    public static final class Echo extends Endpoint {
        @Override
        public void onOpen(Session socket, EndpointConfig config) {
            socket.addMessageHandler(
                    String.class, text -> socket.getAsyncRemote().sendText(text));
        }
    }

    @BeforeAll
    static void addEndpoints() throws Exception {
        for (Server server : List.of(a, b)) {
            var container = (ServerContainer)
                    server.manager.getContext().getServletContext().getAttribute(ServerContainer.class.getName());
            container.addEndpoint(
                    ServerEndpointConfig.Builder.create(Echo.class, "/socket").build());
        }
    }

    private final class Socket implements WebSocket.Listener {
        private final BlockingQueue<String> received = new LinkedBlockingQueue<>();
        private final WebSocket socket;

        Socket(Server server) throws Exception {
            socket = HTTP.newWebSocketBuilder()
                    .header("Cookie", "JSESSIONID=" + browser.cookies.get("JSESSIONID"))
                    .buildAsync(URI.create(server.url.replace("http", "ws") + "/socket"), this)
                    .get();
            socket.request(Integer.MAX_VALUE);
            assertOpen();
        }

        void assertOpen() throws InterruptedException {
            socket.sendText("echo", true);
            assertEquals("echo", received.take());
        }

        @Override
        public CompletionStage<?> onText(WebSocket from, CharSequence text, boolean last) {
            received.add(text.toString());
            return null;
        }

        @Override
        public CompletionStage<?> onClose(WebSocket from, int status, String reason) {
            received.add("closed with " + status);
            return null;
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"timeout", "revocation", "logout"})
    void webSocketsCloseOnEveryServer(String end) throws Exception {
        login(a);
        List<Socket> sockets = List.of(new Socket(a), new Socket(b));
        switch (end) {
            case "timeout" -> browser.change(a, session -> session.setMaxInactiveInterval(1));
            case "revocation" -> api("DELETE", "/v1/users/ann/sessions");
            default -> browser.change(a, HttpSession::invalidate);
        }
        for (Socket socket : sockets) {
            // Frequent checks must not keep the session alive. The revocation is left to the managers' own timers.
            while (socket.received.isEmpty() && !end.equals("revocation")) {
                a.manager.shared.listeners.checkWebSockets();
                b.manager.shared.listeners.checkWebSockets();
                Thread.sleep(50);
            }
            assertEquals("closed with 1008", socket.received.take());
        }
    }

    @Test
    void webSocketStoresNothingInItsSession() throws Exception {
        login(a);
        String path = "/v1/sessions/" + id(a);
        String before = api("GET", path);
        assertTrue(before.contains(Names.PRINCIPAL), before);
        new Socket(a);
        browser.visit(a, NOTHING);
        a.manager.processExpires();
        assertEquals(before, api("GET", path));
        assertEquals(0, logged("WebSockets may stay open"));
    }

    @Test
    void webSocketOutlastsAnOutageAndAChangeOfIdButNotItsSession() throws Exception {
        login(a);
        var socket = new Socket(a);
        browser.ask(a, HttpServletRequest::changeSessionId);
        Client working = a.manager.shared.client;
        try (Client dead = client(DEAD_NODE, 1)) {
            a.manager.shared.client = dead;
            a.manager.shared.listeners.checkWebSockets();
        } finally {
            a.manager.shared.client = working;
        }
        a.manager.setCacheSize(0);
        a.manager.processExpires();
        socket.assertOpen();
        browser.change(a, HttpSession::invalidate);
        assertEquals("closed with 1008", socket.received.take());
    }

    /** A login that is not serializable. */
    private static final class Login implements HttpSessionBindingListener {
        final AtomicInteger unbound = new AtomicInteger();

        @Override
        public void valueUnbound(HttpSessionBindingEvent event) {
            unbound.incrementAndGet();
        }
    }

    @Test
    void removalReachesTheServerThatHasTheOnlyObject() throws Exception {
        String name = "local login"; // the manager's filter excludes it
        Consumer<HttpSession> logOut = session -> session.removeAttribute(name);
        Consumer<HttpSession> logIn = session -> session.setAttribute(name, new Login());
        for (var requests : List.of(List.of(logOut), List.of(logOut, logIn), List.of(logOut.andThen(logIn)))) {
            var login = new Login();
            browser.set(a, name, login);
            var slow = browser.hold(a, session -> session.getAttribute(name), s -> s.setAttribute("x", new Date()));
            for (Consumer<HttpSession> request : requests) {
                browser.change(b, request);
            }
            assertEquals(200, slow.call().status());
            assertNull(browser.get(a, name));
            assertEquals(1, login.unbound.get());
        }
    }

    @Test
    void eachServerKeepsItsOwnObjectUntilARemoval() throws Exception {
        var first = new Login();
        var second = new Login();
        browser.set(a, "local helper", first);
        browser.change(b, session -> assertFalse(session.getAttributeNames().hasMoreElements()));
        browser.set(b, "local helper", second);
        assertSame(first, browser.get(a, "local helper"));
        assertSame(second, browser.get(b, "local helper"));
        restart(b.manager, manager -> {});
        assertEquals(1, second.unbound.get());
        assertSame(first, browser.get(a, "local helper"));
    }

    /** Tomcat calls endAccess after it has sent a response, so the call can overlap with the manager's stop. */
    @Test
    void requestThatEndsDuringAStopDoesNotRemoveTheObjectsOfOtherServers() throws Exception {
        var first = new Login();
        var unbound = new AtomicInteger();
        browser.set(a, "local helper", first);
        var session = browser.ask(b, request -> b.manager.findSession(request.getRequestedSessionId()));
        browser.set(b, "local helper", new HttpSessionBindingListener() {
            @Override
            public void valueUnbound(HttpSessionBindingEvent event) {
                CompletableFuture.runAsync(session::endAccess).join();
                unbound.incrementAndGet();
            }
        });
        restart(b.manager, manager -> {});
        assertEquals(1, unbound.get());
        assertSame(first, browser.get(a, "local helper"));
    }
}
