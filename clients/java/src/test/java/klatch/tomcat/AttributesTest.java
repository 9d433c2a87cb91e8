package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class AttributesTest extends ClusterFixture {
    @Test
    void valuesKeepTheirTypesAndStayReadable() throws Exception {
        List<Object> values = List.of(
                "",
                " \"\\\n\0<é😀\ud800",
                true,
                -1,
                Long.MAX_VALUE,
                1L,
                (short) 1,
                (byte) 1,
                0.1f,
                Double.NaN,
                new BigDecimal("1.50"),
                BigInteger.TEN.pow(30),
                'c',
                Map.of("Long", "1"),
                List.of("\n".repeat(100_000)));
        for (Object value : values) {
            browser.set(a, "x\"é", value);
            assertEquals(value, browser.get(b, "x\"é"));
        }
        browser.set(a, "x\"é", null);
        browser.set(a, "n", 7);
        browser.set(b, "s", "text");
        assertTrue(api("GET", "/v1/sessions/" + id(a)).contains("\"attributes\":{\"n\":7,\"s\":\"text\"}"));
        assertEquals(
                Set.of("n", "s"),
                browser.ask(b, r -> Set.copyOf(Collections.list(r.getSession().getAttributeNames()))));
    }

    @Test
    void anyStringIsAName() throws Exception {
        Set<String> names =
                Set.of("n".repeat(256), "é".repeat(129), "n".repeat(3000), "\ud83d", "\ud83e", "\ufffd", "?");
        for (Object value : List.of(1, new ArrayList<>())) { // the list links them
            browser.change(a, session -> names.forEach(name -> session.setAttribute(name, value)));
            assertEquals(
                    names,
                    browser.ask(
                            b, r -> Set.copyOf(Collections.list(r.getSession().getAttributeNames()))));
            browser.change(b, session -> names.forEach(name -> assertEquals(value, session.getAttribute(name))));
        }
        browser.change(b, session -> names.forEach(session::removeAttribute));
        assertTrue(api("GET", "/v1/sessions/" + id(a)).contains("\"attributes\":{}"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void retainedSessionOutlastsItsEviction(boolean hasListener) throws Exception {
        KlatchManager manager = hasListener ? a.manager : a.other;
        String url = a.url + manager.getContext().getPath() + "/";
        var latest = new AtomicReference<HttpSession>();
        Server.Handler retain = (request, response) -> latest.set(request.getSession());
        browser.send("GET", url, retain);
        HttpSession retained = latest.get();
        String path = "/v1/sessions/" + Server.hash(retained);
        manager.shared.cache.maintain(0);
        for (int x = 0; x < 2; x++) {
            retained.setAttribute("x", x);
            do { // after the response, Tomcat's thread may be making this very save, in endAccess
                manager.shared.cache.maintain(0);
                Thread.sleep(1);
            } while (!api("GET", path).contains("\"x\":" + x));
        }
        assertEquals(1, retained.getAttribute("x"));
        manager.shared.cache.maintain(0);
        browser.send("GET", url, retain);
        assertSame(retained, latest.get());

        manager.shared.cache.maintain(0);
        api("DELETE", path);
        assertThrows(IllegalStateException.class, () -> retained.setAttribute("x", 2));
    }

    @Test
    void slowReaderWritesNothingBack() throws Exception {
        var sparse = new HashMap<String, String>(1024); // serializes differently after a round trip
        sparse.put("state", "old");
        browser.set(b, "x", sparse);
        var read = new AtomicReference<Object>();
        var slow = browser.hold(a, s -> read.set(s.getAttribute("x")), s -> s.setAttribute("x", read.get()));
        browser.set(b, "x", "new");
        assertEquals("new", browser.get(a, "x"));
        assertEquals(200, slow.call().status());
        assertEquals("new", browser.get(a, "x"));
        assertEquals("new", browser.get(b, "x"));
    }

    @Test
    void overlappingChangesAreMerged() throws Exception {
        browser.set(a, "list", new ArrayList<>());
        var slow = browser.hold(a, session -> {}, session -> list(session).add("in place"));
        browser.set(b, "x", 1);
        slow.call();
        assertEquals(1, browser.get(a, "x"));
        assertEquals(List.of("in place"), browser.get(b, "list"));
    }

    @ParameterizedTest
    @ValueSource(strings = {"/", "/locked/cart"})
    void monitorOrLockLosesNoUpdate(String path) throws Exception {
        browser.set(b, "list", new ArrayList<>());
        browser.set(b, "n", 0);
        Server.Handler add = (request, response) -> {
            HttpSession session = request.getSession();
            synchronized (session) {
                list(session).add(0);
                session.setAttribute("n", (Integer) session.getAttribute("n") + 1);
            }
        };
        var tabs = new ArrayList<Future<Object>>();
        for (int tab = 0; tab < 6; tab++) {
            Server server = path.equals("/") || tab % 2 == 0 ? a : b; // a monitor covers only one JVM
            String own = "tab" + tab;
            tabs.add(Browser.inBackground(() -> {
                for (int i = 0; i < 10; i++) {
                    assertEquals(
                            200, browser.send("GET", server.url + path, add).status());
                    browser.set(b, own, i);
                }
                return null;
            }));
        }
        for (var tab : tabs) {
            tab.get();
        }
        assertEquals(60, browser.get(b, "n"));
        assertEquals(Collections.nCopies(60, 0), browser.get(b, "list"));
    }

    @Test
    void unchangedObjectsStayUntilEvicted() throws Exception {
        var value = new ArrayList<>(List.of(1));
        browser.set(a, "list", value);
        HttpSession session = browser.ask(a, HttpServletRequest::getSession);
        browser.set(b, "x", 1);
        assertSame(value, browser.get(a, "list"));
        assertSame(session, browser.ask(a, HttpServletRequest::getSession));
        a.manager.setCacheSize(0);
        a.manager.processExpires();
        assertNotSame(value, browser.get(a, "list"));
        assertEquals(value, browser.get(a, "list"));
    }

    @Test
    void evictionLeavesNothingOfASessionWithoutListeners() throws Exception {
        browser.send("GET", a.url + "/other/", (request, response) -> request.getSession());
        a.other.setCacheSize(0);
        a.other.processExpires();
        assertEquals(0, a.other.getActiveSessions());
    }

    private static void setEqualValues(HttpSession session) {
        session.setAttribute("charset", "UTF-8");
        session.setAttribute("map", new HashMap<>(Map.of("k", 1)));
        session.setMaxInactiveInterval(600);
    }

    @Test
    void equalValuesAreSentOnlyWithAChange() throws Exception {
        browser.change(a, AttributesTest::setEqualValues);
        for (Server server : List.of(a, b)) {
            browser.visit(server, NOTHING); // changes the route
            long calls = server.manager.getHealth().getCalls();
            browser.change(server, AttributesTest::setEqualValues);
            assertEquals(1, server.manager.getHealth().getCalls() - calls);
        }

        var slow = browser.hold(a, AttributesTest::setEqualValues, session -> session.setAttribute("x", 1));
        browser.set(b, "charset", "other");
        browser.set(b, "map", null);
        slow.call();
        assertEquals("UTF-8", browser.get(b, "charset"));
        assertEquals(Map.of("k", 1), browser.get(b, "map"));
    }

    @ParameterizedTest
    @ValueSource(strings = {"colors.dark", "nested", "refusing", "bottomless"})
    void valueThatCannotBeStoredFailsUnlessTheAdvisedFilterExcludesIt(String name) throws Exception {
        Object value = switch (name) {
            case "nested" -> new ArrayList<>(List.of(new Object()));
            case "refusing" -> new Refusing();
            case "bottomless" -> nested(200_000);
            default -> new Object();
        };
        browser.set(a, name, "stored");
        var page = browser.visit(a, (request, response) -> {
            request.getSession().setAttribute("user", "admitted");
            request.getSession().setAttribute(name, value);
        });
        assertEquals(500, page.status());
        for (Server server : List.of(a, b)) {
            assertNull(browser.get(server, "user"));
            assertEquals("stored", browser.get(server, name));
        }

        String error = LOG.stream()
                .filter(line -> line.contains("attribute \"" + name + '"'))
                .findAny()
                .orElseThrow();
        a.manager.setSessionAttributeNameFilter(error.replaceAll(".* sessionAttributeNameFilter to (\\S+) .*", "$1"));
        browser.set(a, name, value);
        browser.set(b, "x", 1);
        browser.send("GET", a.url + "/locked", (request, response) -> request.changeSessionId());
        a.manager.setCacheSize(0);
        a.manager.processExpires();
        assertSame(value, browser.get(a, name));
        assertNull(browser.get(b, name));
    }

    static final class Refusing implements Serializable {
        private void writeObject(ObjectOutputStream out) {
            throw new UnsupportedOperationException();
        }
    }

    @AfterEach
    void restoreTheContext() {
        a.manager.getContext().setDistributable(false);
        a.manager.setSessionAttributeNameFilter("(?!local).*");
    }

    private static Object nested(int depth) {
        Object value = "";
        for (int i = 0; i < depth; i++) {
            value = new Object[] {value};
        }
        return value;
    }

    @Test
    void deepValueIsKeptOrFailsOnlyItsRequest() throws Exception {
        a.manager.getContext().setDistributable(true);
        browser.set(a, "deep", nested(520));
        assertNotNull(browser.get(b, "deep"));
        var page = browser.visit(a, (request, response) -> request.getSession().setAttribute("x", nested(200_000)));
        assertEquals(500, page.status());
        assertNull(browser.get(a, "x"));
    }

    @Test
    void unserializableValueOfADistributableApplicationFailsOnlyItsRequest() throws Exception {
        a.manager.getContext().setDistributable(true);
        browser.set(a, "list", new ArrayList<>());
        browser.change(a, s -> assertThrows(IllegalArgumentException.class, () -> s.setAttribute("x", new Object())));
        var page = browser.visit(a, (request, response) -> {
            request.getSession().setAttribute("x", 1);
            list(request.getSession()).add(new Object());
        });
        assertEquals(500, page.status());
        assertEquals(List.of(), browser.get(a, "list"));
        assertNull(browser.get(a, "x"));

        browser.set(a, "local", new Object());
        assertNotNull(browser.get(a, "local"));
        assertNull(browser.get(b, "local"));
    }
}
