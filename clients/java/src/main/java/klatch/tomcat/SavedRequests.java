package klatch.tomcat;

import jakarta.servlet.http.Cookie;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import klatch.manager.CredentialFilter;
import org.apache.catalina.authenticator.SavedRequest;

/** Prepares the request that a FORM login has interrupted for the store. */
final class SavedRequests {
    private SavedRequests() {}

    /** Changes the request in place, since a copy would miss the fields that Tomcat's releases add. */
    static void removeCredentials(SavedRequest saved, CredentialFilter filter) {
        List<Cookie> cookies = drain(saved.getCookies());
        filter.removeFrom(cookies).forEach(saved::addCookie);

        Map<String, List<String>> headers = new HashMap<>();
        saved.getHeaderNames().forEachRemaining(name -> headers.put(name, drain(saved.getHeaderValues(name))));
        drain(saved.getHeaderNames());
        filter.removeFrom(headers).forEach((name, values) -> values.forEach(value -> saved.addHeader(name, value)));
    }

    /** Removes the items from their collection, and returns them. */
    private static <T> List<T> drain(Iterator<T> items) {
        List<T> list = new ArrayList<>();
        while (items.hasNext()) {
            list.add(items.next());
            items.remove();
        }
        return list;
    }
}
