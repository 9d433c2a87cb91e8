package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.io.Serializable;
import java.util.Date;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;

/** A user who is a property of a stored object. */
class UserPropertyTest extends ClusterFixture {
    static final class Credential implements Serializable {
        private String login;

        Credential(String login) {
            this.login = login;
        }

        public String getAccount() {
            return login;
        }
    }

    record Ticket(Object account) implements Serializable {}

    private final UserSessions users = new UserSessions(a.manager);

    @BeforeAll
    static void nameTheProperty() throws Exception {
        for (Server server : List.of(a, b)) {
            restart(server.manager, manager -> manager.setUserAttribute("app.credential.account"));
        }
    }

    static List<Arguments> logins() {
        return List.of(
                Arguments.of("app.credential.account", "7"),
                Arguments.of("app.credential", new Credential("7")),
                Arguments.of("app.credential", new Ticket(7L)),
                Arguments.of("app.credential", Map.of("account", 7)),
                Arguments.of("app", Map.of("credential", new Credential("7"))));
    }

    @ParameterizedTest
    @MethodSource("logins")
    void canBeRevoked(String name, Object login) throws Exception {
        browser.set(a, name, login);
        browser.set(b, "x", 1);
        assertEquals(1, users.list("7").size());
        users.endAll("7");
        assertNull(browser.ask(b, request -> request.getSession(false)));
    }

    @Test
    void followsChangesInPlace() throws Exception {
        browser.set(a, "app.credential", new Credential(null));
        browser.change(b, session -> ((Credential) session.getAttribute("app.credential")).login = "ann");
        assertEquals(1, users.list("ann").size());
        browser.change(a, session -> ((Credential) session.getAttribute("app.credential")).login = null);
        assertEquals(List.of(), users.list("ann"));
    }

    @Test
    void missingPropertyWarnsOnce() throws Exception {
        browser.set(a, "app.credential", new Date(1));
        browser.set(a, "app.credential", new Date(2));
        assertEquals(1, logged("the property \"account\" of a java.util.Date"));
    }
}
