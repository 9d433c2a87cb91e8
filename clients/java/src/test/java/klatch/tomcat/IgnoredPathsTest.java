package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.util.List;
import klatch.client.Client;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class IgnoredPathsTest extends ClusterFixture {
    @Test
    void makeNoCallAndSetNoCookie() throws Exception {
        browser.set(a, "x", "kept");
        int sessions = b.manager.getActiveSessions();
        Client working = b.manager.shared.client;
        b.manager.shared.client = null;
        try {
            var page = browser.send("GET", b.url + "/assets/logo", (request, response) -> {
                assertNull(request.getRequestedSessionId());
                assertNull(request.getSession(false));
                request.getSession().setAttribute("x", "temporary");
                request.login("ann", "secret");
                response.flushBuffer();
                response.getWriter().print(request.getSession().getAttribute("x"));
            });
            assertEquals(new Browser.Page(200, "temporary", List.of()), page);
        } finally {
            b.manager.shared.client = working;
        }
        assertEquals(sessions, b.manager.getActiveSessions());
        assertEquals("kept", browser.get(b, "x"));
    }

    /** Given two session cookies, Tomcat's connector asks the manager about the first, before any valve runs. */
    @Test
    void makeNoCallForTwoCookies() throws Exception {
        browser.set(a, "x", 1);
        browser.cookies.compute("JSESSIONID", (name, value) -> value + "; JSESSIONID=other");
        long calls = b.manager.getHealth().getCalls();
        assertEquals(200, browser.send("GET", b.url + "/assets/logo", NOTHING).status());
        assertEquals(calls, b.manager.getHealth().getCalls());
    }

    @ParameterizedTest
    @CsvSource({
        "/private/a.css, /login null",
        "/private/a%2ecss, /login null",
        "/private/a.css;x, /login null",
        "/private;.css, /private ann",
        "/private?.css, /private ann",
        "/assets/../private, /private ann",
        "/assets/%2e%2e/private, /private ann",
        "/assets/..;/private, /private ann",
        "//assets/.//../private, /private ann"
    })
    void neverBypassAuthentication(String uri, String loggedIn) throws Exception {
        Server.Handler print = (request, response) ->
                response.getWriter().print(request.getServletPath() + " " + request.getRemoteUser());
        assertEquals(
                "/login null", new Browser().send("GET", a.url + uri, print).body());
        browser.set(a, "x", 1);
        browser.visit(a, (request, response) -> request.login("ann", "secret"));
        assertEquals(new Browser.Page(200, loggedIn, List.of()), browser.send("GET", a.url + uri, print));
    }
}
