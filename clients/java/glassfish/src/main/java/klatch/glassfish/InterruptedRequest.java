package klatch.glassfish;

import jakarta.servlet.http.Cookie;
import java.io.Serializable;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import klatch.manager.CredentialFilter;
import org.apache.catalina.authenticator.SavedRequest;
import org.glassfish.grizzly.http.util.ByteChunk;

/** The request that a FORM login has interrupted. GlassFish's own class for it is not serializable. */
record InterruptedRequest(
        String method,
        String uri,
        String query,
        Map<String, List<String>> headers,
        List<Cookie> cookies,
        List<Locale> locales,
        String contentType,
        int contentLength,
        byte[] body)
        implements Serializable {

    static InterruptedRequest of(SavedRequest saved, CredentialFilter credentials) {
        Map<String, List<String>> headers = new HashMap<>();
        saved.getHeaderNames().forEachRemaining(name -> headers.put(name, listOf(saved.getHeaderValues(name))));
        ByteChunk body = saved.getBody();
        return new InterruptedRequest(
                saved.getMethod(),
                saved.getRequestURI(),
                saved.getQueryString(),
                credentials.removeFrom(headers),
                new ArrayList<>(credentials.removeFrom(listOf(saved.getCookies()))),
                listOf(saved.getLocales()),
                saved.getContentType(),
                saved.getContentLenght(),
                body == null ? new byte[0] : Arrays.copyOfRange(body.getBytes(), body.getStart(), body.getEnd()));
    }

    SavedRequest restore() {
        var saved = new SavedRequest();
        saved.setMethod(method);
        saved.setRequestURI(uri);
        saved.setQueryString(query);
        headers.forEach((name, values) -> values.forEach(value -> saved.addHeader(name, value)));
        cookies.forEach(saved::addCookie);
        locales.forEach(saved::addLocale);
        saved.setContentType(contentType);
        saved.setContentLength(contentLength);
        if (body.length > 0) {
            var chunk = new ByteChunk();
            chunk.setBytes(body.clone(), 0, body.length);
            saved.setBody(chunk);
        }
        return saved;
    }

    private static <T> List<T> listOf(Iterator<T> items) {
        List<T> list = new ArrayList<>();
        items.forEachRemaining(list::add);
        return list;
    }
}
