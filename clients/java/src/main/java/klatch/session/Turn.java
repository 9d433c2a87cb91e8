package klatch.session;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.regex.Pattern;
import klatch.client.Call;
import klatch.client.Reply;
import klatch.common.Key;

/**
 * One request's turn among the actions of its session, which are its POST, PUT, PATCH and DELETE requests, and
 * its links. The node decides who waits, and no method fails because of a turn. docs/contributing/clients.md has the
 * protocol, under "Turns". This class is thread-safe.
 */
final class Turn {
    private static final Set<String> ACTIONS = Set.of("POST", "PUT", "PATCH", "DELETE");
    private static final String HEADER = "Klatch-Turn";
    private static final String BUSY = "busy";
    private static final int MAX_PATH_LENGTH = 200;
    private static final int MAX_WAITS = 3;
    private static final Pattern VALUES = Pattern.compile("=[^&]*");

    /** Whether the response is about to start or end, so that a save is probably the request's last. */
    volatile boolean responding;

    private final WebRequest request;
    private Engine engine;
    /** The key in the request's cookie. It is null unless the request may take turns, and has looked for its session. */
    private Key key;

    private String action;
    /** Whether the request is a GET, of which only the node knows whether it is a link. */
    private boolean isLink;
    /** What the node has sent with the turn, or null if the request does not hold the turn. */
    private String ticket;

    private boolean ended;

    Turn(WebRequest request) {
        this.request = request;
    }

    /** Notes the session that the request is about to load, and reports whether the request may take its turn. */
    boolean begin(Engine through, Key requested) {
        String method = request.method();
        boolean isGet = "GET".equals(method);
        if (!request.isRequest() || !(isGet || ACTIONS.contains(method)) || requested.secret() == null) {
            return false;
        }
        String query = isGet ? request.query() : null;
        String path = request.path()
                + (query == null ? "" : "?" + VALUES.matcher(query).replaceAll(""));
        String description =
                Long.toHexString(ThreadLocalRandom.current().nextLong()) + " " + method + " " + encode(path);
        synchronized (this) {
            if (!isFor(requested)) {
                giveBack(); // a browser may send several session cookies
                engine = through;
                key = requested;
                action = description;
                isLink = isGet;
            }
        }
        return true;
    }

    private static String encode(String path) {
        var encoded = new StringBuilder(path.startsWith("/") ? "" : "/");
        for (byte b : path.getBytes(UTF_8)) {
            if (encoded.length() + 3 > MAX_PATH_LENGTH) {
                break;
            }
            if (b > ' ' && b <= '~') {
                encoded.append((char) b);
            } else {
                encoded.append(String.format("%%%02X", b));
            }
        }
        return encoded.toString();
    }

    synchronized boolean isFor(Key session) {
        return key != null && key.equals(session) && session.secret() != null;
    }

    synchronized boolean isActionOn(Key session) {
        return !isLink && isFor(session);
    }

    /** Makes a call name the request. A load then asks for the turn, and the node protects what an action saves. */
    synchronized Call name(Call call) {
        return name(call, null, action);
    }

    private Call name(Call call, String state, String description) {
        return isLink
                ? call.header(HEADER, (state == null ? "none" : state) + " " + description)
                : call.header("Klatch-Action", description).header(HEADER, state);
    }

    /** Makes a save or a deletion name the request, and adds the ticket if the request holds the turn. */
    synchronized Call addTo(Call write) {
        return name(write, ticket != null && responding ? ticket + ";end" : ticket, action);
    }

    static boolean isBusy(Reply load) {
        return BUSY.equals(load.turn());
    }

    /**
     * Repeats a load whose reply was {@linkplain #isBusy busy}, once the action has its turn. Returns the reply with
     * which the request goes on. That is the first one if the session is unchanged or has ended, or if the wait fails.
     */
    Reply await(Call load, Reply first) {
        synchronized (this) {
            name(load, "wait", action).header("Klatch-Proof", first.proof()).header("If-None-Match", first.etag());
        }
        Reply second = request.awaitTurn(() -> {
            Reply reply = first;
            for (int waits = 0; waits < MAX_WAITS && reply != null && isBusy(reply); waits++) {
                reply = request.sendWithCheck(load, true, engine.client()::awaitTurn);
            }
            return reply;
        });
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
            String description = action + " " + encode(request.route());
            Call call = name(RemoteSession.callTo(key, "DELETE", "/turn"), ticket, description);
            ticket = null;
            engine.client().sendInBackground(call);
        }
    }
}
