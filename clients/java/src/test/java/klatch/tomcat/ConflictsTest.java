package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.AsyncContext;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import klatch.common.Names;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Requests on two servers, of which one changes what the other has read. */
class ConflictsTest extends ClusterFixture {
    private static final Consumer<HttpSession> IDLE = session -> {};
    private static final Consumer<HttpSession> READ_ACCOUNT = session -> session.getAttribute("account");
    private static final Consumer<HttpSession> VERIFY = session -> session.setAttribute("verified", true);

    @BeforeEach
    void createSession() throws IOException {
        browser.heldMethod = "POST";
        browser.change(a, session -> {
            session.setAttribute("account", "mallory");
            session.setAttribute("list", new ArrayList<>());
        });
    }

    private Browser.Page post(Server.Handler handler) throws IOException {
        return browser.send("POST", a.url, handler);
    }

    private void assertStored(String name, Object want) throws IOException {
        assertEquals(want, browser.get(a, name), name + " on a");
        assertEquals(want, browser.get(b, name), name + " on b");
    }

    private static Consumer<HttpSession> buy(int price) {
        return session -> {
            list(session).add(price);
            session.setAttribute(
                    "total",
                    list(session).stream().mapToInt(Integer.class::cast).sum());
        };
    }

    @Test
    void totalAgreesWithTheCart() throws Exception {
        var cheap = browser.hold(a, buy(1), IDLE);
        browser.change(b, buy(900));
        assertEquals(200, cheap.call().status());
        assertStored("list", List.of(1));
        assertStored("total", 1);
    }

