package klatch.manager;

import jakarta.servlet.SessionTrackingMode;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.regex.Pattern;

/** The session cookie and the version cookie of one request and its response. */
final class SessionCookies {
    private static final Pattern VERSION = Pattern.compile("[0-9]{1,18}");
    /**
     * How many cookies of one name to try. A browser can send several: a request to /shop also has the session cookie
     * of an application at /.
     */
    private static final int MAX_COOKIES = 3;

    private final ContainerRequest container;
    private final HttpServletRequest request;
    private final String name;
    private final String versionName;

    SessionCookies(ContainerRequest container) {
        this.container = container;
        request = container.request();
        name = container.cookieName();
        versionName = name + ".v";
    }

    /**
     * Returns the session IDs that the request has sent, as in its cookies or its URL. There can be several, because a
     * browser may also send the cookie of an application at a parent path.
     */
    List<String> requestedIds() {
        String requested = request.getRequestedSessionId();
        if (requested == null) {
            return List.of();
        }
        List<String> ids = request.isRequestedSessionIdFromCookie() ? values(name) : new ArrayList<>();
        if (!ids.contains(requested)) { // it is from the URL or from a valve
            ids.add(requested);
        }
        return ids;
    }

    /**
     * Returns the number in the browser's version cookie, such as JSESSIONID.v, or 0 if there is no valid cookie. The
     * number is the version that the session had after this browser's last change.
     */
    long version() {
        return values(versionName).stream()
                .filter(VERSION.asMatchPredicate())
                .mapToLong(Long::parseLong)
                .findFirst()
                .orElse(0);
    }

    void setVersion(long version) {
        addVersion(container.newSessionCookie(Long.toString(version)));
    }

    void deleteVersion() {
        if (!values(versionName).isEmpty()) {
            Cookie cookie = container.newSessionCookie("");
            cookie.setMaxAge(0);
            addVersion(cookie);
        }
    }

    private void addVersion(Cookie cookie) {
        if (request.getServletContext().getEffectiveSessionTrackingModes().contains(SessionTrackingMode.COOKIE)) {
            // Let the container format the version cookie under the session cookie's name, and then change the name.
            // The
            // version cookie thus gets the same attributes, such as a SameSite that a CookieProcessor adds.
            String rest = container.format(cookie).substring(name.length());
            container.addSetCookie(versionName + rest);
        }
    }

    private List<String> values(String cookieName) {
        var values = new ArrayList<String>();
        for (Cookie cookie : Objects.requireNonNullElse(request.getCookies(), new Cookie[0])) {
            if (cookie.getName().equals(cookieName) && values.size() < MAX_COOKIES) {
                values.add(cookie.getValue());
            }
        }
        return values;
    }
}
