package klatch.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.Gson;
import com.nimbusds.jose.JWSAlgorithm;
import com.nimbusds.jose.JWSHeader;
import com.nimbusds.jose.JWSObject;
import com.nimbusds.jose.Payload;
import com.nimbusds.jose.crypto.RSASSASigner;
import com.nimbusds.jose.jwk.JWKSet;
import com.nimbusds.jose.jwk.RSAKey;
import com.nimbusds.jose.jwk.gen.RSAKeyGenerator;
import jakarta.servlet.http.HttpServletRequest;
import java.io.IOException;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import klatch.client.FakeNode;
import klatch.common.UserAliases;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.context.annotation.Bean;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.context.SecurityContextHolder;
import org.springframework.security.oauth2.client.registration.ClientRegistration;
import org.springframework.security.oauth2.client.registration.ClientRegistrationRepository;
import org.springframework.security.oauth2.client.registration.InMemoryClientRegistrationRepository;
import org.springframework.security.oauth2.core.AuthorizationGrantType;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.util.UriComponentsBuilder;

/** Logs in at the first server with the authorization code flow, and sends logout tokens to either. */
@Tag("slow")
@Tag("any-tomcat")
abstract class SpringOidcFixture extends ClusterFixture {
    static final List<Boot> SERVERS = new ArrayList<>();
    static final List<String> LOGOUT_HANDLER_CALLS = new CopyOnWriteArrayList<>();
    private static FakeNode provider;
    private static String issuer;
    private static RSAKey key;
    private static volatile String idToken;

    private final String subject = UUID.randomUUID().toString();
    final String user = subject + "@example.com";

    @RestController
    static class RelyingParty {
        @Bean
        SecurityFilterChain security(HttpSecurity http) throws Exception {
            return http.oauth2Login(login -> {})
                    .oidcLogout(logout -> logout.backChannel(channel -> {}))
                    .logout(logout -> logout.addLogoutHandler(
                            (request, response, user) -> LOGOUT_HANDLER_CALLS.add(SecurityContextHolder.getContext()
                                    .getAuthentication()
                                    .getName())))
                    .build();
        }

        @Bean
        ClientRegistrationRepository registrations() {
            return new InMemoryClientRegistrationRepository(registration());
        }

        @GetMapping("/rotate")
        void rotate(HttpServletRequest request) {
            request.changeSessionId();
        }

        @GetMapping("/stay")
        void stay(HttpServletRequest request) {
            request.getSession().setMaxInactiveInterval(30 * 86_400);
        }
    }

    abstract Boot launch(String route);

    /** Reports whether Spring's logout handlers run if the token reaches the server of the login. */
    boolean runsLogoutHandlers() {
        return false;
    }

    /** Returns the text of the browser's session ID that lets one log in. */
    abstract String secretOf(Browser visitor);

    static ClientRegistration registration() {
        return ClientRegistration.withRegistrationId("idp")
                .clientId("shop")
                .clientSecret("secret")
                .scope("openid")
                .authorizationGrantType(AuthorizationGrantType.AUTHORIZATION_CODE)
                .redirectUri("{baseUrl}/login/oauth2/code/idp")
                .issuerUri(issuer)
                .authorizationUri(issuer + "/authorize")
                .tokenUri(issuer + "/token")
                .jwkSetUri(issuer + "/keys")
                .userNameAttributeName("email")
                .build();
    }

    @BeforeAll
    static void startProvider() throws Exception {
        key = new RSAKeyGenerator(2048).generate();
        provider = new FakeNode("provider", null);
        provider.handler = request -> new FakeNode.Response(
                200,
                request.target().equals("/keys")
                        ? new JWKSet(key).toJSONObject()
                        : Map.of("access_token", "token", "token_type", "Bearer", "id_token", idToken));
        issuer = "http://" + provider.address();
    }

    @BeforeEach
    void launchOnce() {
        if (SERVERS.isEmpty()) {
            SERVERS.add(launch("a"));
            SERVERS.add(launch("b"));
        }
    }

    @AfterAll
    static void stopServers() {
        SERVERS.forEach(Boot::close);
        SERVERS.clear();
        provider.close();
    }

