package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.function.Consumer;
import klatch.client.FakeCluster;
import klatch.servlet.SessionLock;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Races with a lock, a login or a logout, in which the manager's shared objects and snapshot play a part. */
class LostRacesTest extends ClusterFixture {
    private static final Consumer<HttpSession> IDLE = session -> {};
    private static final Browser.Page SERVED = new Browser.Page(200, "", List.of());

    @BeforeEach
    void createSession() throws IOException {
        browser.change(a, session -> {
            session.setAttribute("list", new ArrayList<>(List.of("tea")));
            session.setAttribute("n", 0);
        });
    }

    private void assertStored(String name, Object want) throws IOException {
        assertEquals(want, browser.get(a, name), name + " on a");
        assertEquals(want, browser.get(b, name), name + " on b");
    }

    private void locked(Server server, Consumer<HttpSession> change) throws Exception {
        assertEquals(
                200, browser.hold(server.url + "/locked", change, IDLE).call().status());
    }

    /** Lets a held request on server a go on until its save waits for a holder on that server. */
    private static Future<Browser.Page> finishBehindTheLock(Callable<Browser.Page> held) throws InterruptedException {
        long calls = a.manager.getHealth().getCalls();
        Future<Browser.Page> page = Browser.inBackground(held);
        FakeCluster.await(() -> a.manager.getHealth().getCalls() > calls);
        return page;
    }

    @ParameterizedTest
    @CsvSource({
        "replaced, GET, false, 200",
        "replaced, GET, true, 200",
        "replaced, POST, false, 409",
        "cleared, GET, false, 200",
        "cleared, POST, true, 409",
        "linked, GET, false, 200"
    })
    void copyOfTheCartUndoesNoCheckoutOnTheSameServer(String cart, String method, boolean whileLocked, int status)
            throws Exception {
        if (cart.equals("linked")) {
            browser.change(a, session -> session.setAttribute("order", List.of(list(session))));
        }
        var copy = new ArrayList<>();
        browser.heldMethod = method;
        var reprice = browser.hold(a, session -> copy.addAll(list(session)), session -> {
            session.setAttribute("list", copy);
            assertSame(copy, list(session));
            session.setAttribute("repriced", true);
        });
        Consumer<HttpSession> empty = cart.equals("replaced")
                ? session -> session.setAttribute("list", new ArrayList<>())
                : session -> list(session).clear();
        var checkout = browser.hold(a.url + "/locked", empty, IDLE);
        Callable<Browser.Page> page = whileLocked ? finishBehindTheLock(reprice)::get : reprice;
        assertEquals(200, checkout.call().status());
        assertEquals(status, page.call().status());
        assertStored("list", List.of());
        assertStored("repriced", null);
    }

    @Test
    void settingBackAnOutdatedValueNeitherUndoesNorMerges() throws Exception {
        browser.heldMethod = "POST";
        var reset = browser.hold(a, session -> session.getAttribute("n"), session -> {
            session.setAttribute("n", 0);
            session.setAttribute("account", "ann");
        });
        locked(a, session -> session.setAttribute("n", 1));
        assertEquals(409, reset.call().status());
        assertStored("n", 1);
        assertStored("account", null);
    }

    @Test
    void objectThatAFailureHasSupersededUndoesNoCheckout() throws Exception {
        var slow =
                browser.hold(a, ClusterFixture::list, session -> list(session).add("milk"));
        browser.visit(a, (request, response) -> {
            list(request.getSession());
            request.getSession().setAttribute("x", new Broken());
        });
        locked(a, session -> list(session).clear());
        assertEquals(200, slow.call().status());
        assertStored("list", List.of());
    }

    @Test
    void assignmentIsSavedIfTheHolderHasOnlyLooked() throws Exception {
        var copy = new ArrayList<>(List.of("milk"));
        var slow = browser.hold(a, ClusterFixture::list, session -> session.setAttribute("list", copy));
        var holder = browser.hold(a.url + "/locked", ClusterFixture::list, IDLE);
        var page = finishBehindTheLock(slow);
        holder.call();
        assertEquals(200, page.get().status());
        assertSame(copy, browser.get(a, "list"));
        assertStored("list", copy);
    }

    @Test
    void independentAttributeYieldsToNoHolder() throws Exception {
        var slow = browser.hold(a, session -> session.getAttribute("lastActivity"), session -> {
            session.setAttribute("lastActivity", 2);
            list(session).add("milk");
        });
        locked(a, session -> {
            session.setAttribute("lastActivity", 1);
            list(session).clear();
        });
        assertEquals(200, slow.call().status());
        assertStored("lastActivity", 2);
        assertStored("list", List.of("milk"));
    }

    @Test
    void blockReadsAnewAfterAHolderOnTheSameServer() throws Exception {
        var page = browser.send("POST", a.url, (request, response) -> {
            HttpSession session = request.getSession();
            session.getAttribute("n");
            locked(a, holder -> holder.setAttribute("n", 1));
            session.setAttribute("x", 1);
            SessionLock.call(request, () -> {
                session.setAttribute("n", (int) session.getAttribute("n") + 1);
                return null;
            });
        });
        assertEquals(200, page.status());
        assertStored("n", 2);
    }

