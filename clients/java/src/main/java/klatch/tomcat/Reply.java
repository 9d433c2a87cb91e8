package klatch.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.util.Map;

/** A response of klatch. The trailer follows the JSON, and holds the binary attributes. */
record Reply(int status, String proof, String receipt, Map<String, Object> json, ByteBuffer trailer) {
    static Reply parse(int status, Map<String, String> headers, byte[] body) {
        String type = headers.getOrDefault("content-type", "");
        int end = type.contains("json") ? body.length : 0;
        if (type.equals(Call.MEDIA_TYPE) && body.length > 0) {
            do {
                end++;
            } while (body[end - 1] != '\n');
        }
        Map<String, Object> json = end == 0 ? Map.of() : Json.parse(new String(body, 0, end, UTF_8));
        return new Reply(
                status,
                headers.get("klatch-proof"),
                headers.get("klatch-receipt"),
                json,
                ByteBuffer.wrap(body).position(end).slice());
    }

    boolean isError(String name) {
        return status >= 400 && ("urn:klatch:error:" + name).equals(json.get("type"));
    }

    /** Reports whether klatch has no such session. A 404 alone may come from a wrong address. */
    boolean isGone() {
        return isError("session-gone") || isError("session-corrupt");
    }

    /** Reports whether the call needs a server of the store that is down. */
    boolean isPartialOutage() {
        return isError("store-partial");
    }

    boolean isRetryable() {
        return status == 429 || (status >= 500 && status != 501 && status != 507 && !isGone());
    }

    String describe() {
        return "klatch responded " + status + ": " + json.getOrDefault("detail", "no details");
    }

    /** Returns this reply if it is a success, and otherwise throws KlatchException. */
    Reply orThrow() {
        if (status < 300 || status == 304) {
            return this;
        }
        if (isError("session-locked") || isPartialOutage()) {
            throw new KlatchException(503, describe(), null);
        }
        throw new KlatchException(status == 409 || isGone() ? 409 : 500, describe(), null);
    }

    Snapshot session() {
        return new Snapshot(Json.object(json.getOrDefault("session", json)), trailer);
    }
}
