package klatch.client;

import java.lang.System.Logger.Level;
import java.net.URLDecoder;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.Base64;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/**
 * A stand-in for a cluster, so that an application's tests need no node. It serves the calls of Spring Session's
 * repositories. Session locks work. But it detects no conflicts, so all saves merge, and it never tells listeners that
 * a session has ended.
 */
public final class MemoryClient extends Client {
    private static final Duration MAX_LOCK_WAIT = Duration.ofSeconds(13);
    private static final Pattern SESSION_PATH =
            Pattern.compile("/v1/session(s/(?<id>[\\w-]+))?(/(?<action>\\w+))?(\\?.*)?");
    private static final Pattern USER_PATH = Pattern.compile("/v1/users/([^/]+)/sessions(\\?.*)?");
    private static final Pattern DOCUMENT_PATH = Pattern.compile("/v1/documents/([^/?]+)(\\?.*)?");

    private final UnaryOperator<String> idOfSecret;
    /** The sessions by their ID, oldest first. */
    private final Map<String, Session> sessions = new LinkedHashMap<>();

    /** The documents by their name. They never expire. */
    private final Map<String, Map<String, Object>> documents = new HashMap<>();

    private long lastVersion;

    private static final class Session {
        final Map<String, Object> attributes = new HashMap<>();
        final Instant created = Instant.now();
        Instant lastAccess = created;
        String id;
        String user = "";
        long version;
        /** Zero if the session has no timeout. */
        long idleSeconds;
        /** Null unless the session is locked. */
        String lockToken;

        boolean isExpired() {
            return idleSeconds > 0 && lastAccess.plusSeconds(idleSeconds).isBefore(Instant.now());
        }

        Map<String, Object> toJson() {
            return Map.of(
                    "id", id,
                    "user", user,
                    "version", version,
                    "idleSeconds", idleSeconds,
                    "created", created.toString(),
                    "lastAccess", lastAccess.toString(),
                    "attributes", Map.copyOf(attributes));
        }
    }

    /**
     * Creates an empty store. idOfSecret is the hash function with which a node derives a session's ID from its secret.
     */
    public MemoryClient(UnaryOperator<String> idOfSecret, Log logger) {
        super(new ClientSettings(), logger, Timing.DEFAULT);
        this.idOfSecret = idOfSecret;
        logger.write(Level.WARNING, "klatch: sessions are in this process's memory, which is only fit for tests", null);
    }

    @Override
    public boolean isAvailable() {
        return true;
    }

    @Override
    public synchronized Reply send(Call call) {
        sessions.values().removeIf(Session::isExpired);
        notifyAll(); // the call may release a lock
        Matcher session = SESSION_PATH.matcher(call.path);
        if (session.matches()) {
            String secret = (String) call.headers.get("Klatch-Session");
            String id = session.group("id") == null ? idOfSecret.apply(secret) : session.group("id");
            return serveSession(call, Objects.toString(session.group("action"), "session"), id);
        }
        if (call.path.equals("/v1/sessions")) {
            return save(new Session(), call);
        }
        Matcher user = USER_PATH.matcher(call.path);
        if (user.matches()) {
            String name = URLDecoder.decode(user.group(1), StandardCharsets.UTF_8);
            if (call.method.equals("DELETE")) {
                sessions.values().removeIf(revoked -> revoked.user.equals(name));
            }
            return list(name);
        }
        Matcher document = DOCUMENT_PATH.matcher(call.path);
        if (document.matches()) {
            return serveDocument(call, document.group(1));
        }
        if (call.path.startsWith("/v1/listeners/")) {
            return success(Map.of("claims", List.of(), "gone", List.of(), "more", false));
        }
        throw unsupported(call);
    }

