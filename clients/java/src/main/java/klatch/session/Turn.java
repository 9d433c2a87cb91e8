package klatch.session;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Set;
import java.util.UUID;
import klatch.client.Call;
import klatch.client.Reply;
import klatch.common.Key;

/**
 * One request's turn among the actions of its session, which are its POST, PUT, PATCH and DELETE requests. The node
 * decides who waits, and no method fails because of a turn. docs/contributing/clients.md has the protocol, under
 * "Turns". This class is thread-safe.
 */
final class Turn {
    private static final Set<String> ACTIONS = Set.of("POST", "PUT", "PATCH", "DELETE");
    private static final String HEADER = "Klatch-Turn";
    private static final String BUSY = "busy";
    private static final int MAX_PATH_LENGTH = 200;

    /** Whether the response is about to start or end, so that a save is probably the request's last. */
    volatile boolean responding;

    private final WebRequest request;
    private Engine engine;
    /** The key in the request's cookie. It is null unless the request is an action that has looked for its session. */
    private Key key;

    private String action;
    /** What the node has sent with the turn, or null if the request does not hold the turn. */
    private String ticket;

    private boolean ended;

    Turn(WebRequest request) {
        this.request = request;
    }

    /** Notes the session that the request is about to load, and reports whether the request is an action. */
    boolean begin(Engine through, Key requested) {
        if (!request.isRequest() || !ACTIONS.contains(request.method()) || requested.secret() == null) {
            return false;
        }
        String description = UUID.randomUUID() + " " + request.method() + " " + encode(request.path());
        synchronized (this) {
            if (!isFor(requested)) {
                giveBack(); // a browser may send several session cookies
                engine = through;
                key = requested;
                action = description;
            }
        }
        return true;
    }

    private static String encode(String path) {
        var encoded = new StringBuilder(path.startsWith("/") ? "" : "/");
        for (byte b : path.getBytes(UTF_8)) {
            String next = b > ' ' && b <= '~' ? Character.toString(b) : String.format("%%%02X", b);
            if (encoded.length() + next.length() > MAX_PATH_LENGTH) {
                break;
            }
            encoded.append(next);
        }
        return encoded.toString();
    }

    synchronized boolean isFor(Key session) {
        return key != null && key.equals(session) && session.secret() != null;
    }

    /** Makes a call name the action. A load then asks for the turn, and the node protects what a save changes. */
    synchronized Call name(Call call) {
        return call.header("Klatch-Action", action);
    }

    /** Makes a save or a deletion name the action, and adds the ticket if the request holds the turn. */
    synchronized Call addTo(Call write) {
        return name(write).header(HEADER, ticket != null && responding ? ticket + ";end" : ticket);
    }

    static boolean isBusy(Reply load) {
        return BUSY.equals(load.turn());
    }

    /**
     * Repeats a load whose reply was {@linkplain #isBusy busy}, once the action has its turn. Returns the reply with
     * which the request goes on. That is the first one if the session is unchanged or has ended, or if the wait fails.
     */
    Reply await(Call load, Reply first) {
        load.header(HEADER, "wait").header("Klatch-Proof", first.proof()).header("If-None-Match", first.etag());
        Reply second = request.awaitTurn(() -> request.sendWithCheck(load, true, engine.client()::awaitTurn));
        if (second == null) {
            return first;
        }
        update(second);
        return second.status() == 200 ? second : first;
    }

    /** Notes whether the request holds the turn after a call that has named the action. An error changes nothing. */
    synchronized void update(Reply reply) {
        if (reply.status() < 400 && !isBusy(reply)) {
            ticket = reply.turn();
        }
        if (ended) {
            giveBack();
        }
    }

    /** Returns the turn, and any that a load in flight still gets. */
    synchronized void end() {
        ended = true;
        giveBack();
    }

    /** Returns the turn in the background, if the request holds it. */
    synchronized void giveBack() {
        if (ticket != null) {
            Call call = name(RemoteSession.callTo(key, "DELETE", "/turn")).header(HEADER, ticket);
            ticket = null;
            engine.client().sendInBackground(call);
        }
    }
}
