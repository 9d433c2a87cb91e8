package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import klatch.client.FakeCluster;
import klatch.client.KlatchException;
import klatch.servlet.SessionLock;
import org.apache.catalina.session.StandardSession;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

class LockedBlocksTest extends ClusterFixture {
    @BeforeEach
    void createSession() throws IOException {
        browser.set(a, "list", new ArrayList<>());
    }

    private static boolean add(HttpServletRequest request, Object item) {
        return SessionLock.call(request, () -> list(request.getSession()).add(item));
    }

    private void succeed(String url, Server.Handler handler) throws IOException {
        var page = browser.send("GET", url, handler);
        assertEquals(200, page.status(), page.body());
    }

    @ParameterizedTest
    @CsvSource({"GET, false", "GET, true", "POST, false", "POST, true"})
    void parallelRequestsRefreshOnce(String method, boolean stamps) throws Exception {
        var refreshes = new AtomicInteger();
        var allHaveRead = new CyclicBarrier(12);
        Server.Handler handler = (request, response) -> {
            HttpSession session = request.getSession();
            if (stamps) {
                session.setAttribute("stamp", Instant.now());
            }
            assertEquals(List.of(), list(session));
            allHaveRead.await();
            Object token = SessionLock.call(new HttpServletRequestWrapper(request), () -> {
                if (list(session).isEmpty()) {
                    list(session).add(refreshes.incrementAndGet());
                }
                return list(session).get(0);
            });
            response.getWriter().print(token);
        };
        var pages = new ArrayList<Future<Browser.Page>>();
        for (int i = 0; i < allHaveRead.getParties(); i++) {
            Server server = i % 2 == 0 ? a : b;
            pages.add(Browser.inBackground(() -> browser.send(method, server.url, handler)));
        }
        for (var page : pages) {
            assertEquals("1", page.get().body());
        }
    }

    /** A number that is no time is a real change, which an action must not lose with a success. */
    @ParameterizedTest
    @CsvSource({"true, true, 200", "false, true, 200", "true, false, 200", "false, false, 409"})
    void stampedPostThatLoadsDuringAnothersBlockSucceeds(boolean sameServer, boolean isTime, int status)
            throws Exception {
        long stamp = isTime ? System.currentTimeMillis() : 1;
        var firstHasLocked = new CompletableFuture<Void>();
        var secondHasRead = new CompletableFuture<Void>();
        var first = Browser.inBackground(() -> browser.send("POST", a.url, (request, response) -> {
            request.getSession().setAttribute("stamp", stamp);
            SessionLock.call(request, () -> {
                firstHasLocked.complete(null);
                secondHasRead.get();
                return list(request.getSession()).add("first");
            });
        }));
        firstHasLocked.get();
        var second = browser.send("POST", sameServer ? a.url : b.url, (request, response) -> {
            request.getSession().setAttribute("stamp", stamp + 1);
            list(request.getSession());
            secondHasRead.complete(null);
            first.get();
            add(request, "second");
        });
        assertEquals(200, first.get().status());
        assertEquals(status, second.status(), second.body());
        assertEquals(status == 200 ? List.of("first", "second") : List.of("first"), browser.get(b, "list"));
    }

