package klatch.glassfish;

import jakarta.servlet.http.Cookie;
import java.io.IOException;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.glassfish.soteria.servlet.RequestData;

/**
 * Removes the session cookie and the Authorization header from a request that a login has interrupted. The session
 * keeps that request, and a reader of the store must not be able to repeat it.
 */
record Credentials(String sessionCookie) {
    List<Cookie> removeFrom(List<Cookie> cookies) {
        return cookies.stream()
                .filter(cookie -> !cookie.getName().equals(sessionCookie))
                .toList();
    }

    Map<String, List<String>> removeFrom(Map<String, List<String>> headers) {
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

    /** Copies the request that Jakarta Security has saved. */
    @SuppressWarnings("PMD.AvoidAccessibilityAlteration") // see docs/contributing/private-details.md
    RequestData removeFrom(RequestData saved) throws IOException {
        var copy = new RequestData();
        try {
            for (Field field : RequestData.class.getDeclaredFields()) {
                if (!Modifier.isStatic(field.getModifiers())) {
                    field.setAccessible(true);
                    Object value = field.get(saved);
                    if (value instanceof Cookie[] cookies) {
                        value = removeFrom(Arrays.asList(cookies)).toArray(Cookie[]::new);
                    } else if (value != null && "headers".equals(field.getName())) {
                        value = removeFrom(saved.getHeaders());
                    }
                    field.set(copy, value);
                }
            }
        } catch (ReflectiveOperationException e) {
            throw new IOException("klatch cannot store the request that a login has interrupted", e);
        }
        return copy;
    }
}
