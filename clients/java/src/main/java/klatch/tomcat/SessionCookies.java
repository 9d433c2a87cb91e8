package klatch.tomcat;

import jakarta.servlet.SessionTrackingMode;
import jakarta.servlet.http.Cookie;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.regex.Pattern;
import org.apache.catalina.Context;
import org.apache.catalina.connector.Request;
import org.apache.catalina.connector.Response;
import org.apache.catalina.core.ApplicationSessionCookieConfig;
import org.apache.catalina.util.SessionConfig;
import org.apache.tomcat.util.http.MimeHeaders;

/** The session cookie and the version cookie of one request and its response. */
final class SessionCookies {
    private static final Pattern VERSION = Pattern.compile("[0-9]{1,18}");
    /**
     * How many cookies of one name to try. A browser can send several: a request to /shop also has the session cookie
     * of an application at /.
     */
    private static final int MAX_COOKIES = 3;

    private final Context context;
    private final Request request;
    private final Response response;
    private final String name;
    private final String versionName;

    SessionCookies(Context context, Request request, Response response) {
        this.context = context;
        this.request = request;
        this.response = response;
        name = SessionConfig.getSessionCookieName(context);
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
        addVersion(newCookie(Long.toString(version)));
    }

    void deleteVersion() {
        if (!values(versionName).isEmpty()) {
            Cookie cookie = newCookie("");
            cookie.setMaxAge(0);
            addVersion(cookie);
        }
    }

    /** Removes the session cookie's Set-Cookie header from the response, so that the browser keeps its own cookie. */
    void withhold() {
        MimeHeaders headers = response.getCoyoteResponse().getMimeHeaders();
        for (int i = headers.size() - 1; i >= 0; i--) {
            if (headers.getName(i).equalsIgnoreCase("Set-Cookie")
                    && headers.getValue(i).toString().startsWith(name + "=")) {
                headers.removeHeader(i);
            }
        }
    }

    private Cookie newCookie(String value) {
        return ApplicationSessionCookieConfig.createSessionCookie(context, value, request.isSecure());
    }

    private void addVersion(Cookie cookie) {
        if (context.getServletContext().getEffectiveSessionTrackingModes().contains(SessionTrackingMode.COOKIE)) {
            // Let Tomcat format the version cookie under the session cookie's name, and then change the name. The
            // version cookie thus gets the same attributes, such as a SameSite that a CookieProcessor adds.
            String rest = response.generateCookieString(cookie).substring(name.length());
            response.getCoyoteResponse().addHeader("Set-Cookie", versionName + rest);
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
