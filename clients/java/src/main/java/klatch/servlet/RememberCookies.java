package klatch.servlet;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import jakarta.servlet.ServletContext;
import jakarta.servlet.http.Cookie;
import java.util.Arrays;
import java.util.Base64;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.MemoryClient;
import klatch.common.Key;
import klatch.common.Warnings;

/**
 * Makes an application's remember-me cookies revocable. It is thread-safe. It is not for applications, and may change
 * in any release.
 *
 * <p>Such a cookie logs a device in again after its session has ended, even if an administrator has ended it. So for
 * each cookie, the cluster keeps a <em>token</em>, which is a hash of the cookie. The node ends the token when its
 * device or its user is logged out, but not when a session expires. A cookie without a token never reaches the
 * framework. {@link RememberedDevice} does that work for one request.
 */
public final class RememberCookies {
    /** Spring's persistent cookie, after Base64 decoding. Its first field stays, while each use replaces the second. */
    private static final Pattern SERIES = Pattern.compile("([\\w%+/=-]{16,}):[\\w%+/=-]+");

    final Client client;
    final Warnings warnings;
    private final String application;
    private final ClassLoader loader;
    private volatile Set<String> names;

    /** Creates the instance for the application with the given name and class loader. */
    public RememberCookies(Client client, String application, ClassLoader loader, Warnings warnings) {
        this.client = client;
        this.application = application;
        this.loader = loader;
        this.warnings = warnings;
    }

    /** Returns the cookies' names. The first request looks them up, because the frameworks start after klatch. */
    Set<String> namesIn(ServletContext container) {
        if (names == null) {
            findNames(container);
        }
        return names;
    }

    private synchronized void findNames(ServletContext container) {
        if (names == null) {
            // A test's sessions in memory have no tokens.
            names = client instanceof MemoryClient ? Set.of() : RememberCookieNames.of(container, loader, warnings);
        }
    }

    /** Returns a request's cookies without the remember-me cookies. Like getCookies, it takes and may return null. */
    public Cookie[] removeFrom(Cookie[] cookies, ServletContext container) {
        Set<String> hidden = namesIn(container);
        if (cookies == null || hidden.isEmpty()) {
            return cookies;
        }
        return Arrays.stream(cookies)
                .filter(cookie -> !hidden.contains(cookie.getName()))
                .toArray(Cookie[]::new);
    }

    /**
     * Returns the token for a cookie's value. A persistent cookie keeps its token when Spring replaces the value. An
     * outdated value thus still reaches Spring, which takes it for a sign of theft.
     */
    String tokenOf(String value) {
        return Key.hash(String.join("\0", "remember", application, lastingPart(value)));
    }

    private static String lastingPart(String value) {
        try {
            Matcher series = SERIES.matcher(new String(Base64.getDecoder().decode(value), ISO_8859_1));
            return series.matches() ? series.group(1) + ":" : value;
        } catch (IllegalArgumentException e) {
            return value;
        }
    }

    /**
     * Ends the token of a session that Spring Security has marked as expired.
     *
     * <p>Ann restarts her browser, and her cookie logs her in again. With maximumSessions(1), that login expires the
     * browser's earlier session, which has the same token. So the token stays if it is logging the caller in.
     *
     * @param note the session's {@link RememberedDevice#NOTE}, or null
     * @param caller the calling request's device, or null
     */
    public static void revokeNoted(Client client, String note, RememberedDevice caller) {
        String token = note == null ? null : note.split(" ", 2)[0];
        if (token != null && (caller == null || !caller.logsInWith(token))) {
            revoke(client, token);
        }
    }

    static void revoke(Client client, String token) {
        client.send(newCall("DELETE", token).logout()).orThrow();
    }

    static Call newCall(String method, String token) {
        return new Call(method + " /v1/remember", null)
                .header("Klatch-Remember", token)
                .affinity(token);
    }
}
