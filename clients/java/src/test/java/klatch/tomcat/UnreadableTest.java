package klatch.tomcat;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.http.HttpServletRequest;
import java.io.IOException;
import java.io.InvalidClassException;
import java.io.ObjectInputStream;
import java.io.Serializable;
import java.nio.ByteBuffer;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicInteger;
import javax.management.BadAttributeValueExpException;
import klatch.client.Call;
import klatch.common.Names;
import klatch.manager.Encoder;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Stored attributes that a server cannot or may not deserialize. */
class UnreadableTest extends ClusterFixture {
    static final class Pending implements Serializable {
        private static final long serialVersionUID = 0x52656c6561736532L; // "Release2"
    }

    static final class Counted implements Serializable {
        static final AtomicInteger READS = new AtomicInteger();

        private void readObject(ObjectInputStream in) {
            READS.incrementAndGet();
        }
    }

    @AfterEach
    void restoreTheSettings() throws Exception {
        restart(b.manager, manager -> {
            manager.setOnUnreadable(null);
            manager.setSerialFilter("!java.util.UUID");
        });
    }

    /** Stores a Pending as another release would have written it, with another serialVersionUID or class name. */
    private void storeFromOtherRelease(String name, String ours, String theirs) throws IOException {
        var bytes = (ByteBuffer) new Encoder(a.manager.shared, Map.of(name, new Pending())).encoded.get(name);
        String stream = new String(bytes.array(), ISO_8859_1).replace(ours, theirs);
        Call save = new Call("POST /v1/sessions/" + id(a) + "/save", null)
                .change(Map.of(), Map.of(name, ByteBuffer.wrap(stream.getBytes(ISO_8859_1))));
        a.manager.shared.client.send(save).orThrow();
    }

    @ParameterizedTest
    @CsvSource({"Release2, Release1, local class incompatible", "Pending, Renamed, UnreadableTest$Renamed"})
    void changedClassEndsTheSessionBeforeTheApplicationSeesIt(String ours, String theirs, String warning)
            throws Exception {
        LOG.clear();
        for (String path : List.of("/", "/locked")) {
            browser.set(a, "user", "ann");
            browser.set(a, "x", 1);
            String id = id(a);
            storeFromOtherRelease("second factor for " + path, ours, theirs);
            Browser before = browser.copy();
            var page = browser.send("GET", b.url + path, (request, response) -> {
                assertNull(request.getSession(false));
                request.getSession().setAttribute("user", "ann"); // as remember-me does
            });
            assertEquals(200, page.status(), page.body());
            assertTrue(api("GET", "/v1/sessions/" + id).contains("session-gone"));
            assertNull(before.ask(a, request -> request.getSession(false)));
            assertEquals(1, Collections.frequency(Server.EVENTS, id + " destroyed with 1"));
            assertEquals("ann", browser.get(a, "user"));
            assertNull(browser.get(a, "x"));
        }
        assertEquals(1, logged(warning));
    }

    @Test
    void valueThatArrivesDuringARequestIsNotTakenForAbsent() throws Exception {
        browser.set(a, "x", 1);
        var slow = browser.hold(b, s -> {}, s -> assertThrows(IllegalStateException.class, () -> s.getAttribute("y")));
        storeFromOtherRelease("y", "Release2", "Release1");
        b.manager.findSession(browser.cookies.get("JSESSIONID"));
        assertEquals(200, slow.call().status());
        assertNull(browser.ask(b, request -> request.getSession(false)));
    }

    @Test
    void cookieFromBeforeALoginCannotEndItsSession() throws Exception {
        browser.set(a, "x", UUID.randomUUID());
        Browser before = browser.copy();
        browser.visit(a, (request, response) -> {
            request.getSession().setAttribute("x", 1);
            request.login("ann", "secret");
        });
        assertNull(before.ask(b, request -> request.getSession(false)));
        assertEquals(1, browser.get(b, "x"));
    }

    @Test
    void unchangedValueIsCheckedOnce() throws Exception {
        browser.set(a, "counted", new Counted());
        for (int x = 0; x < 3; x++) {
            browser.set(a, "x", x);
            assertEquals(x, browser.get(b, "x"));
        }
        assertNotNull(browser.get(b, "counted"));
        assertEquals(1, Counted.READS.get());
    }

    static final class Changed implements Serializable {
        static final AtomicInteger READS = new AtomicInteger();

        private void readObject(ObjectInputStream in) throws IOException {
            READS.incrementAndGet();
            throw new InvalidClassException("local class incompatible");
        }
    }

    @Test
    void changedOrFilteredClassCanBeIgnored() throws Exception {
        restart(b.manager, manager -> manager.setOnUnreadable("ignore"));
        browser.set(a, "changed", new Changed());
        browser.set(a, "exploit", new BadAttributeValueExpException(""));
        browser.set(a, "filtered", List.of(UUID.randomUUID()));
        browser.set(b, "x", 1);
        assertEquals(0, Changed.READS.get());
        assertNull(browser.get(b, "changed"));
        assertEquals(1, Changed.READS.get());
        assertNull(browser.get(b, "exploit"));
        assertNull(browser.get(b, "filtered"));
        assertNotNull(browser.get(a, "changed"));
        browser.set(b, "changed", "new");
        assertEquals("new", browser.get(a, "changed"));
    }

    @Test
    void filterAllowsTomcatsClassesOnlyInInternalAttributes() throws Exception {
        restart(b.manager, manager -> manager.setSerialFilter("app.**;java.**;!*"));
        Server.Handler print = (request, response) ->
                response.getWriter().print(request.getParameter("item") + " for " + request.getRemoteUser());
        browser.cookies.put("theme", "dark");
        browser.form = "item=tea";
        browser.send("POST", a.url + "/private", print);
        browser.form = "j_username=ann&j_password=secret";
        assertEquals(
                303, browser.send("POST", a.url + "/j_security_check", print).status());
        assertEquals(
                "tea for ann", browser.send("GET", b.url + "/private", print).body());

        browser.set(a, Names.PRINCIPAL, browser.ask(a, HttpServletRequest::getUserPrincipal));
        assertNull(browser.ask(b, request -> request.getSession(false)));
        assertEquals(1, logged("Principal; rejected by serialFilter"));
    }
}
