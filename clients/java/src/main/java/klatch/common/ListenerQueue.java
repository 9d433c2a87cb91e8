package klatch.common;

import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Stream;
import klatch.client.Call;
import klatch.client.KlatchException;
import klatch.client.Reply;

/**
 * The cluster's queue of an application's ended sessions, for which the application's session listeners must run. A
 * server first claims sessions from the queue, which hides them from other servers for a minute. It then runs the
 * listeners, and acknowledges each claim, which takes the session off the queue. docs/reference/http-api.md has the
 * details, under "Listeners". This class is thread-safe.
 */
public final class ListenerQueue {
    /** The most session IDs that one call of {@link #claim} may name. */
    public static final int MAX_IDS = 1000;

    public final String name;
    private final String path;
    private final Function<Call, Reply> send;
    private final Consumer<KlatchException> onFailure;

    public ListenerQueue(Function<Call, Reply> send, String name, Consumer<KlatchException> onFailure) {
        this.send = send;
        this.name = name;
        this.onFailure = onFailure;
        path = "/v1/listeners/" + name + "/claims";
    }

    /** Takes a session off the queue without calling the listeners. */
    public void dismiss(Key key) {
        try {
            claimsOf(claim(Map.of("sessions", List.of(key.id()))))
                    .forEach(claim -> acknowledge((String) claim.get("receipt")));
        } catch (KlatchException e) {
            onFailure.accept(e);
        }
    }

    /**
     * Confirms that the listeners have run for a claimed session, which takes it off the queue. The receipt is the
     * token that the node has sent with the claim. If this call fails, the node delivers the session again later, so
     * the listeners may run twice.
     */
    public void acknowledge(String receipt) {
        try {
            send.apply(new Call("DELETE " + path + "/" + receipt, null).affinity(name))
                    .orThrow();
        } catch (KlatchException e) {
            onFailure.accept(e);
        }
    }

    /** Claims the ended sessions that are waiting, and returns the node's reply. {@link #claimsOf} lists its claims. */
    public Map<String, Object> claim(Map<String, Object> body) {
        var call = new Call("POST " + path, null).json(body).affinity(name).readOnly();
        return send.apply(call).orThrow().json();
    }

    public static Stream<Map<String, Object>> claimsOf(Map<String, Object> batch) {
        return ((List<?>) batch.get("claims")).stream().map(Reply::object);
    }
}