    @ParameterizedTest
    @ValueSource(strings = {"merged", "pinned"})
    void snapshotThatHasTheLockedChangeMayOverwrite(String snapshot) throws Exception {
        locked(b, session -> session.setAttribute("n", 1));
        browser.visit(a, (request, response) -> {
            if (snapshot.equals("merged")) {
                request.getSession().getAttribute("n");
                var other = browser.hold(a, IDLE, session -> session.setAttribute("x", 1));
                browser.set(b, "n", 2);
                other.call();
            } else {
                request.getSession().setAttribute("x", 1);
                response.flushBuffer();
                browser.set(b, "n", 2);
                browser.visit(a, NOTHING);
            }
            request.getSession().setAttribute("n", 3);
        });
        assertStored("n", 3);
    }

    @Test
    void saveThatHasOnlyWaitedIsNoLockedChange() throws Exception {
        var slow = browser.hold(b, session -> session.getAttribute("n"), session -> session.setAttribute("n", 2));
        var waiter = browser.hold(a, IDLE, session -> session.setAttribute("n", 1));
        var holder = browser.hold(a.url + "/locked", IDLE, IDLE);
        var page = finishBehindTheLock(waiter);
        holder.call();
        assertEquals(200, page.get().status());
        assertEquals(200, slow.call().status());
        assertStored("n", 2);
    }

    @ParameterizedTest
    @CsvSource({"GET, 200", "POST, 409"})
    void changeThatHasLostToALoginLeavesTheSharedObject(String method, int status) throws Exception {
        Browser old = browser.copy();
        old.heldMethod = method;
        var slow = old.hold(
                a,
                session -> {
                    session.getAttribute("user");
                    list(session);
                },
                session -> list(session).add("lost"));
        browser.ask(a, request -> {
            list(request.getSession());
            request.getSession().setAttribute("user", "ann");
            return request.changeSessionId();
        });
        assertEquals(status, slow.call().status());
        assertStored("list", List.of("tea"));
    }

    @Tag("slow")
    @Test
    void changeThatHasLostToTheLockLeavesTheSharedObject() throws Exception {
        var slow = browser.hold(a, session -> list(session).add("lost"), IDLE);
        var holder = browser.hold(a.url + "/locked", IDLE, session -> session.setAttribute("n", 1));
        assertEquals(SERVED, slow.call());
        assertEquals(1, logged("has waited too long"));
        assertEquals(200, holder.call().status());
        assertStored("list", List.of("tea"));
        assertStored("n", 1);
    }

    @Test
    void saveAfterTheHeadersLosesToALogoutAndCutsNoPage() throws Exception {
        var page = browser.visit(a, (request, response) -> {
            response.flushBuffer();
            browser.change(b, HttpSession::invalidate);
            request.getSession().setAttribute("n", 1);
            response.getWriter().print("end");
        });
        assertEquals("end", page.body());
    }

    @Test
    void pageWithAReplacedCookieTriesOnceToStartASession() throws Exception {
        Browser old = browser.copy();
        browser.ask(b, HttpServletRequest::changeSessionId);
        long calls = a.manager.getHealth().getCalls();
        var page = old.send("GET", a.url + "/locked", (request, response) -> {
            request.getSession().setAttribute("n", 1);
            response.flushBuffer();
            request.getSession().setAttribute("n", 2);
        });
        assertEquals(SERVED, page);
        assertEquals(
                4,
                a.manager.getHealth().getCalls() - calls,
                "the turn, the lock, the listeners' claim and the creation");
    }

    @ParameterizedTest
    @CsvSource({"true, false", "true, true", "false, false", "false, true"})
    void logoutBesideTheLockCallsTheListenersOnce(boolean sameServer, boolean runsBlock) throws Exception {
        browser.set(a, "user", "ann");
        browser.set(a, "x", "last");
        String event = id(a) + " destroyed with last";
        Browser thief = browser.copy();
        var holder = thief.hold((sameServer ? a : b).url + "/locked", IDLE, IDLE);
        var page = browser.send("POST", a.url, (request, response) -> {
            request.getSession().removeAttribute("user");
            if (runsBlock) {
                SessionLock.call(request, () -> null);
            }
        });
        assertEquals(200, page.status());
        assertNull(browser.cookies.get("JSESSIONID.v"));
        assertEquals(1, Server.EVENTS.stream().filter(event::equals).count());
        holder.call();
        for (Server server : List.of(a, b)) {
            assertNull(thief.ask(server, request -> request.getSession(false)));
            server.manager.processExpires();
        }
        assertEquals(1, Server.EVENTS.stream().filter(event::equals).count());
    }

    @Test
    void failedHolderKeepsNoLogoutOut() throws Exception {
        browser.set(a, "user", "ann");
        var logout = browser.hold(a, ClusterFixture::list, session -> session.removeAttribute("user"));
        var thief = browser.hold(
                a.url + "/locked",
                session -> list(session).clear(),
                session -> session.setAttribute("x", new Broken()));
        assertEquals(500, thief.call().status());
        assertEquals(200, logout.call().status());
        assertStored("user", null);
        assertStored("list", List.of("tea"));
    }
}
