package klatch.servlet;

import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import java.net.HttpCookie;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import klatch.client.Call;
import klatch.client.Reply;
import klatch.common.Key;

/**
 * One request's remember-me cookies, and their {@linkplain RememberCookies tokens}. The methods may call the cluster,
 * and throw KlatchException. It is thread-safe. It is not for applications, and may change in any release.
 */
public final class RememberedDevice {
    /** The name under which a session keeps the result of {@link #link}. */
    public static final String NOTE = "klatch.remember";

    /** How long Spring accepts a cookie that has no Max-Age. */
    private static final Duration DEFAULT_LIFETIME = Duration.ofDays(14);

    private static final String ENDED = "";

    private final RememberCookies cookies;
    private final Set<String> names;

    /** The tokens of the cookies that the browser has sent, by the cookie's name. */
    private final Map<String, String> sent = new HashMap<>();

    /** The user of each token that this request has looked up or stored, or {@link #ENDED}. */
    private final Map<String, String> users = new HashMap<>();

    /** The token of a cookie that the response sets, until the cluster has that token. Otherwise it is null. */
    private String issued;

    private Duration issuedFor;
    private boolean linked;

    /** Notes the cookies that a request has. */
    public RememberedDevice(RememberCookies cookies, HttpServletRequest request) {
        this.cookies = cookies;
        names = cookies.namesIn(request.getServletContext());
        Cookie[] all = names.isEmpty() ? null : request.getCookies();
        for (Cookie cookie : Objects.requireNonNullElse(all, new Cookie[0])) {
            if (names.contains(cookie.getName())) {
                sent.putIfAbsent(cookie.getName(), cookies.tokenOf(cookie.getValue()));
            }
        }
    }

    /** Reports whether the browser has sent a remember-me cookie. */
    public boolean hasCookie() {
        return !sent.isEmpty();
    }

    /**
     * Returns the cookies that the application may see. A remember-me cookie whose token has ended is emptied, so that
     * Spring deletes it in the browser.
     *
     * @param user the user of the request's session, or ""
     * @param note that session's {@link #NOTE}, or null
     * @param late whether a login has just replaced the request's session ID. The browser may have that login's
     *     remember-me cookie by now, so an ended one is left out instead.
     */
    public synchronized Cookie[] screen(Cookie[] all, String user, String note, boolean late) {
        var visible = new ArrayList<Cookie>();
        var seen = new HashSet<String>();
        for (Cookie cookie : all) {
            if (!names.contains(cookie.getName())) {
                visible.add(cookie);
            } else if (seen.add(cookie.getName())) { // the frameworks read only the first of a name
                String token = cookies.tokenOf(cookie.getValue());
                // A session that is linked to the token would have ended together with it.
                if (noteOf(token, user).equals(note) || !ENDED.equals(users.computeIfAbsent(token, this::lookUp))) {
                    visible.add(cookie);
                } else if (!late) {
                    visible.add(new Cookie(cookie.getName(), ""));
                }
            }
        }
        return visible.toArray(Cookie[]::new);
    }

    /** Reports whether the request has had to look the token up, because its session is not linked to it. */
    synchronized boolean logsInWith(String token) {
        return users.containsKey(token);
    }

    private String lookUp(String token) {
        Reply reply = cookies.client.send(RememberCookies.newCall("GET", token));
        return reply.isGone() ? ENDED : (String) reply.orThrow().json().get("user");
    }

    /** Reports whether a Set-Cookie header is for a remember-me cookie. */
    public boolean isSetBy(String header) {
        return names.contains(header.split("=", 2)[0]);
    }

    /** Reports whether a cookie is a remember-me cookie. */
    public boolean isSetBy(Cookie cookie) {
        return names.contains(cookie.getName());
    }

    /** Notes that the response sets or deletes a remember-me cookie. Noting it again does no harm. */
    public void set(String header) {
        HttpCookie cookie = HttpCookie.parse(header).get(0);
        set(cookie.getName(), cookie.getValue(), cookie.getMaxAge());
    }

    /** Does the same as {@link #set(String)}. */
    public void set(Cookie cookie) {
        set(cookie.getName(), cookie.getValue(), cookie.getMaxAge());
    }

    private synchronized void set(String name, String value, long maxAge) {
        if (maxAge != 0 && value != null && !value.isEmpty()) {
            String token = cookies.tokenOf(value);
            issued = users.containsKey(token) ? null : token;
            issuedFor = maxAge < 0 ? DEFAULT_LIFETIME : Duration.ofSeconds(maxAge);
            return;
        }
        // This is a logout. The session may have expired before, so its end does not always end the token.
        issued = null;
        String token = sent.get(name);
        if (token != null && !ENDED.equals(users.get(token))) {
            RememberCookies.revoke(cookies.client, token);
            users.put(token, ENDED);
        }
    }

    /**
     * Ties the device's token to its session, so that ending the session ends the token. Call it after the save, and
     * before the response is sent. It throws if the user's sessions were revoked while the cookie was logging her in.
     *
     * @param key the stored session's key, or null if there is none
     * @param user the stored session's user, or ""
     * @return what the caller must save in the session as its {@link #NOTE}, or null if nothing has changed
     */
    public synchronized String link(Key key, String user, String proof) {
        if (key == null || user.isEmpty()) {
            warnIfUnlinked();
            return null;
        }
        String token = null;
        for (String used : sent.values()) {
            if (!linked && user.equals(users.get(used))) {
                put(key, proof, Map.of("token", used));
                token = used;
                linked = true;
            }
        }
        if (issued != null) {
            put(key, proof, Map.of("token", issued, "idle", issuedFor.toSeconds() + "s"));
            users.put(issued, user);
            token = issued;
            issued = null;
            linked = true;
        }
        return token == null ? null : noteOf(token, user);
    }

    /** Logs a warning if the response sets a cookie for which the cluster has no token. */
    public synchronized void warnIfUnlinked() {
        if (issued != null) {
            cookies.warnings.once(
                    "remember",
                    "A login has set a remember-me cookie, but has left no user in the session. klatch could not "
                            + "revoke that cookie, so it logs nobody in. Keep the login in the session. If you have "
                            + "named the user's attribute, set it at each login.");
        }
    }

    private void put(Key key, String proof, Map<String, Object> body) {
        var call = new Call("PUT /v1/session/remember", key.secret());
        Reply reply = cookies.client.send(call.header("Klatch-Proof", proof).json(body));
        // If the session has just ended, a new cookie gets no token, and so ends with it.
        if (!reply.isGone()) {
            reply.orThrow();
        }
    }

    private static String noteOf(String token, String user) {
        return token + " " + user;
    }
}
