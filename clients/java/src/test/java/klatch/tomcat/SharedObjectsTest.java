package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Requests that overlap on an object, and attributes that share one. */
class SharedObjectsTest extends ClusterFixture {
    /** Two fields that must agree. */
    static final class Pair implements Serializable {
        int left;
        int right;
        transient volatile Runnable afterWriting;

        private void writeObject(ObjectOutputStream out) throws IOException {
            out.defaultWriteObject();
            Runnable once = afterWriting;
            afterWriting = null;
            if (once != null) {
                once.run();
            }
        }

        @Override
        public String toString() {
            return left + "=" + right;
        }
    }

    private static Pair pair(HttpSession session) {
        return (Pair) session.getAttribute("pair");
    }

    private String storedPair() throws IOException {
        return browser.get(b, "pair").toString();
    }

    @Test
    void readerDoesNotWaitForTheSessionsMonitor() throws Exception {
        browser.set(a, "list", new ArrayList<>());
        synchronized (browser.ask(a, HttpServletRequest::getSession)) {
            assertEquals(List.of(), browser.get(a, "list"));
        }
    }

    @Test
    void serializingHoldsNoLock() throws Exception {
        var pair = new Pair();
        browser.set(a, "pair", pair);
        var serializing = new CompletableFuture<Void>();
        var resume = new CompletableFuture<Void>();
        var writer = browser.hold(a, session -> pair(session).left++, session -> {
            synchronized (session) {
                pair(session).right++;
            }
        });
        pair.afterWriting = () -> {
            serializing.complete(null);
            resume.join(); // like waiting for the monitor of a synchronized list
        };
        Future<Object> reader = Browser.inBackground(() -> browser.get(a, "pair"));
        serializing.get();
        assertEquals(200, writer.call().status());
        resume.complete(null);
        reader.get();
        assertEquals("1=1", storedPair(), "the reader's older encoding must not win");
    }

    @ParameterizedTest
    @ValueSource(ints = {0, 1})
    void lastRequestRepairsAHalfMadeChange(int result) throws Exception {
        browser.set(a, "pair", new Pair());
        var writer = browser.hold(a, session -> pair(session).left++, session -> {
            pair(session).left = result;
            pair(session).right = result;
        });
        browser.get(a, "pair");
        writer.call();
        assertEquals(result + "=" + result, storedPair());
    }

    @ParameterizedTest
    @CsvSource({"true, POST, 409", "true, GET, 200", "false, POST, 200"})
    void unlockedRequestNeverSavesAHoldersChanges(boolean holderFails, String method, int status) throws Exception {
        browser.heldMethod = method;
        var pair = new Pair();
        browser.set(a, "pair", pair);
        var earlier = browser.hold(a, SharedObjectsTest::pair, session -> {});
        var later = browser.hold(a, SharedObjectsTest::pair, session -> {});
        var holder = browser.hold(a.url + "/locked", session -> pair(session).left++, session -> {
            pair(session).right++;
            session.setAttribute("x", holderFails ? new Broken() : 1);
        });
        assertEquals("1=0", pair.toString(), "the holder has the live object");
        assertEquals(200, earlier.call().status());
        assertSame(pair, browser.get(a, "pair"));
        assertEquals("0=0", storedPair());
        assertEquals(holderFails ? 500 : 200, holder.call().status());
        assertEquals(status, later.call().status());
        assertEquals(holderFails ? "0=0" : "1=1", storedPair());
        assertEquals(storedPair(), browser.get(a, "pair").toString());
    }

    @ParameterizedTest
    @ValueSource(strings = {"before the change of ID", "before the save", "during the save"})
    void changeOfIdDoesNotSaveAFailedHoldersChanges(String holderFails) throws Exception {
        browser.set(a, "pair", new Pair());
        var hasPair = new CompletableFuture<Void>();
        var mayChangeId = new CompletableFuture<Void>();
        var hasChangedId = new CompletableFuture<Void>();
        var maySave = new CompletableFuture<Void>();
        var rotation = Browser.inBackground(() -> browser.send("POST", a.url + "/", (request, response) -> {
            pair(request.getSession());
            hasPair.complete(null);
            mayChangeId.get();
            request.changeSessionId();
            hasChangedId.complete(null);
            maySave.get();
        }));
        hasPair.get();
        var holder = browser.hold(
                a.url + "/locked", session -> pair(session).left++, session -> session.setAttribute("x", new Broken()));
        if (!holderFails.equals("before the change of ID")) {
            mayChangeId.complete(null);
            hasChangedId.get();
        }
        if (holderFails.equals("during the save")) {
            long calls = a.manager.getHealth().getCalls();
            maySave.complete(null);
            while (a.manager.getHealth().getCalls() == calls) {
                Thread.sleep(10);
            }
        }
        assertEquals(500, holder.call().status());
        mayChangeId.complete(null);
        maySave.complete(null);
        int status = rotation.get().status();
        assertEquals("0=0", storedPair());
        assertEquals(409, status);
    }