    @ParameterizedTest
    @CsvSource({"POST, 409", "GET, 200"})
    void codeForOneAccountVerifiesNoOther(String method, int status) throws Exception {
        browser.changeMethod = "POST";
        long refusals = logged("POST / over attribute \"account\": the save was refused");
        browser.heldMethod = method;
        var code = browser.hold(a, READ_ACCOUNT, VERIFY.andThen(buy(1)));
        browser.change(b, session -> {
            session.setAttribute("account", "ann");
            session.setAttribute("verified", false);
        });
        assertEquals(status, code.call().status());
        assertStored("verified", false);
        assertStored("list", List.of());
        assertEquals(
                status == 409 ? refusals + 1 : refusals,
                logged("POST / over attribute \"account\": the save was refused"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void codeDropsAPageThatHasChosenAnotherAccount(boolean reloaded) throws Exception {
        var code = browser.hold(a, READ_ACCOUNT, VERIFY);
        browser.set(b, "account", "ann");
        if (reloaded) {
            browser.visit(a, NOTHING);
        }
        assertEquals(200, code.call().status());
        assertStored("account", "mallory");
        assertStored("verified", true);
    }

    @Test
    void removalOfAnAbsentAttributeIsAWrite() throws Exception {
        var forgot = browser.hold(a, s -> s.removeAttribute("verified"), s -> s.setAttribute("account", "ann"));
        browser.change(b, READ_ACCOUNT.andThen(VERIFY));
        assertEquals(200, forgot.call().status());
        assertStored("account", "ann");
        assertStored("verified", null);
    }

    @ParameterizedTest
    @CsvSource({"absent, new, 409", "names, new, 409", "names, account, 200", "absent, account, 200"})
    void absenceAndNamesAreRead(String read, String changed, int status) throws Exception {
        browser.changeMethod = "POST";
        for (boolean reloaded : List.of(false, true)) {
            browser.set(a, "new", null);
            browser.set(a, "verified", null);
            var slow = browser.hold(
                    a, read.equals("names") ? HttpSession::getAttributeNames : s -> s.getAttribute("new"), VERIFY);
            browser.set(b, changed, "value " + reloaded);
            if (reloaded) {
                browser.visit(a, NOTHING);
            }
            assertEquals(status, slow.call().status());
        }
    }

    @ParameterizedTest
    @CsvSource({"/, true", "/, false", "/locked, true", "/locked, false"})
    void thirdRequestNeitherSeesNorSavesAnOutdatedChange(String path, boolean writesFirst) throws Exception {
        Consumer<HttpSession> write = VERIFY.andThen(buy(1));
        var code = browser.hold(a, READ_ACCOUNT.andThen(writesFirst ? write : IDLE), writesFirst ? IDLE : write);
        browser.set(b, "account", "ann");
        var third = browser.hold(a.url + path, buy(2), session -> assertNull(session.getAttribute("verified")));
        assertEquals(200, third.call().status());
        assertEquals(409, code.call().status());
        assertStored("verified", null);
        assertStored("list", List.of(2));
    }

    @Test
    void outdatedRequestKeepsItsWholeSnapshot() throws Exception {
        var slow = browser.hold(a, READ_ACCOUNT, session -> assertNull(session.getAttribute("verified")));
        browser.change(b, VERIFY.andThen(session -> session.setAttribute("account", "ann")));
        assertEquals(true, browser.get(a, "verified"));
        assertEquals(200, slow.call().status());
    }

    @ParameterizedTest
    @CsvSource({"object, true", "object, false", "value, true", "value, false"})
    void saveCarriesTheReadsOfEachAuthor(String shared, boolean authorEndsFirst) throws Exception {
        browser.changeMethod = "POST";
        var code = browser.hold(a, READ_ACCOUNT.andThen(VERIFY).andThen(buy(1)), IDLE);
        Consumer<HttpSession> copy = session -> session.setAttribute("copy", session.getAttribute("verified"));
        var third = browser.hold(a, shared.equals("object") ? ClusterFixture::list : copy, IDLE);
        browser.set(b, "account", "ann");
        for (var request : authorEndsFirst ? List.of(code, third) : List.of(third, code)) {
            assertEquals(409, request.call().status());
            browser.visit(a, NOTHING);
        }
        assertStored("list", List.of());
        assertStored("copy", null);
    }

    @Test
    void saveCarriesNoReadsOfABystander() throws Exception {
        var bystander = browser.hold(a, READ_ACCOUNT, IDLE);
        var buyer = browser.hold(a, buy(1), IDLE);
        browser.set(b, "account", "ann");
        assertEquals(200, buyer.call().status());
        assertEquals(200, bystander.call().status());
        assertStored("total", 1);
    }

    @Test
    void pageThatSavesAnothersItemSavesItsTotal() throws Exception {
        var buyer = browser.hold(a, buy(900), IDLE);
        browser.get(a, "list");
        assertEquals(List.of(900), browser.get(b, "list"));
        assertEquals(900, browser.get(b, "total"));
        assertEquals(200, buyer.call().status());
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void threadOfAnOutdatedRequestVerifiesNoOtherAccount(boolean thirdIsRunning) throws Exception {
        browser.changeMethod = "POST";
        HttpSession session = browser.ask(a, HttpServletRequest::getSession);
        var started = new CompletableFuture<AsyncContext>();
        var code = Browser.inBackground(() -> post((request, response) -> started.complete(request.startAsync())));
        AsyncContext async = started.get();
        READ_ACCOUNT.accept(session);
        browser.set(b, "account", "ann");
        var third = browser.hold(a, IDLE, IDLE);
        if (!thirdIsRunning) {
            third.call();
        }
        VERIFY.accept(session);
        async.complete();
        assertTrue(List.of(code.get().status(), third.call().status()).contains(409));
        assertStored("verified", null);
    }

    @ParameterizedTest
    @CsvSource({"account, false", "account, true", "x, false", "x, true"})
    void newIdInheritsOnlyIfItsReadsHold(String changed, boolean reloaded) throws Exception {
        var page = post((request, response) -> {
            READ_ACCOUNT.accept(request.getSession());
            browser.set(b, changed, "ann");
            if (reloaded) {
                browser.visit(a, NOTHING);
            }
            request.changeSessionId();
            VERIFY.accept(request.getSession());
        });
        assertEquals(200, page.status());
        assertStored("account", "mallory");
        assertStored("verified", true);
        assertStored("x", changed.equals("x") ? "ann" : null);
    }

    @ParameterizedTest
    @CsvSource({"ann, true", "ann, false", ", true", ", false"})
    void replacedIdHasNoSessionOnALockedPath(String user, boolean sameServer) throws Exception {
        browser.set(b, "user", user);
        Browser old = browser.copy();
        browser.ask(a, HttpServletRequest::changeSessionId);
        String url = (sameServer ? a : b).url + "/locked";
        var guest = old.send("POST", url, (request, response) -> VERIFY.accept(request.getSession()));
        assertEquals(409, guest.status());
        assertEquals(List.of(), guest.setCookies());

        var page = old.send("POST", url, (request, response) -> {
            response.getWriter().print(request.getSession().getAttribute("account"));
            request.changeSessionId();
            request.getSession().setAttribute("user", "ann");
        });
        assertEquals("null", page.body());
        assertEquals("ann", old.get(a, "user"));
        assertNull(old.get(a, "account"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void earlySaveWaitsForTheHoldersAfterALogin(boolean sameServer) throws Exception {
        Server server = sameServer ? a : b;
        Browser old = browser.copy();
        var early = old.hold(a, IDLE, session -> session.setAttribute("x", 1));
        browser.ask(server, HttpServletRequest::changeSessionId);
        var late = old.send("GET", a.url + "/locked", (request, response) -> assertNull(request.getSession(false)));
        assertEquals(new Browser.Page(200, "", List.of()), late);

        var holder = browser.hold(server.url + "/locked", IDLE, IDLE);
        var page = Browser.inBackground(early);
        Thread.sleep(200); // so that the next holder queues behind it
        var next = Browser.inBackground(() -> browser.send("POST", server.url + "/locked", (request, response) -> {
            Thread.sleep(200);
            request.getSession().setAttribute("y", 2);
        }));
        Thread.sleep(200);
        assertEquals(200, holder.call().status());
        assertEquals(200, next.get().status());
        assertEquals(200, page.get().status());
        assertStored("x", 1);
        assertStored("y", 2);
    }

    @ParameterizedTest
    @CsvSource({"list, 409, ann", "user, 200,"})
    void veryManyReadsCountAsAllAndKeepNoLogoutOut(String removed, int status, String user) throws Exception {
        browser.changeMethod = "POST";
        browser.set(a, "user", "ann");
        var page = post((request, response) -> {
            for (int i = 0; i < 21_000; i++) {
                request.getSession().getAttribute("name" + i);
            }
            browser.set(b, "x", 1);
            request.getSession().removeAttribute(removed);
        });
        assertEquals(status, page.status());
        assertStored("user", user);
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void logoutFollowsADroppedSave(boolean reloaded) throws Exception {
        browser.set(a, "user", "ann");
        browser.visit(a, (request, response) -> {
            READ_ACCOUNT.andThen(VERIFY).accept(request.getSession());
            browser.set(b, "account", "ann");
            if (reloaded) {
                browser.visit(a, NOTHING);
            }
            response.flushBuffer();
            request.getSession().removeAttribute("user");
        });
        assertStored("user", null);
        assertStored("account", "mallory");
    }

    @ParameterizedTest
    @ValueSource(strings = {"here", "elsewhere", "elsewhere, and reloaded"})
    void saveAfterTheHeadersFollowsNoOtherServersAndCutsNoStream(String change) throws Exception {
        browser.changeMethod = "POST";
        long refusals = logged("was refused");
        boolean here = change.equals("here");
        var page = post((request, response) -> {
            request.getSession().setAttribute("step", 1);
            response.flushBuffer();
            browser.change(here ? a : b, session -> session.setAttribute("copy", session.getAttribute("step")));
            if (change.endsWith("reloaded")) {
                browser.visit(a, NOTHING);
            }
            request.getSession().setAttribute("step", 2);
            response.getWriter().print("end");
        });
        assertEquals("end", page.body());
        assertStored("step", here ? 2 : 1);
        assertEquals(here ? refusals : refusals + 1, logged("was refused"));
    }

    @Test
    void backgroundChangeYieldsOnlyForItsAttribute() throws Exception {
        HttpSession session = browser.ask(a, HttpServletRequest::getSession);
        session.setAttribute("account", "background");
        session.setAttribute("x", 1);
        browser.set(b, "account", "ann");
        a.manager.processExpires();
        assertEquals(1, browser.get(b, "x"));
        assertStored("account", "ann");
    }

    @Test
    void linkedAttributesCountAsOne() throws Exception {
        browser.changeMethod = "POST";
        browser.change(a, session -> session.setAttribute("order", List.of(list(session))));
        var slow = browser.hold(a, session -> session.getAttribute("order"), VERIFY);
        browser.change(b, session -> list(session).add(1));
        assertEquals(409, slow.call().status());
        assertEquals(0, logged(Names.GROUP), "the log has the application's names");
    }

    @Test
    void warningHasThePathWithinTheApplication() throws Exception {
        var tab = new Browser();
        Server.Handler count = (request, response) -> {
            HttpSession session = request.getSession();
            session.setAttribute("paid", session.getAttribute("paid") + "+");
        };
        tab.send("GET", a.url + "/other/", count);
        tab.send("POST", a.url + "/other/shop;v=1/p%61y;jsessionid=secret?card=secret", (request, response) -> {
            count.handle(request, response);
            tab.send("POST", b.url + "/other/", count); // the same change, as in a double payment
        });
        assertEquals(1, logged("POST /shop/pay over attribute \"paid\""), LOG::toString);
    }

    @Test
    void droppedPageConsumesALinkedFlashMessage() throws Exception {
        String flash = "org.springframework.web.servlet.support.SessionFlashMapManager.FLASH_MAPS";
        browser.heldMethod = "GET";
        browser.change(a, session -> session.setAttribute(flash, List.of(list(session))));
        var page = browser.hold(a, READ_ACCOUNT, session -> session.removeAttribute(flash));
        browser.set(b, "account", "ann");
        assertEquals(200, page.call().status());
        assertStored(flash, null);

        var reader = browser.hold(a, ClusterFixture::list, IDLE);
        browser.change(b, session -> list(session).add(1));
        reader.call();
        assertStored("list", List.of(1));
        assertFalse(api("GET", "/v1/sessions/" + id(a)).contains(Names.GROUP));
    }

    @Test
    void snapshotHasTheStoredBytes() throws Exception {
        Map<String, Object> values =
                Map.of("large", List.of("tea".repeat(5000)), "n".repeat(300), 7L, "text", "<é😀\ud800\u2028\n");
        browser.change(b, session -> values.forEach(session::setAttribute));
        var slow = browser.hold(a, session -> values.keySet().forEach(session::getAttribute), VERIFY);
        browser.set(b, "x", 1);
        assertEquals(200, slow.call().status());
        assertStored("verified", true);
    }

    @Test
    void objectThatIsSetBackIsNoChange() throws Exception {
        var sparse = new HashMap<String, String>(1024); // serializes differently after a round trip
        sparse.put("state", "old");
        browser.set(b, "bean", sparse);
        var slow = browser.hold(b, session -> session.getAttribute("bean"), VERIFY);
        browser.change(a, session -> {
            Object bean = session.getAttribute("bean");
            session.removeAttribute("bean");
            session.setAttribute("bean", bean);
            session.setAttribute("x", 1);
        });
        assertEquals(200, slow.call().status());
        assertStored("verified", true);
    }

    static final class Unstable implements Serializable {
        private void writeObject(ObjectOutputStream out) throws IOException {
            out.writeLong(System.nanoTime());
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void unstableSerializationUndoesNoAddition(boolean readerIsSlow) throws Exception {
        browser.heldMethod = "GET";
        browser.change(a, session -> list(session).add(new Unstable()));
        Consumer<HttpSession> show = session -> session.setAttribute("list", list(session));
        Consumer<HttpSession> add = session -> list(session).add(1);
        var slow = browser.hold(a, readerIsSlow ? show : add, IDLE);
        browser.change(b, readerIsSlow ? add : show);
        assertEquals(200, slow.call().status());
        assertEquals(2, ((List<?>) browser.get(a, "list")).size());
        browser.change(a, HttpSession::invalidate); // or the servers would try to save it when they stop
        browser.visit(b, NOTHING);
    }

    @Test
    void uncontendedRequestLoadsOnceAndSavesOnce() throws Exception {
        long calls = a.manager.getHealth().getCalls();
        post((request, response) -> {
            buy(1).accept(request.getSession());
            response.flushBuffer();
            request.getSession().removeAttribute("absent");
        });
        assertEquals(2, a.manager.getHealth().getCalls() - calls);
    }
}