    private static String sign(Map<String, Object> claims) throws Exception {
        long now = Instant.now().getEpochSecond();
        var all = new HashMap<>(claims);
        all.putAll(Map.of("iss", issuer, "aud", "shop", "iat", now, "exp", now + 600, "jti", "id"));
        var token = new JWSObject(new JWSHeader(JWSAlgorithm.RS256), new Payload(all));
        token.sign(new RSASSASigner(key));
        return token.serialize();
    }

    Browser logIn(String device) throws Exception {
        return logIn(SERVERS.get(0), device);
    }

    Browser logIn(Boot server, String device) throws Exception {
        var visitor = new Browser();
        String location = visitor.open("GET", server.url + "/oauth2/authorization/idp", NOTHING)
                .getHeaderField("Location");
        var query = UriComponentsBuilder.fromUriString(location).build().getQueryParams();
        idToken =
                sign(Map.of("sub", subject, "sid", subject + device, "email", user, "nonce", query.getFirst("nonce")));
        server.get(visitor, "/login/oauth2/code/idp?code=code&state=" + query.getFirst("state"));
        assertEquals(user, server.get(visitor, "/user"));
        return visitor;
    }

    void logOutPhone(Boot server, String claimNames) throws Exception {
        var claims = new HashMap<String, Object>(Map.of("sub", subject, "sid", subject + "phone"));
        claims.keySet().retainAll(Set.of(claimNames.split(" ")));
        claims.put("events", Map.of("http://schemas.openid.net/event/backchannel-logout", Map.of()));
        var sender = new Browser();
        sender.form = "logout_token=" + sign(claims);
        var page = server.send(sender, "POST", "/logout/connect/back-channel/idp");
        assertEquals(200, page.status(), page.body());
    }

    @ParameterizedTest
    @CsvSource({"0, sid", "0, sub", "0, sid sub", "1, sid", "1, sub", "1, sid sub"})
    void logoutTokenEndsTheMatchingSessions(int receiver, String claims) throws Exception {
        Browser phone = logIn("phone");
        Browser laptop = logIn("laptop");
        logOutPhone(SERVERS.get(receiver), claims);
        for (Boot server : SERVERS) {
            assertEquals("nobody", server.get(phone.copy(), "/user"));
            assertEquals(claims.equals("sub") ? "nobody" : user, server.get(laptop.copy(), "/user"));
        }
        assertEquals(receiver == 0 && runsLogoutHandlers(), LOGOUT_HANDLER_CALLS.contains(user));
    }

    @ParameterizedTest
    @ValueSource(ints = {0, 1})
    void registrationFollowsANewSessionId(int server) throws Exception {
        Browser phone = logIn("phone");
        SERVERS.get(server).get(phone, "/rotate");
        assertEquals(user, SERVERS.get(0).get(phone, "/user"));
        logOutPhone(SERVERS.get(0), "sid");
        assertEquals("nobody", SERVERS.get(1).get(phone, "/user"));
    }

    @Test
    void aliasOutlivesTheSessionAndNothingStoredHasTheCookie() throws Exception {
        Browser phone = logIn("phone");
        SERVERS.get(0).get(phone, "/stay");
        String alias = api("GET", "/v1/documents/tomcat-alias-" + UserAliases.of(issuer, "shop", "sub", subject));
        Instant expires =
                Instant.parse((String) new Gson().fromJson(alias, Map.class).get("expires"));
        assertTrue(expires.isAfter(Instant.now().plusSeconds(30 * 86_400)), alias);

        String session = api("GET", sessionPath());
        assertTrue(session.contains(".oidc"), session);
        assertFalse((alias + session).contains(secretOf(phone)));
    }

    /** Returns the API's path for the user's first session. */
    String sessionPath() throws IOException {
        return "/v1/sessions/" + sessionsOf(user).get(0);
    }

    /** Returns the API's path for the alias of the provider's session on the phone. */
    String aliasPath() {
        return "/v1/documents/tomcat-alias-" + UserAliases.of(issuer, "shop", "sid", subject + "phone");
    }
}