    @Tag("slow")
    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void lockIsRenewedWhileOthersWait(boolean changesId) throws Exception {
        browser.set(a, "list", new ArrayList<>());
        var holder = browser.open("GET", a.url + "/locked", (request, response) -> {
            if (changesId) {
                request.changeSessionId();
            }
            response.flushBuffer();
            Thread.sleep(7000); // longer than the lock's TTL
            list(request.getSession()).add("holder");
        });
        browser.hold(b.url + "/locked", s -> list(s).add("waiter"), s -> {}).call();
        holder.getInputStream().readAllBytes();
        assertEquals(List.of("holder", "waiter"), browser.get(a, "list"));
    }

    /** Without affinity, only locked requests change the pair, and unlocked ones read it and write something else. */
    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void randomOverlapsLoseNothing(boolean sticky) throws Exception {
        browser.set(a, "pair", new Pair());
        var changes = new AtomicInteger();
        var tabs = new ArrayList<Future<Object>>();
        for (int tab = 0; tab < 6; tab++) {
            var random = new Random(tab);
            String own = "tab" + tab;
            tabs.add(Browser.inBackground(() -> {
                for (int i = 0; i < Integer.getInteger("sequences", 15); i++) {
                    boolean locked = random.nextInt(3) == 0;
                    String url = (sticky || random.nextBoolean() ? a : b).url + (locked ? "/locked" : "/");
                    var page = browser.send("GET", url, (request, response) -> {
                        Pair pair = pair(request.getSession());
                        if (random.nextInt(4) == 0) {
                            request.getSession().setAttribute(own, random.nextInt());
                        }
                        if (random.nextInt(4) == 0) {
                            response.flushBuffer();
                        }
                        if (locked || (sticky && random.nextBoolean())) {
                            synchronized (request.getSession()) {
                                pair.left++;
                                Thread.sleep(random.nextInt(2));
                                pair.right++;
                            }
                            changes.incrementAndGet();
                        }
                    });
                    assertEquals(200, page.status());
                }
                return null;
            }));
        }
        for (var tab : tabs) {
            tab.get();
        }
        assertEquals(changes + "=" + changes, storedPair());
    }

    @ParameterizedTest
    @ValueSource(strings = {"/", "/locked"})
    void linkedAttributesStayOneObject(String path) throws Exception {
        browser.set(a, "list", new ArrayList<>());
        browser.change(a, session -> session.setAttribute("order", new HashMap<>(Map.of("cart", list(session)))));
        for (Server server : List.of(a, b, b, a)) {
            browser.send(
                    "GET",
                    server.url + path,
                    (request, response) -> list(request.getSession()).add(1));
        }
        assertSame(browser.get(b, "list"), ((Map<?, ?>) browser.get(b, "order")).get("cart"));
        browser.set(a, "list", null);
        assertEquals(Map.of("cart", List.of(1, 1, 1, 1)), browser.get(b, "order"));
        assertFalse(api("GET", "/v1/sessions/" + id(a)).contains("tomcat:linked"));
    }

    static List<Arguments> races() {
        var races = new ArrayList<Arguments>();
        for (String meanwhile : List.of("nothing", "read", "save", "new ID", "lock")) {
            races.add(Arguments.of("changes it", null, meanwhile));
            for (String slow : List.of("links it", "changes its list", "removes its list")) {
                races.add(Arguments.of(slow, null, meanwhile));
                races.add(Arguments.of(slow, "replaced", meanwhile));
            }
        }
        return races;
    }

