package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.AsyncContext;
import jakarta.servlet.DispatcherType;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import klatch.client.Client;
import klatch.common.Key;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class RequestsTest extends ClusterFixture {
    private static void commit(String how, HttpServletResponse response) throws IOException {
        switch (how) {
            case "flush" -> response.flushBuffer();
            case "close" -> response.getWriter().close();
            case "overflow" -> response.getWriter().print("x".repeat(50_000));
            default -> response.sendRedirect("/next");
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"redirect", "flush", "close", "overflow"})
    void nextRequestSeesChangesOnceHeadersArrive(String how) throws Exception {
        browser.set(b, "x", "old");
        String version = browser.cookies.get("JSESSIONID.v");
        var checked = new CompletableFuture<Void>();
        var connection = browser.open("GET", a.url, (request, response) -> {
            request.getSession().setAttribute("x", "new");
            commit(how, response);
            if (!how.equals("redirect")) { // which Tomcat sends when the servlet returns
                checked.get();
            }
        });
        assertEquals("new", browser.get(b, "x"));
        assertNotEquals(version, browser.cookies.get("JSESSIONID.v"));
        checked.complete(null);
        connection.disconnect();
    }

    @ParameterizedTest
    @ValueSource(strings = {"redirect", "flush", "close", "overflow", "logout", "async"})
    void outageIs503AndChangesNothing(String how) throws Exception {
        browser.set(a, "x", "old");
        LOG.clear();
        Client working = a.manager.shared.client;
        try (Client dead = client(DEAD_NODE, 1)) {
            var save = browser.visit(a, (request, response) -> {
                a.manager.shared.client = dead;
                request.getSession().setAttribute("x", "new");
                switch (how) {
                    case "logout" -> request.getSession().invalidate();
                    case "async" -> new Thread(request.startAsync()::complete).start();
                    default -> commit(how, response);
                }
            });
            var read = browser.visit(a, (request, response) -> request.getSession());
            assertEquals(new Browser.Page(503, "The session could not be loaded or saved.\r\n", List.of()), save);
            assertEquals(save, read);
            // invalidate() must throw, and Tomcat logs what the application does not catch.
            assertEquals(how.equals("logout") ? 1 : 0, logged("KlatchException"), LOG::toString);
        } finally {
            a.manager.shared.client = working;
        }
        assertEquals("old", browser.get(a, "x"));
    }

    @ParameterizedTest
    @ValueSource(strings = {"HTTP_1_1", "HTTP_2"})
    void failedSaveReplacesTheWholeResponse(HttpClient.Version version) throws Exception {
        HttpClient http = HttpClient.newBuilder().version(version).build();
        for (String how : List.of("overflow", "flush", "close", "redirect")) {
            String handler = Server.register((request, response) -> {
                request.getSession().setAttribute("x", new Broken());
                commit(how, response);
                response.getWriter().print("saved");
            });
            var request = HttpRequest.newBuilder(URI.create(a.url)).header("Handler", handler);
            var response = http.send(request.build(), HttpResponse.BodyHandlers.ofString());
            assertEquals(version, response.version());
            assertEquals(500, response.statusCode());
            assertEquals("The session could not be loaded or saved.\r\n", response.body());
            assertEquals(List.of(), response.headers().allValues("Set-Cookie"));
        }
    }

    @Test
    void changeAfterCommitIsSavedOrAbortsTheResponse() throws Exception {
        browser.set(a, "list", new ArrayList<>());
        Function<Object, Server.Handler> addLate = value -> (request, response) -> {
            List<Object> list = list(request.getSession());
            response.flushBuffer();
            list.add(value);
        };
        browser.visit(a, addLate.apply(1));
        assertThrows(IOException.class, () -> browser.visit(a, addLate.apply(new Broken())));
        assertEquals(List.of(1), browser.get(b, "list"));
    }

    @Test
    void idIsTheCookieAndFailoverChangesOnlyItsRoute() throws Exception {
        String id = browser.ask(a, request -> request.getSession().getId());
        String cookie = browser.cookies.get("JSESSIONID");
        assertTrue(cookie.endsWith(".a"));
        assertEquals(cookie, id);
        assertEquals(
                id.replace(".a", ".b"),
                browser.ask(b, request -> request.getSession().getId()));
        assertEquals(cookie.replace(".a", ".b"), browser.cookies.get("JSESSIONID"));
        assertEquals(List.of(), browser.visit(b, NOTHING).setCookies());
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void versionCookieEndsWithItsSession(boolean logout) throws Exception {
        browser.set(a, "x", 1);
        assertTrue(browser.cookies.containsKey("JSESSIONID.v"));
        if (logout) {
            browser.change(a, HttpSession::invalidate);
        } else {
            api("DELETE", "/v1/sessions/" + id(a));
            browser.visit(b, NOTHING);
        }
        assertNull(browser.cookies.get("JSESSIONID.v"));
        assertEquals(List.of(), browser.visit(b, NOTHING).setCookies());
    }

    @Test
    void versionCookieOfAConcurrentLoginStays() throws Exception {
        browser.visit(a, (request, response) -> {
            request.getSession();
            request.login("ann", "secret");
        });
        Browser late = browser.copy();
        browser.visit(a, (request, response) -> {
            request.logout();
            request.login("bob", "secret");
        });
        assertEquals(List.of(), late.visit(a, NOTHING).setCookies());
    }

    @Test
    void forgedCookiesAreNotAdopted() throws Exception {
        browser.set(a, "x", 1);
        String wellFormed = "A".repeat(32) + a.manager.shared.secretSuffix + ".a";
        for (String forged : List.of(id(a), wellFormed, "A".repeat(32) + ".a", "%0d%0a", "9".repeat(18))) {
            browser.cookies.putAll(Map.of("JSESSIONID", forged, "JSESSIONID.v", forged));
            assertEquals(true, browser.ask(a, request -> request.getSession().isNew()));
            assertNotEquals(forged, browser.cookies.get("JSESSIONID"));
        }
    }

    @Test
    void applicationsHaveSeparateSessions() throws Exception {
        Server.Handler print = (request, response) ->
                response.getWriter().print(request.getSession().getAttribute("x"));
        browser.set(a, "x", "root");
        String rootCookie = browser.cookies.get("JSESSIONID");
        assertEquals("null", browser.send("GET", a.url + "/other/", print).body());
        browser.send(
                "GET",
                a.url + "/other/",
                (request, response) -> request.getSession().setAttribute("x", "other"));
        assertNull(browser.ask(a, request -> request.getSession(false)));
        String secret = browser.cookies.get("JSESSIONID").replace(".a", "");
        assertTrue(
                api("GET", "/v1/sessions/" + Key.hash(secret)).contains("\"other\""), "the cookie names the session");

        browser.cookies.merge("JSESSIONID", "; JSESSIONID=" + rootCookie, String::concat);
        b.other.stop();
        assertEquals("root", browser.copy().get(b, "x"));
        b.other.start();
        assertEquals("other", browser.send("GET", b.url + "/other/", print).body());
    }

    @ParameterizedTest
    @ValueSource(strings = {"/", "/locked"})
    void asyncThreadsAndDispatchesAreSaved(String path) throws Exception {
        Server.Handler twoCycles = (request, response) -> {
            boolean first = request.getDispatcherType() == DispatcherType.REQUEST;
            var async = request.startAsync();
            async.start(() -> {
                HttpSession session = request.getSession();
                if (session.isNew() && first) {
                    session.setAttribute("list", new ArrayList<>());
                }
                list(session).add(first);
                if (first) {
                    async.dispatch();
                } else {
                    async.complete();
                }
            });
        };
        assertEquals(200, browser.send("GET", a.url + path, twoCycles).status());
        assertEquals(200, browser.send("GET", b.url + path, twoCycles).status());
        assertEquals(List.of(true, false, true, false), browser.get(a, "list"));
    }

    @ParameterizedTest
    @ValueSource(strings = {"/", "/locked"})
    void threadsLoseNoUpdateBesideAnEventStream(String path) throws Exception {
        browser.set(a, "list", new ArrayList<>());
        var stream = new CompletableFuture<AsyncContext>();
        var connection = browser.open("GET", a.url, (request, response) -> {
            AsyncContext async = request.startAsync();
            async.setTimeout(0);
            response.flushBuffer();
            stream.complete(async);
        });
        for (Server server : List.of(a, b, a, b)) {
            browser.send("GET", server.url + path, (request, response) -> {
                HttpSession session = request.getSession();
                Browser.inBackground(() -> list(session).add(0)).get();
            });
        }
        stream.get().complete();
        connection.getInputStream().readAllBytes();
        assertEquals(List.of(0, 0, 0, 0), browser.get(b, "list"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void lockedThreadsLoseNoUpdateBesideALongPoll(boolean pollWrites) throws Exception {
        browser.set(a, "list", new ArrayList<>());
        var started = new CompletableFuture<AsyncContext>();
        var poll = Browser.inBackground(() -> browser.visit(a, (request, response) -> {
            AsyncContext async = request.startAsync();
            async.setTimeout(0);
            started.complete(async);
        }));
        AsyncContext async = started.get();
        var taken = new CompletableFuture<List<Object>>();
        for (Server server : pollWrites ? List.of(b, b, a) : List.of(a, b, a, b)) {
            browser.send("GET", server.url + "/locked", (request, response) -> {
                HttpSession session = request.getSession();
                List<Object> list = Browser.inBackground(() -> list(session)).get();
                list.add(0);
                if (server == a) {
                    taken.complete(list); // the poll's own thread would get the same object
                }
            });
        }
        if (pollWrites) {
            taken.get().add(0);
        }
        async.complete();
        assertEquals(200, poll.get().status());
        assertEquals(List.of(0, 0, 0, 0), browser.get(b, "list"));
    }

    @Test
    void failedSaveKeepsItsStatusBehindAnErrorPage() throws Exception {
        browser.set(a, "x", 1);
        var page = browser.send("POST", a.url, (request, response) -> {
            if (request.getDispatcherType() == DispatcherType.REQUEST) {
                browser.change(b, HttpSession::invalidate);
                request.getSession().setAttribute("x", 2);
            }
            response.sendError(418);
        });
        assertEquals(409, page.status());
    }

    @Test
    void errorPagesAndBackgroundThreadsCanWrite() throws Exception {
        browser.visit(a, (request, response) -> {
            if (request.getDispatcherType() == DispatcherType.ERROR) {
                request.getSession().setAttribute("x", "error");
                response.getWriter().print("sorry");
            } else {
                response.sendError(418);
            }
        });
        assertEquals("error", browser.get(b, "x"));
        browser.ask(b, HttpServletRequest::getSession).setAttribute("x", "background");
        browser.visit(b, NOTHING);
        assertEquals("background", browser.get(a, "x"));
    }
}
