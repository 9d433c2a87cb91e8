package klatch.tomcat;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.context.annotation.Bean;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.security.oauth2.server.authorization.InMemoryOAuth2AuthorizationService;
import org.springframework.security.oauth2.server.authorization.OAuth2AuthorizationService;

/** Spring's authorization server, as Spring Boot configures it, on three servers. */
@Tag("slow")
@Tag("any-tomcat")
class SpringOidcServerTest extends ClusterFixture {
    private static final String CLIENT = "spring.security.oauth2.authorizationserver.client.shop.";
    private static final String REDIRECT = "https://shop.example/back";
    private static final List<Boot> SERVERS = new ArrayList<>();
    /** Stands for the database that the servers would share. */
    private static final OAuth2AuthorizationService AUTHORIZATIONS = new InMemoryOAuth2AuthorizationService();

    private final String user = UUID.randomUUID().toString();

    static class Issuer {
        @Bean
        OAuth2AuthorizationService authorizations() {
            return AUTHORIZATIONS;
        }

        @Bean
        UserDetailsService users() {
            return name -> User.withUsername(name)
                    .password("{noop}secret")
                    .roles("USER")
                    .build();
        }
    }

    @BeforeAll
    static void startServers() {
        for (String route : List.of("a", "b", "c")) {
            SERVERS.add(new Boot(
                    Issuer.class,
                    "klatch.nodes=" + node,
                    "klatch.route=" + route,
                    CLIENT + "require-proof-key=false",
                    CLIENT + "registration.client-id=shop",
                    CLIENT + "registration.client-secret={noop}secret",
                    CLIENT + "registration.client-authentication-methods=client_secret_post",
                    CLIENT + "registration.authorization-grant-types=authorization_code",
                    CLIENT + "registration.redirect-uris=" + REDIRECT,
                    CLIENT + "registration.scopes=openid"));
        }
    }

    @AfterAll
    static void stopServers() {
        SERVERS.forEach(Boot::close);
    }

    private static String find(String pattern, String text) {
        Matcher match = Pattern.compile(pattern).matcher(String.valueOf(text));
        assertTrue(match.find(), text);
        return match.group(1);
    }

    /** Runs the authorization code flow, and returns the ID token. */
    private String logIn(Browser device, Boot authorizing, Boot issuing) throws IOException {
        String csrf = find("_csrf.* value=\"(.+?)\"", authorizing.get(device, "/login"));
        device.form = "username=" + user + "&password=secret&_csrf=" + csrf;
        authorizing.send(device, "POST", "/login");
        assertEquals(user, authorizing.get(device, "/user"));
        String path = "/oauth2/authorize?response_type=code&client_id=shop&scope=openid&redirect_uri=" + REDIRECT;
        String location = device.open("GET", authorizing.url + path, NOTHING).getHeaderField("Location");

        var shop = new Browser();
        shop.form = "grant_type=authorization_code&client_id=shop&client_secret=secret&redirect_uri=%s&code=%s"
                .formatted(REDIRECT, find("code=(.+)", location));
        String tokens = issuing.send(shop, "POST", "/oauth2/token").body();
        return find("\"id_token\":\"(.+?)\"", tokens);
    }

    private static int logOut(Browser device, Boot server, String idToken) throws IOException {
        return server.send(device.copy(), "GET", "/connect/logout?id_token_hint=" + idToken)
                .status();
    }

    @ParameterizedTest
    @CsvSource({"0, 0", "0, 1", "1, 0", "1, 1", "1, 2"})
    void logoutEndsTheSessionOfItsToken(int issuing, int ending) throws Exception {
        var phone = new Browser();
        String token = logIn(browser, SERVERS.get(0), SERVERS.get(issuing));
        String phonesToken = logIn(phone, SERVERS.get(0), SERVERS.get(issuing));
        assertEquals(400, logOut(browser, SERVERS.get(ending), phonesToken));

        assertEquals(302, logOut(browser, SERVERS.get(ending), token));
        for (Boot server : SERVERS) {
            assertNotEquals(user, server.get(browser.copy(), "/user"));
            assertEquals(user, server.get(phone, "/user"));
        }
        assertEquals(302, logOut(phone, SERVERS.get(ending), phonesToken));
        assertEquals(List.of(), sessionsOf(user));
        assertEquals(302, logOut(phone, SERVERS.get(ending), phonesToken), "without a session");
    }

    @Test
    void cookieIsNotStored() throws Exception {
        logIn(browser, SERVERS.get(0), SERVERS.get(1));
        String cookie = browser.cookies.get("JSESSIONID");
        var session = (KlatchSession) SERVERS.get(2).manager().findSession(cookie);
        String stored = session.shared().select(attribute -> true).stream()
                .map(attribute -> attribute.stored)
                .map(form -> form instanceof ByteBuffer bytes ? new String(bytes.array(), ISO_8859_1) : form)
                .toList()
                .toString();
        assertTrue(stored.contains("SecurityContextImpl"), stored);
        assertFalse(stored.contains(cookie.substring(0, 32)), stored);
    }
}
