package klatch.tomcat;

import java.nio.ByteBuffer;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** One version of a session, as klatch returned it. */
record Snapshot(Map<String, Object> json, ByteBuffer trailer) {
    String text(String field) {
        return (String) json.get(field);
    }

    long number(String field) {
        return Long.parseLong(json.getOrDefault(field, 0).toString());
    }

    long time(String field) {
        return Instant.parse(text(field)).toEpochMilli();
    }

    /** Returns the attributes, as encoded by {@link Codec}. */
    Map<String, Object> attributes() {
        var attributes = new HashMap<>(Reply.object(json.get("attributes")));
        Reply.object(json.get("binary")).forEach((name, location) -> {
            var offset = (Number) ((List<?>) location).get(0);
            var length = (Number) ((List<?>) location).get(1);
            byte[] bytes = new byte[length.intValue()];
            trailer.get(offset.intValue(), bytes);
            attributes.put(name, ByteBuffer.wrap(bytes));
        });
        return attributes;
    }
}
