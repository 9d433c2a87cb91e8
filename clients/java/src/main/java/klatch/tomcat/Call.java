package klatch.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;

/** A request to klatch. Every attempt sends the same bytes. */
final class Call {
    static final String MEDIA_TYPE = "application/vnd.klatch.session";

    final StringBuilder head = new StringBuilder(512);
    byte[] body = {};
    /** Selects the first node, so that all servers use the one that has cached the session. */
    int affinity;
    /** How long klatch may wait for a lock, which does not count against the timeouts. */
    int waitMillis;

    Call(String methodAndPath, String secret) {
        head.append(methodAndPath).append(" HTTP/1.1\r\n");
        header("Accept", MEDIA_TYPE);
        header("Klatch-Session", secret);
        affinity = secret == null ? 0 : secret.chars().sum();
    }

    /** Adds a header, unless the value is null. */
    Call header(String name, Object value) {
        if (value != null) {
            head.append(name).append(": ").append(value).append("\r\n");
        }
        return this;
    }

    Call after(long version) {
        return header("Klatch-After", version == 0 ? null : version);
    }

    Call json(Map<String, Object> fields) {
        body = line(fields);
        return header("Content-Type", "application/json");
    }

    /** Sets the body of a create, save or rotate. The values are encoded, or {@link Attribute#REMOVED}. */
    Call change(Map<String, Object> fields, Map<String, Object> values) {
        var removed = new ArrayList<String>();
        var readable = new HashMap<String, Object>();
        var binary = new HashMap<String, Object>();
        var trailer = new ByteArrayOutputStream();
        values.forEach((name, value) -> {
            if (value == Attribute.REMOVED) {
                removed.add(name);
            } else if (value instanceof ByteBuffer bytes) {
                binary.put(name, List.of(trailer.size(), bytes.capacity()));
                trailer.writeBytes(bytes.array());
            } else {
                readable.put(name, value);
            }
        });
        var all = new HashMap<>(fields);
        all.putAll(Map.of("delete", removed, "attributes", readable, "binary", binary));
        byte[] line = line(all);
        body = ByteBuffer.allocate(line.length + trailer.size())
                .put(line)
                .put(trailer.toByteArray())
                .array();
        header("Idempotency-Key", UUID.randomUUID());
        header("Prefer", "return=minimal");
        return header("Content-Type", MEDIA_TYPE);
    }

    private static byte[] line(Map<String, Object> fields) {
        return Json.write(new StringBuilder(), fields).append('\n').toString().getBytes(UTF_8);
    }
}
