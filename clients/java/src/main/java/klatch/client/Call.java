package klatch.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.io.entity.ByteArrayEntity;
import org.apache.hc.core5.http.message.BasicClassicHttpRequest;

/**
 * One operation of the HTTP API, such as saving a session. A retry sends the same request again, except for its
 * address, and for how long it lets the node wait for a lock.
 */
public final class Call {
    /** The value of an attribute that a {@link #change} deletes. */
    public static final Object REMOVED = new Object();

    static final String MEDIA_TYPE = "application/vnd.klatch.session";
    /** The type of a body with one line of JSON, followed by the values of a cache. */
    static final String VALUES_TYPE = "application/vnd.klatch.values";

    private static final Pattern WAITING_PATHS = Pattern.compile("/v1/session(s/[^/]+)?/(lock|save|rotate)(\\?.*)?");
    private static final Gson GSON =
            new GsonBuilder().serializeNulls().disableHtmlEscaping().create();

    final String method;
    final String path;
    final Map<String, Object> headers = new LinkedHashMap<>();
    /** The fields of the JSON body, or null if the call has none. */
    Map<String, Object> json;
    /** The attributes that were passed to {@link #change}. {@link MemoryClient} reads them here. */
    Map<String, Object> writes;

    private byte[] body = {};
    private String affinity;
    private boolean write;
    private boolean logout;
    private boolean waits = true;
    private boolean optional;
    private long slackNanos;

    /** Creates a call such as "GET /v1/session". The session's secret may be null. */
    public Call(String methodAndPath, String secret) {
        int space = methodAndPath.indexOf(' ');
        method = methodAndPath.substring(0, space);
        path = methodAndPath.substring(space + 1);
        write = !method.equals("GET");
        affinity = Objects.toString(secret, "");
        header("Accept", MEDIA_TYPE);
        header("Klatch-Session", secret);
    }

    /** Sets a header, unless the value is null. */
    public Call header(String name, Object value) {
        if (value != null) {
            headers.put(name, value);
        }
        return this;
    }

    /** Adds a preference (RFC 7240). A node ignores those that it does not know. */
    public Call prefer(String preference) {
        headers.merge("Prefer", preference, (earlier, added) -> earlier + ", " + added);
        return this;
    }

    /** Asks the node for at least this version of the session, so that a browser sees its own writes. 0 means any. */
    public Call after(long version) {
        return header("Klatch-After", version == 0 ? null : version);
    }

    /**
     * Sets the key that selects the call's preferred node. All application servers prefer the same node for a key, so
     * that node is likely to have the record cached. The default key is the session's secret.
     */
    public Call affinity(String key) {
        affinity = key;
        return this;
    }

    String affinity() {
        return affinity;
    }

    /**
     * Marks a logout or a revocation. It is attempted even in an outage in which other calls fail at once, because the
     * user would otherwise stay logged in.
     */
    public Call logout() {
        logout = true;
        return this;
    }

    boolean isLogout() {
        return logout;
    }

    /**
     * Reports whether the call names a user, or a session by its ID. A node of the wrong cluster would find nothing for
     * it, which the caller would take for a successful revocation.
     */
    boolean namesUserOrId() {
        return path.startsWith("/v1/users/") || path.startsWith("/v1/sessions/");
    }

    /**
     * Marks a POST that often writes nothing, such as a poll, so that it does not count as a write. It can succeed
     * while real writes fail, and {@link Outage} would take that success as a sign that writes work again.
     */
    public Call readOnly() {
        write = false;
        return this;
    }

    boolean isWrite() {
        return write;
    }

    /**
     * Marks a call that the caller can do without, such as a read of a cache. It tries each address at most once, for
     * five seconds in all.
     */
    public Call optional() {
        optional = true;
        return this;
    }

    boolean isOptional() {
        return optional;
    }

    /** Gives each attempt more time for its response, because the node may have to wait for a peer. */
    public Call slack(Duration slack) {
        slackNanos = slack.toNanos();
        return this;
    }

    long slackNanos() {
        return slackNanos;
    }

    /** Makes the call return 423 at once if another request has the lock. */
    public Call withoutWaiting() {
        waits = false;
        return this;
    }

    boolean waitsForLock() {
        return waits && mayWait();
    }

    /** Reports whether this kind of call can be held up by another request's lock: a save, a rotation or a lock. */
    boolean mayWait() {
        return method.equals("POST") && WAITING_PATHS.matcher(path).matches();
    }

    public Call json(Map<String, Object> fields) {
        json = fields;
        body = line(fields);
        return header("Content-Type", "application/json");
    }