    private Reply serveSession(Call call, String action, String id) {
        Session session = sessions.get(id);
        if (action.equals("rotate") && Boolean.TRUE.equals(call.json.get("clear"))) {
            // A rotation with "clear" is a login that replaces the browser's session with a new one. It must succeed
            // even if the old session is gone.
            sessions.remove(id);
            return save(new Session(), call);
        }
        if (session == null) {
            return failure(404, "session-gone");
        }
        if (!call.path.contains("passive")) {
            session.lastAccess = Instant.now();
        }
        switch (call.method + " " + action) {
            case "GET session":
            case "PUT lock":
                return success(session.toJson());
            case "DELETE session":
                sessions.remove(id);
                return success(Map.of());
            case "POST save":
            case "POST rotate":
                return save(session, call);
            case "POST lock":
                return lock(session, id);
            case "DELETE lock":
                unlock(session, call);
                return success(Map.of());
            default:
                throw unsupported(call);
        }
    }

    private Reply save(Session session, Call call) {
        Map<String, Object> fields = call.json;
        if (Reply.object(fields.get("snapshot")).containsKey("dryRun")) {
            return success(Map.of("keep", List.copyOf(call.writes.keySet())));
        }
        if (fields.containsKey("secret")) {
            sessions.remove(session.id);
            session.id = idOfSecret.apply((String) fields.get("secret"));
            sessions.put(session.id, session);
        }
        call.writes.forEach((name, value) -> session.attributes.compute(name, (same, old) -> toJson(value)));
        session.user = (String) fields.getOrDefault("user", session.user);
        String idle = (String) fields.get("idle");
        if (idle != null) {
            session.idleSeconds = idle.equals("never") ? 0 : Long.parseLong(idle.replace("s", ""));
        }
        session.version = ++lastVersion;
        if (call.path.endsWith("?release")) {
            unlock(session, call);
        }
        return success(session.toJson());
    }

    /** Returns null for a removal. */
    private static Object toJson(Object value) {
        if (value instanceof ByteBuffer) {
            return Map.of("$base64", Base64.getEncoder().encodeToString(((ByteBuffer) value).array()));
        }
        return value == Call.REMOVED ? null : value;
    }

    private Reply lock(Session session, String id) {
        long deadline = System.nanoTime() + MAX_LOCK_WAIT.toNanos();
        while (sessions.containsKey(id) && session.lockToken != null) {
            long remaining = deadline - System.nanoTime();
            if (remaining <= 0) {
                return failure(423, "session-locked");
            }
            try {
                TimeUnit.NANOSECONDS.timedWait(this, remaining);
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                return failure(423, "session-locked");
            }
        }
        if (!sessions.containsKey(id)) {
            return failure(404, "session-gone");
        }
        session.lockToken = UUID.randomUUID().toString();
        return success(Map.of("token", session.lockToken, "session", session.toJson()));
    }

    private static void unlock(Session session, Call call) {
        if (Objects.equals(session.lockToken, call.headers.get("Klatch-Lock"))) {
            session.lockToken = null;
        }
    }

    private Reply list(String user) {
        List<?> found = sessions.values().stream()
                .filter(session -> session.user.equals(user))
                .map(Session::toJson)
                .collect(Collectors.toList());
        return success(Map.of("sessions", found));
    }

    /**
     * Serves /v1/documents, the API's named JSON values. An OpenID Connect login stores the user's name there, so that
     * a back-channel logout can look it up.
     */
    private Reply serveDocument(Call call, String name) {
        if (call.method.equals("PUT")) {
            documents.put(name, call.json);
        }
        return documents.containsKey(name) ? success(documents.get(name)) : failure(404, "document-gone");
    }

    private static Reply success(Map<String, Object> json) {
        return new Reply(200, json);
    }

    private static Reply failure(int status, String type) {
        return new Reply(status, Map.of("type", "urn:klatch:error:" + type, "detail", type));
    }

    private static KlatchException unsupported(Call call) {
        return new KlatchException(500, call.method + " " + call.path + " needs a klatch node", null);
    }
}
