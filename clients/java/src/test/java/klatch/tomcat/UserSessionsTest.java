package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

class UserSessionsTest extends ClusterFixture {
    private final UserSessions users = UserSessions.of(b.manager.getContext().getServletContext());

    private static boolean hasSession(Browser browser) throws IOException {
        return browser.ask(a, request -> request.getSession(false) != null);
    }

    static List<String> names() {
        return List.of(
                "ann@example.com",
                "a b+c/d?e#f%\u00e4",
                "é".repeat(129),
                ".",
                "..",
                "/",
                "//",
                "/..",
                "\ud83d",
                "\ufffd");
    }

    @ParameterizedTest
    @MethodSource("names")
    void listsAndEndsSessions(String user) throws Exception {
        var phone = new Browser();
        phone.set(a, "user", user);
        browser.set(b, "user", user);
        assertEquals(user, browser.get(a, "user"));
        List<UserSession> listed = browser.ask(a, request -> users.list(user));
        assertEquals(
                List.of(false, true),
                listed.stream().map(UserSession::isCurrent).toList());

        assertFalse(users.end("mallory", listed.get(0).getId()));
        assertTrue(hasSession(phone));
        assertTrue(users.end(user, listed.get(0).getId()));
        assertFalse(hasSession(phone));
        assertTrue(hasSession(browser));
        users.endAll(user);
        assertFalse(hasSession(browser));
    }

    @Test
    void tomcatsErrorPageNamesNoNodeInAnOutage() throws Exception {
        restart(b.manager, manager -> {
            manager.setNodes(DEAD_NODE);
            manager.setTimeout(1);
        });
        try {
            String page =
                    browser.visit(b, (request, response) -> users.list("ann")).body();
            assertTrue(page.contains("No klatch node is available"), page);
            assertFalse(page.contains("127.0.0.1"), page);
            assertTrue(
                    LOG.stream().anyMatch(line -> line.matches(".*calls are failing: .*127.0.0.1:1\\b.*")),
                    LOG::toString);
        } finally {
            restart(b.manager, manager -> {
                manager.setNodes(DEAD_NODE + "," + node);
                manager.setTimeout(60);
            });
        }
    }

    @Test
    void callerStaysLoggedInUnderANewId() throws Exception {
        browser.set(a, "user", "bob");
        Browser thief = browser.copy();
        browser.ask(b, request -> {
            users.endAll("bob");
            return request.changeSessionId();
        });
        assertFalse(hasSession(thief));
        assertEquals("bob", browser.get(a, "user"));
        assertEquals(1, users.list("bob").size());
    }
}