    /** Appends the values of a cache to the {@link #json}, whose items have their lengths. */
    public Call values(List<byte[]> values) {
        int length =
                body.length + values.stream().mapToInt(value -> value.length).sum();
        ByteBuffer all = ByteBuffer.allocate(length).put(body);
        values.forEach(all::put);
        body = all.array();
        return header("Content-Type", VALUES_TYPE);
    }

    /** Asks for the values of a cache in the response's {@linkplain Reply#trailer trailer}. */
    public Call acceptValues() {
        return header("Accept", VALUES_TYPE);
    }

    /**
     * Sets the body of a call that creates, saves or rotates a session. "values" has the attributes to write, each as a
     * JSON value, a ByteBuffer or {@link #REMOVED}. "fields" has the body's other JSON fields, such as "user".
     */
    public Call change(Map<String, Object> fields, Map<String, Object> values) {
        return change(fields, values, null);
    }

    /**
     * Sets the body like {@link #change(Map, Map)}, and adds the snapshot against which the node validates the change.
     * The snapshot may be null.
     */
    public Call change(Map<String, Object> fields, Map<String, Object> values, Snapshot snapshot) {
        var trailer = new ByteArrayOutputStream();
        Map<String, Object> all = withValues(fields, values, trailer);
        if (snapshot != null) {
            Map<String, Object> seen = snapshot.fieldsFor(values.keySet());
            all.put("snapshot", snapshot.values == null ? seen : withValues(seen, snapshot.values, trailer));
        }
        json = all;
        writes = values;
        byte[] line = line(all);
        body = ByteBuffer.allocate(line.length + trailer.size())
                .put(line)
                .put(trailer.toByteArray())
                .array();
        header("Idempotency-Key", UUID.randomUUID());
        prefer("return=minimal");
        return header("Content-Type", MEDIA_TYPE);
    }

    /**
     * Returns a copy of the JSON fields, with the attributes ("values") added in the API's form. JSON values go into
     * the field "attributes". Binary values are appended to the trailer, which is the part of the body after the JSON.
     * The field "binary" has the offset and length of each.
     */
    private static Map<String, Object> withValues(
            Map<String, Object> fields, Map<String, Object> values, ByteArrayOutputStream trailer) {
        var removed = new ArrayList<String>();
        var readable = new HashMap<String, Object>();
        var binary = new HashMap<String, Object>();
        values.forEach((name, value) -> {
            if (value == REMOVED) {
                removed.add(name);
            } else if (value instanceof ByteBuffer) {
                byte[] bytes = ((ByteBuffer) value).array();
                binary.put(name, List.of(trailer.size(), bytes.length));
                trailer.writeBytes(bytes);
            } else {
                readable.put(name, value);
            }
        });
        var all = new HashMap<>(fields);
        all.put("attributes", readable);
        all.put("binary", binary);
        if (!removed.isEmpty()) {
            all.put("delete", removed);
        }
        return all;
    }

    /** Returns the request of one attempt. The authorization may be null. */
    ClassicHttpRequest request(Endpoint endpoint, String authorization, long waitNanos) {
        String target = endpoint.pathPrefix + path;
        byte[] content = body;
        long millis = TimeUnit.NANOSECONDS.toMillis(waitNanos);
        String wait = millis > 0 ? millis + "ms" : "0s";
        if (mayWait() && path.split("\\?")[0].endsWith("/lock")) {
            var fields = new HashMap<>(json);
            fields.put("wait", wait);
            content = line(fields);
        } else if (mayWait()) {
            target += (path.contains("?") ? "&wait=" : "?wait=") + wait;
        }
        var request = new BasicClassicHttpRequest(method, null, null, target);
        request.addHeader("Host", endpoint.authority);
        if (endpoint.isLearned()) {
            request.addHeader("Klatch-Member", endpoint.memberId);
        }
        headers.forEach(request::addHeader);
        if (authorization != null) {
            request.addHeader("Authorization", authorization);
        }
        if (!method.equals("GET")) {
            request.addHeader("Content-Length", content.length);
            request.setEntity(new ByteArrayEntity(content, null));
        }
        return request;
    }

    @Override
    public String toString() {
        return method + " " + path;
    }

    private static byte[] line(Map<String, Object> fields) {
        String text = GSON.toJson(fields);
        var line = new StringBuilder(text.length() + 1);
        int copied = 0;
        for (int i = 0; i < text.length(); i++) {
            if (Character.isSurrogate(text.charAt(i))) {
                // Gson does not escape surrogates. Without an escape, the UTF-8 encoder would turn an unpaired one into
                // "?".
                line.append(text, copied, i).append("\\u").append(Integer.toHexString(text.charAt(i)));
                copied = i + 1;
            }
        }
        return line.append(text.substring(copied)).append('\n').toString().getBytes(UTF_8);
    }
}
