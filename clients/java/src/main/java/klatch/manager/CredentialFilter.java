package klatch.manager;

import jakarta.servlet.http.Cookie;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;

/**
 * Removes the session cookie and the Authorization header from a request that a login has interrupted. The session
 * keeps that request, and a reader of the store must not be able to repeat it.
 */
public record CredentialFilter(String sessionCookie) {
    /** Returns the other cookies. */
    public List<Cookie> removeFrom(List<Cookie> cookies) {
        return cookies.stream()
                .filter(cookie -> !cookie.getName().equals(sessionCookie))
                .toList();
    }

    /** Returns a copy of the headers without the credentials. */
    public Map<String, List<String>> removeFrom(Map<String, List<String>> headers) {
        Pattern cookie = Pattern.compile("(?<![^;\\s])" + Pattern.quote(sessionCookie) + "=[^;]*(;\\s*)?");
        Map<String, List<String>> kept = new HashMap<>();
        headers.forEach((name, values) -> {
            List<String> copy = new ArrayList<>(values);
            if ("Cookie".equalsIgnoreCase(name)) {
                copy.replaceAll(value -> cookie.matcher(value).replaceAll(""));
            }
            if (!"Authorization".equalsIgnoreCase(name)) {
                kept.put(name, copy);
            }
        });
        return kept;
    }
}