    /** The pair stands for an account, which the other server removes or replaces at a logout. */
    @ParameterizedTest
    @MethodSource("races")
    void slowRequestDoesNotBringBackAnObject(String slow, String replacement, String meanwhile) throws Exception {
        browser.set(a, "pair", new Pair());
        if (slow.endsWith("its list")) {
            browser.change(a, session -> session.setAttribute("list", new ArrayList<>(List.of(pair(session)))));
        }
        var page = browser.visit(a, (request, response) -> {
            HttpSession session = request.getSession();
            Pair pair = pair(session);
            List<Object> list = list(session);
            browser.set(b, "pair", replacement);
            session.setAttribute("x", 1);
            switch (meanwhile) {
                case "read" -> browser.visit(a, NOTHING);
                case "save" -> response.flushBuffer();
                case "new ID" -> request.changeSessionId();
                case "lock" -> {
                    var holder = browser.hold(a.url + "/locked", s -> {}, s -> {});
                    Browser.inBackground(() -> {
                        Thread.sleep(50);
                        return holder.call();
                    });
                }
                default -> {}
            }
            switch (slow) {
                case "changes it" -> pair.left++;
                case "links it" -> session.setAttribute("list", List.of(pair));
                case "changes its list" -> list.add(1);
                default -> session.removeAttribute("list");
            }
        });
        // A new ID continues from its own snapshot, unless that would bring back the pair or its group.
        boolean newId = meanwhile.equals("new ID");
        boolean continues = newId && replacement != null && !slow.equals("changes its list");
        assertEquals(newId && !continues ? 409 : 200, page.status());
        for (Server server : List.of(a, b)) {
            assertEquals(continues ? "0=0" : replacement, Objects.toString(browser.get(server, "pair"), null));
            assertEquals(continues ? 1 : null, browser.get(server, "x"));
        }
    }

    @Test
    void linkedChangesSurviveRacesOnOtherAttributes() throws Exception {
        browser.set(a, "pair", new Pair());
        browser.change(a, session -> session.setAttribute("list", List.of(pair(session))));
        var slow = browser.hold(a, session -> pair(session).left++, session -> pair(session).right++);
        browser.set(b, "x", 1);
        assertEquals(200, slow.call().status());
        assertEquals("1=1", storedPair());
        assertSame(browser.get(b, "pair"), ((List<?>) browser.get(b, "list")).get(0));
    }

    @Test
    void holderSavesAnUnlockedChangeToItsObject() throws Exception {
        browser.set(a, "pair", new Pair());
        var holder = browser.hold(a.url + "/locked", SharedObjectsTest::pair, session -> {});
        browser.change(a, session -> pair(session).left++);
        assertEquals(200, holder.call().status());
        assertEquals("1=0", storedPair());
    }

    @Test
    void sharedObjectThatIsNoAttributeWarnsByName() throws Exception {
        browser.change(a, session -> {
            var shared = new Pair();
            session.setAttribute("first", new Object[] {shared, Locale.FRANCE, TimeUnit.DAYS});
            session.setAttribute("second", new Object[] {shared});
            session.setAttribute("third", new Object[] {Locale.FRANCE, TimeUnit.DAYS});
        });
        assertEquals(1, logged("\"first\" and \"second\" share"));
        assertEquals(0, logged("\"third\""));
    }

    @Test
    void overwriteWarnsOnceByName() throws Exception {
        for (int i = 0; i < 2; i++) {
            var tab = new Browser();
            tab.set(a, "views", 0);
            var slow = tab.hold(
                    a,
                    session -> session.setAttribute("alone", session.getAttribute("views")),
                    session -> session.setAttribute("views", 1));
            tab.set(b, "views", 2);
            assertEquals(200, slow.call().status());
            assertEquals(1, tab.get(b, "views"));
            assertEquals(1, logged("GET / over attribute \"views\""));
        }
        assertEquals(0, logged("\"alone\""));
    }

    @Test
    void loginBesideAnotherRequestKeepsTheObjects() throws Exception {
        var pair = new Pair();
        var handle = new Object();
        browser.set(a, "pair", pair);
        browser.set(a, "local handle", handle);
        HttpSession before = browser.ask(a, HttpServletRequest::getSession);
        var other = browser.hold(a, session -> session.getAttribute("local handle"), session -> {});
        browser.visit(a, (request, response) -> request.login("ann", "secret"));
        assertEquals(200, other.call().status());
        assertSame(before, browser.ask(a, HttpServletRequest::getSession));
        assertSame(pair, browser.get(a, "pair"));
        assertSame(handle, browser.get(a, "local handle"));
    }
}
