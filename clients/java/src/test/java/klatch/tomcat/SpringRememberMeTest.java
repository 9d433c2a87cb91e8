package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import klatch.client.FakeCluster;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.annotation.Bean;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.rememberme.InMemoryTokenRepositoryImpl;

/** Spring Security's remember-me under the Tomcat manager. A subclass repeats the tests with Spring Session. */
@Tag("any-tomcat")
class SpringRememberMeTest extends ClusterFixture {
    static final String NOBODY = "nobody";
    private static final String COOKIE = "stay";
    private static final String HASHED = "hashed";
    private static final String PERSISTENT = "persistent";
    private static final List<Boot> SERVERS = new ArrayList<>();

    final String user = UUID.randomUUID().toString();
    Boot server;

    static class Shop {
        @Bean
        SecurityFilterChain security(HttpSecurity http, @Value("${kind}") String kind, @Value("${limit:9}") int limit)
                throws Exception {
            return http.csrf(csrf -> csrf.disable())
                    .formLogin(login -> {})
                    .rememberMe(cookie -> cookie.key("key")
                            .rememberMeCookieName(COOKIE)
                            .tokenRepository(PERSISTENT.equals(kind) ? new InMemoryTokenRepositoryImpl() : null))
                    .sessionManagement(sessions -> sessions.maximumSessions(limit))
                    .build();
        }

        @Bean
        UserDetailsService users() {
            return name -> new User(name, "{noop}secret", List.of());
        }
    }

    @AfterAll
    static void stopShops() {
        SERVERS.forEach(Boot::close);
        SERVERS.clear();
    }

    String integration() {
        return "klatch.spring-session=false";
    }

    /** Ends the user's only session as an application's list of devices does. */
    void endListedSession() {
        var sessions = server.beans.getBean(UserSessions.class);
        assertTrue(sessions.end(user, sessions.list(user).get(0).getId()));
    }

    void endAllSessions() {
        server.beans.getBean(UserSessions.class).endAll(user);
    }

    private void use(String kind, String... properties) {
        String name = kind + String.join("", properties);
        server = SERVERS.stream()
                .filter(known -> name.equals(known.beans.getEnvironment().getProperty("id")))
                .findAny()
                .orElseGet(() -> launch(name, kind, properties));
    }

    private Boot launch(String name, String kind, String... more) {
        var properties = new ArrayList<>(List.of("klatch.nodes=" + node, integration(), "kind=" + kind, "id=" + name));
        properties.addAll(List.of(more));
        SERVERS.add(new Boot(Shop.class, properties.toArray(String[]::new)));
        return SERVERS.get(SERVERS.size() - 1);
    }

    private Browser logIn(Browser device, String name) throws IOException {
        Browser.Page page = server.send(device, "POST", "/login?password=secret&remember-me=true&username=" + name);
        assertEquals(302, page.status(), page.body());
        assertTrue(device.cookies.containsKey(COOKIE));
        return device;
    }

    /** Returns a browser that has only the device's remember-me cookie, as after a restart. */
    private static Browser restarted(Browser device) {
        Browser copy = device.copy();
        copy.cookies.keySet().retainAll(List.of(COOKIE));
        return copy;
    }

    private String userOf(Browser device) throws IOException {
        return server.get(device, "/user");
    }

    private void expireSession(Browser device) throws Exception {
        server.get(device, "/expire-soon");
        var registry = server.beans.getBean(SessionRegistry.class);
        FakeCluster.await(() -> registry.getAllSessions(user, true).isEmpty());
    }

    private void expireNow() {
        server.beans
                .getBean(SessionRegistry.class)
                .getAllSessions(user, false)
                .get(0)
                .expireNow();
    }

