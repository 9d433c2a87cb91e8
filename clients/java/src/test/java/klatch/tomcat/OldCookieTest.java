package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import jakarta.servlet.http.HttpServletRequest;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.apache.catalina.session.StandardManager;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Requests that begin after a change of the session's ID, and still have the old one. */
class OldCookieTest extends ClusterFixture {
    private static final Server.Handler ROTATE = (request, response) -> request.changeSessionId();

    private static final Server.Handler SHOW_VOUCHERS = (request, response) -> {
        response.getWriter().print(request.getSession().getAttribute("list"));
        request.getSession().setAttribute("csrf", "token");
    };

    private Browser getVoucher(String url) throws Exception {
        Server.Handler give =
                (request, response) -> request.getSession().setAttribute("list", new ArrayList<>(List.of("voucher")));
        browser.send("POST", url, give);
        return browser.copy();
    }

    @Test
    void stockManagerShowsNothing(@TempDir Path directory) throws Exception {
        try (var stock = new Deployment(directory, new StandardManager())) {
            Browser old = getVoucher(stock.url + "/app/");
            browser.send("POST", stock.url + "/app/", ROTATE);
            assertEquals(
                    "null", old.send("POST", stock.url + "/app/", SHOW_VOUCHERS).body());
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"GET /", "POST /", "POST /locked"})
    void noServerShowsWhatItHasInMemory(String request) throws Exception {
        Browser old = getVoucher(a.url);
        assertEquals(List.of("voucher"), browser.get(b, "list"));
        browser.send("POST", a.url, ROTATE);

        String[] parts = request.split(" ");
        for (Server server : List.of(a, b)) {
            Browser.Page page = old.send(parts[0], server.url + parts[1], SHOW_VOUCHERS);
            assertEquals(new Browser.Page(200, "null", List.of()), page);
            assertNull(server.manager.findSession(old.cookies.get("JSESSIONID")));
        }
        assertEquals(List.of("voucher"), browser.get(b, "list"));
        assertNull(browser.get(b, "csrf"));
    }

    @Test
    void earlyRequestMergesAndSharesNothingWithALateOne() throws Exception {
        Browser old = getVoucher(a.url);
        var early = old.copy().hold(b, ClusterFixture::list, session -> session.setAttribute("early", true));
        browser.send("POST", a.url, ROTATE);

        assertEquals("null", old.send("POST", b.url, SHOW_VOUCHERS).body());
        assertEquals(200, early.call().status());
        assertEquals(true, browser.get(a, "early"));
    }

    @Test
    void loginWhoseResponseIsLostCanBeRepeated() throws Exception {
        getVoucher(a.url);
        Server.Handler logIn = (request, response) -> {
            request.getSession();
            request.login("ann", "secret");
        };
        browser.copy().send("POST", a.url, logIn);
        assertEquals(200, browser.send("POST", b.url, logIn).status());
        assertEquals("ann", browser.ask(a, HttpServletRequest::getRemoteUser));
    }
}
