package klatch.session;

import java.util.function.Function;
import java.util.function.Supplier;
import klatch.client.CacheHook;
import klatch.client.Call;
import klatch.client.Reply;
import klatch.client.Snapshot;

/**
 * The HTTP request for which a {@link RemoteSession} works. Each framework has a subclass. A plain WebRequest stands
 * for work outside the session's own requests, as when a job or an administrator changes the session.
 */
public class WebRequest {
    public final Credentials credentials = new Credentials();

    final Turn turn = new Turn(this);

    /** Returns the request's method, or null outside requests. */
    public String method() {
        return null;
    }

    /** Returns the request's path within the application, without the query. */
    public String path() {
        return "";
    }

    /** Returns the request's query, or null. */
    public String query() {
        return null;
    }

    /** Returns the framework's pattern for the request, such as "/cart/{id}", or else its path. */
    public String route() {
        return path();
    }

    /** Returns an attribute of the request, or null. */
    protected Object attribute(String name) {
        return null;
    }

    /** Sends a call that reads the session, and lets it carry the check of the application's caches. */
    final Reply sendWithCheck(Call call, boolean locks, Function<Call, Reply> sender) {
        Object hook = attribute(CacheHook.ATTRIBUTE);
        if (hook instanceof CacheHook) {
            return ((CacheHook) hook).send(call, locks, sender);
        }
        Reply reply = sender.apply(call);
        if (hook instanceof Runnable && locks && CacheHook.isGrant(reply)) {
            ((Runnable) hook).run();
        }
        return reply;
    }

    public final boolean isRequest() {
        return method() != null;
    }

    /** Reports whether it is too late to respond with an error. */
    public boolean isCommitted() {
        return false;
    }

    /** Adds the request's framework, method and route to a snapshot, so that the node can name them in a conflict. */
    public Snapshot describe(Snapshot snapshot) {
        return snapshot;
    }

    /** Reports whether the server limits how many requests wait for others, so that {@link #await} may refuse. */
    public boolean limitsWaiting() {
        return false;
    }

    /** Makes a call that waits for another request. If too many requests are waiting, it returns the refusal. */
    public Reply await(Supplier<Reply> call, Reply refusal) {
        return call.get();
    }

    /** Makes a call that waits for the request's turn. If too many requests are waiting, it returns null at once. */
    public Reply awaitTurn(Supplier<Reply> call) {
        return call.get();
    }

    /** Notes that the response is about to start or end, so that the next save also ends the request's turn. */
    public final void beforeResponse() {
        turn.responding = true;
    }

    /**
     * Lets the session's next action go on. Call it after the save that {@link #beforeResponse} has announced, and
     * when the request ends, however it ends. It does not block.
     */
    public final void endTurn() {
        turn.end();
    }
}
