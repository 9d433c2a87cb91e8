package klatch.common;

import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.time.Instant;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import klatch.client.Call;
import klatch.client.Reply;

/** A session's attributes, user and times at one version, as a node has returned them. */
public final class Revision {
    private final Map<String, Object> json;
    private final ByteBuffer trailer;
    private Map<String, Object> wire;

    public Revision(Map<String, Object> json, ByteBuffer trailer) {
        this.json = json;
        this.trailer = trailer;
    }

    /** Returns the session in a reply, which is either the field "session" or the whole body. */
    public static Revision of(Reply reply) {
        Map<String, Object> body = reply.json();
        return new Revision(Reply.object(body.getOrDefault("session", body)), reply.trailer());
    }

    /**
     * Reports whether another request, such as a login, has given the session a new cookie. The browser may have that
     * cookie by now, so the current request's response must not overwrite it, or its version cookie.
     */
    public boolean isReplaced() {
        return json.containsKey("replaced");
    }

    /**
     * For the reply to a save, reports whether the stored session is exactly the request's snapshot plus its writes.
     * That is false if the node has merged the save with another request's changes.
     */
    public boolean continuesSnapshot() {
        return json.get("version").equals(Reply.object(json.get("snapshot")).get("version"));
    }

    public String text(String field) {
        return (String) json.get(field);
    }

    public long number(String field) {
        return Long.parseLong(json.getOrDefault(field, 0).toString());
    }

    public long time(String field) {
        return Instant.parse(text(field)).toEpochMilli();
    }

    /**
     * Returns a lower bound for the time since the session's last request. The exact time is unknown, because the node
     * does not record every request: "lastAccess" may be behind by a tenth of the idle timeout. If the session has no
     * timeout, "lastAccess" may be behind by any amount.
     */
    public long minIdleMillis() {
        long timeout = TimeUnit.SECONDS.toMillis(number("idleSeconds"));
        if (timeout == 0 || isReplaced()) {
            return 0;
        }
        return Math.max(0, System.currentTimeMillis() - time("lastAccess") - timeout / 10);
    }

    /**
     * Returns the attributes exactly as they are stored: each value is JSON, or a ByteBuffer that may be compressed.
     */
    public Map<String, Object> wire() {
        if (wire == null) {
            wire = new HashMap<>(Reply.object(json.get("attributes")));
            wire.replaceAll((name, value) -> decodeBase64(value));
            Reply.object(json.get("binary")).forEach((name, location) -> wire.put(name, slice((List<?>) location)));
        }
        return wire;
    }

    /**
     * Saves memory by sharing values with an earlier version of the session. If an attribute is equal in both versions,
     * this version takes the earlier version's object, so that a large value is in memory only once.
     *
     * @param known the {@link #wire()} of the earlier version
     */
    public void deduplicate(Map<String, Object> known) {
        known.forEach((name, value) -> wire().replace(name, value, value));
    }

    /**
     * Returns the attributes ready to be deserialized, and thus reverses {@link #toWire}. Values are decompressed,
     * hashed names are replaced by the original ones, and each reference to a {@link Group} is replaced by that group.
     * The session's timeout is included as {@link Names#TIMEOUT}.
     */
    public Map<String, Object> attributes() {
        var attributes = new HashMap<>(wire());
        attributes.values().removeIf(Objects::isNull);
        attributes.replaceAll(
                (name, value) -> value instanceof ByteBuffer ? Compression.expand((ByteBuffer) value) : value);
        attributes.replaceAll((name, value) -> resolveGroup(value, attributes));
        attributes.keySet().removeIf(name -> name.startsWith(Names.GROUP));
        restoreNames(attributes);
        long idle = Math.min(number("idleSeconds"), Integer.MAX_VALUE);
        if (idle > 0 || !attributes.containsKey(Names.TIMEOUT)) {
            attributes.put(Names.TIMEOUT, BigDecimal.valueOf(idle));
        }
        return attributes;
    }

    private static void restoreNames(Map<String, Object> attributes) {
        for (String name : List.copyOf(attributes.keySet())) {
            if (name.startsWith(Names.ORIGINAL)) {
                String original = String.valueOf(attributes.remove(name));
                Object value = attributes.remove(Names.accepted(original));
                attributes.put(original, Objects.requireNonNullElse(value, Call.REMOVED));
            }
        }
    }

    private ByteBuffer slice(List<?> location) {
        int offset = ((Number) location.get(0)).intValue();
        byte[] bytes = new byte[((Number) location.get(1)).intValue()];
        trailer.duplicate().position(offset).get(bytes);
        return ByteBuffer.wrap(bytes);
    }

    private static Object decodeBase64(Object value) {
        Object text = tagged(value, "$base64");
        try {
            return text instanceof String ? ByteBuffer.wrap(Base64.getDecoder().decode((String) text)) : value;
        } catch (IllegalArgumentException e) {
            return value; // ordinary JSON, from another client
        }
    }

    /**
     * Returns the {@link Group} that a value refers to, or {@link Call#REMOVED} if the group's stream is missing. A
     * value that refers to no group is returned unchanged.
     */
    public static Object resolveGroup(Object value, Map<String, Object> attributes) {
        Object members = tagged(value, Group.TAG);
        if (!(members instanceof List)) {
            return value;
        }
        List<String> names = ((List<?>) members).stream().map(String::valueOf).collect(Collectors.toList());
        Object stream = attributes.get(Group.streamName(names));
        return stream instanceof ByteBuffer ? new Group(names, (ByteBuffer) stream) : Call.REMOVED;
    }

    /**
     * Returns "7" for the JSON object <code>{"Long":"7"}</code> and the tag "Long". It returns null unless the value is
     * an object whose only member has that name.
     */
    public static Object tagged(Object value, String tag) {
        return value instanceof Map && ((Map<?, ?>) value).size() == 1 ? ((Map<?, ?>) value).get(tag) : null;
    }

    /**
     * Returns encoded values as they are sent to the node: large values are compressed, and a name that the node would
     * refuse is replaced by a hash. Do not call it while synchronized on a session: compression is slow, and the
     * session's other requests would have to wait.
     */
    public static Map<String, Object> toWire(Map<String, Object> values) {
        var wire = new HashMap<String, Object>();
        values.forEach((name, value) -> {
            String accepted = Names.accepted(name);
            wire.put(accepted, value instanceof ByteBuffer ? Compression.compress((ByteBuffer) value) : value);
            if (!accepted.equals(name)) {
                wire.put(Names.ORIGINAL + accepted, value == Call.REMOVED ? value : name);
            }
        });
        return wire;
    }

    /** Returns a copy of a snapshot's attributes, with a save's writes and removals applied. */
    public static Map<String, Object> apply(Map<String, Object> written, Map<String, Object> snapshot) {
        var result = new HashMap<>(snapshot);
        result.putAll(written);
        result.values().removeIf(value -> value == Call.REMOVED);
        return result;
    }
}
