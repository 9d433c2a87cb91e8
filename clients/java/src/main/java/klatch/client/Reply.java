package klatch.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.GsonBuilder;
import com.google.gson.JsonParseException;
import com.google.gson.ToNumberPolicy;
import com.google.gson.TypeAdapter;
import com.google.gson.stream.JsonReader;
import java.io.IOException;
import java.io.StringReader;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.Header;

/** A response of klatch. Its JSON consists of Map, List, String, BigDecimal, Boolean and null. */
public final class Reply {
    /** The header of a carried check, in a call and in its response. */
    public static final String CACHE_CHECK = "Klatch-Cache-Check";

    private static final TypeAdapter<Object> JSON = new GsonBuilder()
            .setObjectToNumberStrategy(ToNumberPolicy.BIG_DECIMAL)
            .create()
            .getAdapter(Object.class);
    /**
     * The limit on a response's body. No node sends this much. But a learned address may belong to another service,
     * whose response might never end.
     */
    private static final int MAX_BYTES = 64 << 20;

    private final int status;
    private final String node;
    private final String proof;
    private final String receipt;
    private final String etag;
    private final String turn;
    private final String cacheCheck;
    private final Map<String, Object> json;
    /** Whether the status is 2xx, but the body is not klatch's JSON, as with a proxy's maintenance page. */
    private final boolean lacksJson;
    /** What follows the JSON: the binary attributes, or the values of a cache. */
    private final ByteBuffer trailer;

    /** Reads the whole body. It throws IOException if that is incomplete or malformed. */
    Reply(ClassicHttpResponse response) throws IOException {
        status = response.getCode();
        node = header(response, "Klatch-Node");
        proof = header(response, "Klatch-Proof");
        etag = header(response, "ETag");
        turn = header(response, "Klatch-Turn");
        cacheCheck = header(response, CACHE_CHECK);
        receipt = header(response, "Klatch-Receipt");
        byte[] body = response.getEntity() == null
                ? new byte[0]
                : response.getEntity().getContent().readNBytes(MAX_BYTES);
        if (status < 200 || body.length == MAX_BYTES) {
            throw new IOException("not a response of klatch");
        }
        int end = jsonLength(Objects.toString(header(response, "Content-Type"), ""), body);
        lacksJson = end == 0 && status < 300 && response.getEntity() != null && etag == null;
        json = end == 0 ? Map.of() : parse(new String(body, 0, end, UTF_8));
        trailer = ByteBuffer.wrap(body).position(end).slice();
    }

    /** Creates a reply without headers, for {@link MemoryClient}. */
    Reply(int status, Map<String, Object> json) {
        this.status = status;
        this.json = json;
        node = null;
        proof = null;
        receipt = null;
        etag = null;
        turn = null;
        cacheCheck = null;
        lacksJson = false;
        trailer = ByteBuffer.allocate(0);
    }

    private static String header(ClassicHttpResponse response, String name) {
        Header header = response.getFirstHeader(name);
        return header == null ? null : header.getValue();
    }

    private static int jsonLength(String type, byte[] body) {
        if (!type.equals(Call.MEDIA_TYPE) && !type.equals(Call.VALUES_TYPE)) {
            return type.contains("json") ? body.length : 0;
        }
        for (int i = 0; i < body.length; i++) {
            if (body[i] == '\n') {
                return i + 1;
            }
        }
        return body.length;
    }

    static Map<String, Object> parse(String text) throws IOException {
        var reader = new JsonReader(new StringReader(text));
        reader.setNestingLimit(Integer.MAX_VALUE); // the node limits it, and this parser does not recurse
        try {
            return object(JSON.read(reader));
        } catch (JsonParseException | ClassCastException e) {
            throw new IOException("the response is not a JSON object", e);
        }
    }

    /** Casts a JSON value to an object. A missing one is empty. */
    @SuppressWarnings("unchecked")
    public static Map<String, Object> object(Object value) {
        return value == null ? Map.of() : (Map<String, Object>) value;
    }

    public int status() {
        return status;
    }

    /** Returns the name of the node that has responded, or null. A probe's response has it in the body. */
    String node() {
        return node != null ? node : Objects.toString(json.get("node"), null);
    }

    public String proof() {
        return proof;
    }

    public String etag() {
        return etag;
    }

    public String turn() {
        return turn;
    }

    public String cacheCheck() {
        return cacheCheck;
    }

    public String receipt() {
        return receipt;
    }

    public Map<String, Object> json() {
        return json;
    }

    public ByteBuffer trailer() {
        return trailer;
    }

    public boolean isError(String name) {
        return status >= 400 && ("urn:klatch:error:" + name).equals(json.get("type"));
    }