    private void logOut(String way, Browser device) throws IOException {
        switch (way) {
            case "logout" -> server.send(device.copy(), "POST", "/logout");
            case "expireNow" -> expireNow();
            case "listed" -> endListedSession();
            case "all" -> endAllSessions();
            case "user" -> api("DELETE", "/v1/users/" + user + "/sessions");
            default -> throw new IllegalArgumentException(way);
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"logout", "expireNow", "listed", "all", "user"})
    void everyLogoutEndsTheCookie(String way) throws Exception {
        for (String kind : List.of(HASHED, PERSISTENT)) {
            for (boolean returned : List.of(false, true)) {
                use(kind);
                Browser phone = logIn(new Browser(), user);
                if (returned) {
                    expireSession(phone);
                    assertEquals(user, userOf(phone), "an expiry must not end the cookie");
                }
                logOut(way, phone);
                Browser later = restarted(phone);
                assertEquals(NOBODY, userOf(later), kind + ", returned: " + returned);
                assertFalse(later.cookies.containsKey(COOKIE));
                endAllSessions();
            }
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"logout", "all", "user"})
    void logoutReachesADeviceWhoseSessionHasExpired(String way) throws Exception {
        use(HASHED);
        expireSession(logIn(browser, user));
        logOut(way, browser);
        assertEquals(NOBODY, userOf(browser));
    }

    @Test
    void otherDevicesStayRemembered() throws Exception {
        use(HASHED);
        logIn(browser, user);
        Browser laptop = logIn(new Browser(), user);
        logOut("logout", browser);
        assertEquals(user, userOf(restarted(laptop)));
    }

    @Test
    void limitForgetsAnotherDeviceButNotARestartedBrowser() throws Exception {
        use(HASHED, "limit=1");
        Browser phone = restarted(logIn(browser, user));
        assertEquals(user, userOf(phone));
        assertEquals(user, userOf(restarted(phone)));

        logIn(new Browser(), user);
        assertEquals(NOBODY, userOf(restarted(phone)));
    }

    @Test
    void stockCookieOutlivesItsLogoutButHasNoToken() throws Exception {
        use(HASHED, "klatch.enabled=false");
        logOut("logout", logIn(browser, user));
        assertEquals(user, userOf(restarted(browser)));

        use(HASHED);
        assertEquals(NOBODY, userOf(restarted(browser)));
    }

    @Test
    void springStillDetectsAStolenCookie() throws Exception {
        use(PERSISTENT);
        Browser thief = restarted(logIn(browser, user));
        assertEquals(user, userOf(thief));
        assertNotEquals(user, userOf(restarted(browser)));
        assertEquals(NOBODY, userOf(restarted(thief)));
    }

    @Test
    void anotherUserCanLogInOnARememberedDevice() throws Exception {
        use(HASHED);
        Browser shared = restarted(logIn(browser, user));
        server.send(shared, "POST", "/login?password=secret&username=bob");
        assertEquals("bob", userOf(shared));
    }

    @ParameterizedTest
    @ValueSource(strings = {HASHED, PERSISTENT})
    void secondClickOfALoginIsRemembered(String kind) throws Exception {
        use(kind);
        server.get(browser, "/expire-soon");
        Browser secondClick = browser.copy();
        logIn(browser, user);
        logIn(secondClick, user);
        assertEquals(user, userOf(secondClick));
        assertEquals(user, userOf(restarted(secondClick)));
    }

    @Test
    void pageFromBeforeALoginLeavesItsCookiesAlone() throws Exception {
        use(HASHED);
        Browser late = logIn(browser, user).copy();
        logIn(browser, user);
        assertEquals(new Browser.Page(200, NOBODY, List.of()), server.send(late, "GET", "/user"));
    }

    @Test
    void ignoredRequestLogsNobodyIn() throws Exception {
        use(HASHED, "klatch.request-uri-ignore-pattern=/user");
        assertEquals(NOBODY, userOf(restarted(logIn(browser, user))));
    }

    @Test
    void outageNeitherLogsInNorDeletesTheCookie() throws Exception {
        use(HASHED);
        Browser phone = restarted(logIn(browser, user));
        use(HASHED, "klatch.nodes=" + DEAD_NODE, "klatch.timeout=1");
        assertEquals(503, server.send(phone, "GET", "/user").status());
        use(HASHED);
        assertEquals(user, userOf(phone));
    }
}
