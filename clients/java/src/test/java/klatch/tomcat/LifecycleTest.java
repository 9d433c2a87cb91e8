package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import jakarta.servlet.http.HttpSessionBindingEvent;
import jakarta.servlet.http.HttpSessionBindingListener;
import java.io.IOException;
import java.io.Serializable;
import java.net.InetSocketAddress;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;
import klatch.client.Client;
import org.apache.catalina.authenticator.Constants;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class LifecycleTest extends ClusterFixture {
    private boolean isListed(String user) throws IOException {
        return api("GET", "/v1/users/" + user + "/sessions").contains(id(a));
    }

    @Test
    void formLoginMovesBetweenServers() throws Exception {
        Server.Handler print = (request, response) -> response.getWriter()
                .print(request.getMethod() + " " + request.getServletPath() + " " + request.getRemoteUser());
        assertEquals(
                "GET /login null",
                browser.send("POST", a.url + "/private", print).body());
        String secret = browser.cookies.get("JSESSIONID").substring(0, 32);
        String stored = api("GET", "/v1/sessions/" + id(b));
        assertTrue(stored.contains(Constants.SESSION_ID_NOTE));
        assertFalse(stored.contains(secret));

        String login = b.url + "/j_security_check?j_username=ann&j_password=secret";
        assertEquals(303, browser.send("POST", login, print).status());
        assertEquals(
                "POST /private ann",
                browser.send("GET", a.url + "/private", print).body());
        assertTrue(isListed("ann"));
        api("DELETE", "/v1/users/ann/sessions");
        assertEquals(
                "GET /login null",
                browser.send("GET", b.url + "/private", print).body());
    }

    @Test
    void formLoginStoresNoCredentials() throws Exception {
        Server.Handler print = (request, response) -> response.getWriter()
                .print(Collections.list(request.getHeaders("Cookie")) + " "
                        + Arrays.stream(request.getCookies())
                                .map(Cookie::getName)
                                .toList() + " "
                        + request.getHeader("Authorization") + " " + request.getHeader("Tab"));
        browser.set(a, "x", 1);
        String secret = browser.cookies.get("JSESSIONID").substring(0, 32);
        browser.cookies.put("theme", "midnight");
        browser.headers.putAll(Map.of("Authorization", "Bearer opensesame", "Tab", "first"));
        browser.send("GET", a.url + "/private", print);
        browser.headers.clear();
        browser.send("POST", b.url + "/j_security_check?j_username=ann&j_password=secret", print);

        // The other server has the request from the store.
        String resumed = browser.send("GET", b.url + "/private", print).body();
        assertTrue(resumed.contains("theme=midnight") && resumed.endsWith(" null first"), resumed);
        assertFalse(resumed.contains(secret) || resumed.matches(".*JSESSIONID[,\\]].*"), resumed);
    }

    @ParameterizedTest
    @ValueSource(strings = {"/", "/locked"})
    void loginAndLogoutKeepTheAttributes(String path) throws Exception {
        browser.set(a, "x", 1);
        browser.send("GET", a.url + path, (request, response) -> request.login("ann", "secret"));
        assertTrue(isListed("ann"));
        browser.send("GET", b.url + path, (request, response) -> {
            request.logout();
            request.login("bob", "secret");
        });
        assertTrue(isListed("bob"));
        browser.send("GET", a.url + path, (request, response) -> {
            request.logout();
            request.changeSessionId();
        });
        assertFalse(isListed("bob"));
        assertNull(browser.ask(b, HttpServletRequest::getRemoteUser));
        assertEquals(1, browser.get(b, "x"));
    }

    @Test
    void loginWithoutANewIdKeepsTheIdAndWarns() throws Exception {
        browser.set(a, "x", 1);
        String before = id(a);
        browser.set(a, "user", "cy");
        assertEquals(before, id(b));
        assertTrue(logged("session fixation") > 0);
        assertTrue(isListed("cy"));
        browser.visit(b, (request, response) -> {
            request.getSession().invalidate();
            request.getSession().setAttribute("user", "di");
        });
        assertTrue(isListed("di"));
        assertNull(browser.get(a, "x"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void changeOfIdRacesWithOtherRequests(boolean sameServer) throws Exception {
        Server other = sameServer ? a : b;
        browser.set(other, "address", "none");
        var seen = new AtomicReference<Object>();
        var tab = browser.hold(other, session -> {}, session -> session.setAttribute("x", 1));
        var attacker = browser.copy().hold(other, session -> {}, session -> {
            seen.set(session.getAttribute("address"));
            session.setAttribute("address", "attacker");
        });
        browser.visit(a, (request, response) -> {
            HttpSession session = request.getSession();
            request.changeSessionId();
            session.setAttribute("address", "victim");
        });
        assertEquals(new Browser.Page(200, "", List.of()), tab.call());
        assertEquals(new Browser.Page(200, "", List.of()), attacker.call(), "its change is dropped");
        assertEquals("none", seen.get());
        assertEquals("victim", browser.get(a, "address"));
        assertEquals(1, browser.get(a, "x"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void slowRequestDoesNotUndoLogoutThatKeepsTheSession(boolean sameServer) throws Exception {
        browser.heldMethod = "POST";
        browser.set(a, "user", "gil");
        var slow = browser.hold(a, session -> {}, session -> {
            session.setAttribute("user", "gil");
            session.setAttribute("x", 1);
        });
        browser.set(sameServer ? a : b, "user", null);
        assertEquals(409, slow.call().status());
        assertNull(browser.get(a, "user"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void requestCanCallItsOwnServerWithANewId(boolean changesId) throws Exception {
        if (changesId) {
            browser.set(a, "x", 0);
        }
        var page = browser.visit(a, (request, response) -> {
            HttpSession session = request.getSession();
            session.setAttribute("x", 1);
            var self = new Browser();
            self.cookies.put("JSESSIONID", changesId ? request.changeSessionId() : session.getId());
            self.change(a, inner -> inner.setAttribute("copy", inner.getAttribute("x")));
            session.setAttribute("user", "max");
        });
        assertEquals(200, page.status());
        assertEquals(1, browser.get(b, "copy"));
        assertTrue(isListed("max"));
    }

    record Bound() implements HttpSessionBindingListener, Serializable {
        @Override
        public void valueUnbound(HttpSessionBindingEvent event) {
            Server.EVENTS.add(Server.hash(event.getSession()) + " unbound");
        }
    }

    /** Polls until the session has had an event, and then once more with each manager. */
    private static List<String> awaitEvents(String id, KlatchManager... managers) throws InterruptedException {
        while (Server.EVENTS.stream().noneMatch(event -> event.startsWith(id))) {
            managers[0].processExpires();
            Thread.sleep(50);
        }
        List.of(managers).forEach(KlatchManager::processExpires);
        return Server.EVENTS.stream()
                .filter(event -> event.startsWith(id))
                .map(event -> event.substring(id.length() + 1))
                .toList();
    }

    @ParameterizedTest
    @ValueSource(strings = {"timeout", "revocation", "two logouts"})
    void listenersRunOnOneServer(String end) throws Exception {
        browser.set(b, "bound", new Bound());
        browser.set(b, "user", "flo");
        browser.set(a, "x", "last");
        String id = id(a);
        switch (end) {
            case "timeout" -> browser.change(a, session -> session.setMaxInactiveInterval(1));
            case "revocation" -> api("DELETE", "/v1/users/flo/sessions");
            default -> {
                var second = browser.hold(b, session -> {}, HttpSession::invalidate);
                browser.change(a, HttpSession::invalidate);
                assertEquals(200, second.call().status());
            }
        }
        assertEquals(List.of("destroyed with last", "unbound"), awaitEvents(id, b.manager, a.manager));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void retriedLogoutRunsListenersOnlyWithAClaim(boolean claimed) throws Exception {
        var calls = new CopyOnWriteArrayList<String>();
        var stub = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        stub.createContext("/", exchange -> {
            calls.add(exchange.getRequestURI().getPath());
            if (calls.size() == 1) {
                exchange.sendResponseHeaders(503, -1);
            } else if (claimed) {
                exchange.getResponseHeaders().set("Klatch-Receipt", "r");
                exchange.sendResponseHeaders(204, -1);
            } else {
                byte[] problem = "{\"type\":\"urn:klatch:error:session-gone\"}".getBytes();
                exchange.getResponseHeaders().set("Content-Type", "application/problem+json");
                exchange.sendResponseHeaders(404, problem.length);
                exchange.getResponseBody().write(problem);
            }
            exchange.close();
        });
        browser.set(a, "x", 1);
        String id = id(a);
        var logout = browser.hold(a, session -> {}, HttpSession::invalidate);
        Client real = a.manager.shared.client;
        stub.start();
        try (Client stubbed = client("http://127.0.0.1:" + stub.getAddress().getPort(), 60)) {
            a.manager.shared.client = stubbed;
            assertEquals(200, logout.call().status());
        } finally {
            a.manager.shared.client = real;
            stub.stop(0);
        }
        assertEquals(claimed, Server.EVENTS.contains(id + " destroyed with 1"));
        assertEquals(claimed, calls.contains("/v1/listeners/tomcat" + a.manager.shared.secretSuffix + "/claims/r"));
    }

    /** Like an entry of a registry in one JVM. */
    static final class Registered implements HttpSessionBindingListener, Serializable {
        @Override
        public void valueUnbound(HttpSessionBindingEvent event) {
            Server.EVENTS.add(
                    Server.hash(event.getSession()) + " " + event.getSession().getId());
        }
    }

    @ParameterizedTest
    @ValueSource(ints = {0, 10_000})
    void serverThatKnowsTheSessionHasAHeadStart(int cacheSize) throws Exception {
        browser.set(a, "x", 1);
        browser.set(a, "registered", new Registered());
        String id = id(a);
        a.manager.setCacheSize(cacheSize);
        a.manager.processExpires();
        api("DELETE", "/v1/sessions/" + id);
        b.manager.processExpires();
        assertEquals(
                List.of("destroyed with 1", browser.cookies.get("JSESSIONID")), awaitEvents(id, a.manager, b.manager));
    }

    @Test
    void localValueIsUnboundWhenAnotherServerEndsTheSession() throws Exception {
        browser.set(a, "local", new Bound());
        String id = id(a);
        browser.change(b, HttpSession::invalidate);
        assertEquals(List.of("destroyed with null", "unbound"), awaitEvents(id, a.manager, b.manager));
    }

    @Test
    void boundValueAloneSubscribes() throws Exception {
        String url = a.url + "/other/";
        String id = browser.send(
                        "GET",
                        url,
                        (request, response) -> response.getWriter().print(Server.hash(request.getSession())))
                .body();
        assertFalse(api("GET", "/v1/sessions/" + id).contains("listener"));
        browser.send("GET", url, (request, response) -> request.getSession().setAttribute("bound", new Bound()));
        api("DELETE", "/v1/sessions/" + id);
        b.other.shared.listeners.headStart = "1ms";
        Thread.sleep(50); // past the head start: this server has not subscribed, so it polls only once
        assertEquals(List.of("unbound"), awaitEvents(id, b.other, a.other, a.manager));
    }
}