    /**
     * Reports whether the cluster has no such session. The status 404 is not enough for that: a proxy with a wrong path
     * would send it too, and would then log every user out.
     */
    public boolean isGone() {
        return isError("session-gone") || isError("session-corrupt");
    }

    /**
     * Reports whether another request has saved first. The save must then be repeated with the content of its
     * {@link Snapshot}, so that the node can look for conflicts.
     */
    public boolean isOutdated() {
        return isError("snapshot-outdated");
    }

    /**
     * Reports whether the node has refused a save because of a conflict. The web request must then fail, unless
     * {@link #isLostPage} is true too.
     */
    public boolean isRefused() {
        return isError("conflict");
    }

    /**
     * Reports whether a save has lost a conflict, but the browser still gets the application's response. That is the
     * usual outcome for a GET or HEAD that loses.
     */
    public boolean isDropped() {
        return "dropped".equals(json.get("outcome"));
    }

    /**
     * Reports whether a save was dropped entirely. A save by attribute, as for Spring Session, can also be dropped in
     * part, and {@link #keeps} then says which attributes were saved.
     */
    public boolean isDroppedWhole() {
        return isDropped() && !json.containsKey("keep");
    }

    /**
     * Reports whether the node lists an attribute under "keep". After a dry run, those are the attributes that it would
     * write. After a save that was dropped in part, they are the ones that it has written.
     */
    public boolean keeps(String name) {
        return ((List<?>) json.getOrDefault("keep", List.of())).contains(name);
    }

    /**
     * Reports whether a save has lost to another request's login, logout or lock, and has stored nothing. The response
     * is still served, because its request is a GET or HEAD, has failed anyway, or has set only a CSRF token. But it
     * must not set or delete the session's cookies, because that could replace those of a concurrent login.
     */
    public boolean isLostPage() {
        return status >= 400 && isDropped();
    }

    /** Reports whether a logout could not be saved, and has succeeded by ending the session instead. */
    public boolean hasEndedSession() {
        return "ended".equals(json.get("outcome"));
    }

    /** Reports whether another request has the session's lock. */
    public boolean isLocked() {
        return isError("session-locked");
    }

    /**
     * Returns the node's description of a conflict, or null if the save had none. It belongs in the
     * {@link ConflictLog}.
     */
    public String warning() {
        return (String) json.get("warning");
    }

    /** Returns the value that the web request's next save must send as "snapshot.version", or 0 if there is none. */
    public long snapshotVersion() {
        return Long.parseLong(object(json.getOrDefault("snapshot", json))
                .getOrDefault("version", 0)
                .toString());
    }

    /**
     * Returns the session's version after this save, or 0 if the reply has none. The web request's next save sends it
     * as "snapshot.saved".
     */
    public long savedVersion() {
        Object saved =
                json.containsKey("snapshot") ? object(json.get("snapshot")).get("saved") : json.get("version");
        return saved == null ? 0 : Long.parseLong(saved.toString());
    }

    /** Reports whether the call needs a server of the store that is down. */
    boolean isPartialOutage() {
        return isError("store-partial");
    }

    /** Reports whether every node would refuse the call. */
    boolean isClusterWide() {
        return Boolean.TRUE.equals(json.get("clusterWide"));
    }

    /** Reports whether the node works, and may serve the call a little later. */
    boolean isBusy() {
        return !isClusterWide() && (status == 429 || isError("overloaded") || isError("request-running"));
    }

    /** Reports whether the node has a fault that another one may not have. */
    boolean blamesNode() {
        return lacksJson || (isUnavailable() && !isClusterWide() && !isPartialOutage() && !isBusy());
    }

    /** Reports whether the node refuses the token or the host. */
    boolean isDenied() {
        return status == 401 || status == 403 || status == 421;
    }

    /** Reports whether the error is about the cluster or the settings, and not about this one session. */
    boolean isFailure() {
        return isUnavailable() || isDenied() || status == 507;
    }

    private boolean isUnavailable() {
        return status == 429 || (status >= 500 && status != 501 && status != 507 && !isGone());
    }

    public String describe() {
        return "klatch responded " + status + ": " + json.getOrDefault("detail", "no details");
    }

    /** Returns this reply if it is a success, and otherwise throws KlatchException. */
    public Reply orThrow() {
        if (status < 300 || status == 304) {
            return this;
        }
        if (isUnavailable()) { // the node's detail may name its peers, or the store's servers
            throw KlatchException.outage("klatch responded " + status, describe());
        }
        if (isFailure()) {
            throw KlatchException.logged(500, describe());
        }
        if (warning() != null) {
            throw KlatchException.logged(statusForBrowser(), describe());
        }
        throw new KlatchException(statusForBrowser(), describe(), null);
    }

    private int statusForBrowser() {
        if (isLocked()) {
            return 503;
        }
        return status == 409 || isGone() ? 409 : 500;
    }
}