    @Test
    void blocksOfManyRequestsAndThreadsLoseNothing() throws Exception {
        var tabs = new ArrayList<Future<?>>();
        for (String url : List.of(a.url, a.url, a.url + "/locked", b.url, b.url, b.url)) {
            tabs.add(Browser.inBackground(() -> {
                for (int i = 0; i < 10; i++) {
                    succeed(url, (request, response) -> {
                        list(request.getSession());
                        var thread = Browser.inBackground(() -> add(request, 1));
                        add(request, 2);
                        thread.get();
                    });
                }
                return null;
            }));
        }
        for (var tab : tabs) {
            tab.get();
        }
        assertEquals(120, ((List<?>) browser.get(b, "list")).size());
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void blockSeesTheLatestStateBesideARequestWithTheOldObjects(boolean reloaded) throws Exception {
        var bystander = browser.hold(a, ClusterFixture::list, session -> assertEquals(List.of(), list(session)));
        succeed(a.url, (request, response) -> {
            list(request.getSession());
            browser.change(b, session -> list(session).add("b"));
            if (reloaded) {
                browser.visit(a, NOTHING);
            }
            add(request, "a");
        });
        assertEquals(200, bystander.call().status());
        assertEquals(List.of("b", "a"), browser.get(b, "list"));
    }

    @ParameterizedTest
    @CsvSource({"/, false", "/locked, true"})
    void blockIsReentrantAndSavesEvenIfItThrows(String path, boolean staysLocked) throws Exception {
        succeed(a.url + path, (request, response) -> {
            SessionLock.Block<Void, IOException> block = () -> {
                add(request, "inner");
                assertTrue(isLocked());
                list(request.getSession()).add("outer");
                throw new IOException();
            };
            assertThrows(IOException.class, () -> SessionLock.call(request, block));
            assertEquals(List.of("inner", "outer"), browser.get(b, "list"));
            assertEquals(staysLocked, isLocked());
        });
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void blockCostsTwoCalls(boolean stamps) throws Exception {
        long calls = a.manager.getHealth().getCalls();
        succeed(a.url, (request, response) -> {
            if (stamps) {
                request.getSession().setAttribute("stamp", 1);
            }
            add(request, 1);
        });
        assertEquals(1 + 2, a.manager.getHealth().getCalls() - calls);
    }

    @Test
    void changesAroundABlockAreSaved() throws Exception {
        succeed(a.url, (request, response) -> {
            List<Object> list = list(request.getSession());
            list.add("before");
            assertEquals(List.of(), SessionLock.call(request, () -> browser.get(b, "list")));
            assertEquals(List.of("before"), browser.get(b, "list"));
            list.add("after");
        });
        assertEquals(List.of("before", "after"), browser.get(b, "list"));
    }

    @Test
    void cookiesHaveALoginBeforeTheBlock() throws Exception {
        String version = browser.cookies.get("JSESSIONID.v");
        succeed(a.url, (request, response) -> {
            request.changeSessionId();
            request.getSession().setAttribute("user", "ann");
            SessionLock.call(request, () -> null);
        });
        assertNotEquals(version, browser.cookies.get("JSESSIONID.v"));
        assertEquals("ann", browser.get(b, "user"));
    }

    @ParameterizedTest
    @CsvSource({"GET, 200, [null]", "POST, 409, []"})
    void lockExcusesNoOutdatedChange(String method, int status, String seen) throws Exception {
        browser.changeMethod = "POST";
        var page = browser.send(method, a.url, (request, response) -> {
            HttpSession session = request.getSession();
            session.getAttribute("account");
            session.setAttribute("verified", true);
            browser.set(b, "account", "ann");
            SessionLock.call(request, () -> list(session).add(session.getAttribute("verified")));
        });
        assertEquals(status, page.status());
        assertEquals(seen, browser.get(b, "list").toString());
        assertNull(browser.get(a, "verified"));
        assertFalse(isLocked());
    }

    @ParameterizedTest
    @ValueSource(strings = {"login", "logout"})
    void blockDoesNotRunAfterALoginOrLogoutOnTheSameServer(String event) throws Exception {
        var ran = new AtomicBoolean();
        var page = browser.copy().visit(a, (request, response) -> {
            if (event.equals("login")) {
                browser.ask(a, HttpServletRequest::changeSessionId);
            } else {
                browser.change(a, HttpSession::invalidate);
            }
            assertThrows(KlatchException.class, () -> SessionLock.call(request, () -> ran.getAndSet(true)));
        });
        assertEquals(409, page.status());
        assertFalse(ran.get());
    }

    @Test
    void blockMayRotateEndAndCreateTheSession() throws Exception {
        succeed(a.url, (request, response) -> SessionLock.call(request, request::changeSessionId));
        assertEquals(List.of(), browser.get(b, "list"));
        assertFalse(isLocked());
        succeed(a.url, (request, response) -> {
            SessionLock.call(request, () -> {
                request.getSession().invalidate();
                return null;
            });
            SessionLock.call(request, request::getSession).setAttribute("list", new ArrayList<>());
            add(request, "new");
        });
        assertEquals(List.of("new"), browser.get(b, "list"));
    }

    @Test
    void failedSaveReleasesTheLockAndFailsTheRequest() throws Exception {
        var locked = new AtomicBoolean(true);
        var page = browser.visit(a, (request, response) -> {
            assertThrows(KlatchException.class, () -> SessionLock.call(request, () -> add(request, new Broken())));
            locked.set(isLocked());
        });
        assertEquals(500, page.status());
        assertFalse(locked.get());
        assertEquals(List.of(), browser.get(a, "list"));
    }

    @ParameterizedTest
    @ValueSource(strings = {"/", "/locked"})
    void streamReleasesTheLockOnlyAfterTheBlock(String path) throws Exception {
        var page = browser.send("GET", a.url + path, (request, response) -> {
            boolean inside = SessionLock.call(request, () -> {
                response.setContentType("text/event-stream");
                response.flushBuffer();
                return isLocked();
            });
            response.getWriter().print(inside + " " + isLocked());
        });
        assertEquals("true false", page.body());
    }

    @ParameterizedTest
    @ValueSource(strings = {"/", "/locked"})
    void blockOutlastsTheTimeoutOfItsRequest(String path) throws Exception {
        var entered = new CompletableFuture<Void>();
        var item = new CompletableFuture<String>();
        var block = new CompletableFuture<Future<Boolean>>();
        browser.send("GET", a.url + path, (request, response) -> {
            HttpSession session = request.getSession();
            request.startAsync().setTimeout(1);
            block.complete(Browser.inBackground(() -> SessionLock.call(request, () -> {
                entered.complete(null);
                return list(session).add(item.get());
            })));
            entered.get();
        });
        assertTrue(isLocked());
        item.complete("late");
        block.get().get();
        if (path.equals("/locked")) { // Tomcat sends the timeout's response before it ends the request
            FakeCluster.await(() -> !isLocked());
        }
        assertFalse(isLocked());
        assertEquals(List.of("late"), browser.get(b, "list"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void foreignSessionIsSynchronizedWithAWarning(boolean hasManager) throws Exception {
        HttpSession foreign = new StandardSession(null);
        boolean held = new Browser().ask(a, request -> {
            var wrapper = new HttpServletRequestWrapper(request) {
                @Override
                public HttpSession getSession(boolean create) {
                    return foreign;
                }

                @Override
                public Object getAttribute(String name) {
                    return hasManager ? super.getAttribute(name) : null;
                }
            };
            return SessionLock.call(wrapper, () -> Thread.holdsLock(foreign));
        });
        assertTrue(held);
        assertEquals(1, logged("SessionLock only synchronizes"));
    }

    @Test
    void secondCopyOfTheJarIsRefused() throws Exception {
        succeed(a.url, (request, response) -> {
            request.setAttribute(SessionLock.Provider.ATTRIBUTE, "of another class loader");
            assertThrows(IllegalStateException.class, () -> add(request, 1));
        });
    }
}
