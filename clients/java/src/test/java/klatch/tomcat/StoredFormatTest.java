package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;

import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** A session as release 0.1.0 stores it. Later releases must read it, so its file must never change. */
class StoredFormatTest extends ClusterFixture {
    private static final Map<String, Object> VALUES = Map.ofEntries(
            Map.entry("text", "é"),
            Map.entry("boolean", true),
            Map.entry("int", 7),
            Map.entry("long", 7L),
            Map.entry("double", 2.5),
            Map.entry("decimal", new BigDecimal("1.50")),
            Map.entry("serialized", List.of("tea")),
            Map.entry("compressed", List.of("tea".repeat(1400))),
            Map.entry("cart", List.of("cake")),
            Map.entry("order", List.of(List.of("cake"))),
            Map.entry("tomcat:own", "escaped name"),
            Map.entry("\ufffd", "hashed name"));

    @Test
    void sessionOfFirstReleaseIsRead() throws Exception {
        var api = new Browser();
        api.headers.put("Content-Type", "application/json");
        api.form = Files.readString(Path.of("src/test/resources/session-0.1.0.json"));
        Browser.Page created = api.send("POST", node + "/v1/sessions", NOTHING);
        assertEquals(201, created.status(), created.body());

        browser.cookies.put("JSESSIONID", "71EA8D24C8E3290769D697B0EEA5F240-SBNJTRN-FjG7owHVrKtue7eqdM4.a");
        var got = new HashMap<String, Object>();
        browser.change(a, session -> {
            for (String name : Collections.list(session.getAttributeNames())) {
                got.put(name, session.getAttribute(name));
            }
            assertEquals(-1, session.getMaxInactiveInterval());
        });
        assertEquals(VALUES, got);
        assertSame(got.get("cart"), ((List<?>) got.get("order")).get(0));
        assertEquals("ann FORM", browser.ask(a, request -> request.getRemoteUser() + " " + request.getAuthType()));

        new UserSessions(b.manager).endAll("ann");
        assertNull(browser.ask(a, request -> request.getSession(false)));
    }
}
