package klatch.tomcat;

import jakarta.servlet.http.HttpSessionAttributeListener;
import jakarta.servlet.http.HttpSessionListener;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.apache.catalina.Context;

/** Calls the application's listeners for the sessions that klatch has ended. klatch gives each to one server. */
final class Listeners {
    /** How often to poll without any sign of listeners. A server that has since died may have stored one. */
    private static final long QUIET_NANOS = TimeUnit.MINUTES.toNanos(10);
    /** How long one poll may keep Tomcat's background thread. */
    private static final long POLL_NANOS = TimeUnit.SECONDS.toNanos(10);

    private final KlatchManager manager;
    private final String name;
    private final String path;
    private volatile boolean subscribed;
    private long lastPoll = System.nanoTime() - QUIET_NANOS;

    Listeners(KlatchManager manager, String name) {
        this.manager = manager;
        this.name = name;
        this.path = "/v1/listeners/" + name + "/claims";
    }

    /** Reports whether the application listens to all sessions. Tomcat's WebSocket listener is always there. */
    boolean areDeclared() {
        Context context = manager.getContext();
        return Stream.of(context.getApplicationLifecycleListeners(), context.getApplicationEventListeners())
                .filter(Objects::nonNull)
                .flatMap(Arrays::stream)
                .filter(listener -> !listener.getClass().getName().startsWith("org.apache.tomcat.websocket."))
                .anyMatch(listener ->
                        listener instanceof HttpSessionListener || listener instanceof HttpSessionAttributeListener);
    }

    /** Starts regular polling, and returns the name of the application's queue. */
    String subscribe() {
        subscribed = true;
        return name;
    }

    void poll() {
        boolean expected = subscribed || areDeclared();
        if (!expected && System.nanoTime() - lastPoll < QUIET_NANOS) {
            return;
        }
        lastPoll = System.nanoTime();
        try {
            Map<String, Object> batch;
            do {
                batch = manager.client
                        .send(new Call("POST " + path, null).affinity(name).readOnly())
                        .orThrow()
                        .json();
                for (Object item : (List<?>) batch.get("claims")) {
                    Map<String, Object> claim = Reply.object(item);
                    deliver(new Snapshot(Reply.object(claim.get("session")), null));
                    acknowledge((String) claim.get("receipt"));
                }
            } while (batch.get("more").equals(true) && System.nanoTime() - lastPoll < POLL_NANOS);
        } catch (KlatchException e) {
            if (expected && !e.isLogged()) {
                manager.getContext().getLogger().warn("Cannot receive ended sessions. " + e.getMessage());
            }
        }
    }

    /** Only logs a failure, because the logout itself has succeeded. */
    void tryAcknowledge(String receipt) {
        try {
            acknowledge(receipt);
        } catch (KlatchException e) {
            manager.getContext().getLogger().warn("A session's listeners may run again. " + e.getMessage());
        }
    }

    private void acknowledge(String receipt) {
        manager.client
                .send(new Call("DELETE " + path + "/" + receipt, null).affinity(name))
                .orThrow();
    }

    private void deliver(Snapshot last) {
        String id = last.text("id");
        var session = new KlatchSession(manager, new Key(id, null, id));
        View view = session.view();
        view.storedKey = null;
        session.refresh(view.state, last, 0);
        try {
            session.expire();
        } catch (RuntimeException e) {
            manager.getContext().getLogger().error("A listener failed for session " + id, e);
        }
    }
}
