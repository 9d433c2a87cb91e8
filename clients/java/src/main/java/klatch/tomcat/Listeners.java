package klatch.tomcat;

import jakarta.servlet.http.HttpSessionAttributeListener;
import jakarta.servlet.http.HttpSessionListener;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.common.Key;
import klatch.common.ListenerQueue;
import klatch.common.Revision;
import org.apache.catalina.Context;

/**
 * Finds the sessions that have ended without invalidate(), as by a timeout, and calls the application's listeners.
 * klatch puts each such session in a queue that all the application's servers poll, and gives it to the one server that
 * claims it.
 *
 * <p>The listeners should run on a server that has the session in memory, because they often clean up a registry in
 * that JVM. So each server asks by ID for the sessions that it has in memory. It claims any other session only after a
 * delay, which gives the servers that have that session a head start.
 */
final class Listeners {
    /**
     * How often to poll klatch for ended sessions if the application declares no listener, and this server has seen no
     * session with one. Polling is still needed, because another server may have stored a session with an
     * HttpSessionBindingListener, and crashed since.
     */
    private static final long QUIET_NANOS = TimeUnit.MINUTES.toNanos(10);
    /** How long one poll may occupy Tomcat's background thread with the sessions of other servers. */
    private static final long POLL_NANOS = TimeUnit.SECONDS.toNanos(3);

    /**
     * How long an ended session is left to the servers that have it in memory. They check every ten seconds, when
     * Tomcat's background thread runs.
     */
    volatile String headStart = "15s";

    final ListenerQueue queue;
    private final KlatchManager manager;
    private volatile boolean subscribed;
    private long lastPoll = System.nanoTime() - QUIET_NANOS;
    /**
     * The index of the last session that {@link #poll} has checked for a revocation. The next poll continues after it.
     */
    private int lastChecked;

    Listeners(KlatchManager manager, String name) {
        this.manager = manager;
        queue = new ListenerQueue(call -> manager.client.send(call), name, manager::report);
    }

    static Stream<Object> declaredIn(Context context) {
        return Stream.of(context.getApplicationLifecycleListeners(), context.getApplicationEventListeners())
                .filter(Objects::nonNull)
                .flatMap(Arrays::stream);
    }

    /** Reports whether the application listens to all sessions. */
    boolean areDeclared() {
        return declaredIn(manager.getContext())
                .filter(listener -> !WebSockets.isCloser(listener))
                .anyMatch(listener ->
                        listener instanceof HttpSessionListener || listener instanceof HttpSessionAttributeListener);
    }

    /**
     * Makes every {@link #poll} from now on claim ended sessions, and returns the name of the queue in which klatch
     * collects this application's ended sessions.
     */
    String subscribe() {
        subscribed = true;
        return queue.name;
    }

    /** Reports whether a session times out about now, unless another server has used it. */
    private static boolean isDue(KlatchSession session) {
        long timeout = TimeUnit.SECONDS.toMillis(session.getMaxInactiveInterval());
        return timeout > 0 && session.localIdleMillis() >= timeout && !isOverdue(session);
    }

    /**
     * Reports whether a session has been idle on this server for well over its timeout. The margin is needed because
     * klatch may expire a session a tenth of the timeout late. An overdue session has either ended, or is in use on
     * another server.
     */
    static boolean isOverdue(KlatchSession session) {
        long timeout = TimeUnit.SECONDS.toMillis(session.getMaxInactiveInterval());
        return timeout > 0 && session.localIdleMillis() > timeout + timeout / 10 + TimeUnit.MINUTES.toMillis(1);
    }

    /**
     * Calls the listeners of ended sessions: first for the sessions in this server's memory, and then for those that no
     * other server has claimed in time.
     */
    synchronized void poll() {
        var own = new LinkedHashSet<>(manager.cache.select(Listeners::isDue));
        // A session can also end before its timeout, as when its user logs out everywhere. Each poll checks only the
        // next batch of sessions for that, so that its cost does not grow with their number.
        List<KlatchSession> others = manager.cache.select(
                session -> session.views.state.hasListener || SessionCache.mustStayInMemory(session));
        for (int i = 0; i < Math.min(others.size(), ListenerQueue.MAX_IDS); i++) {
            lastChecked = (lastChecked + 1) % others.size();
            own.add(others.get(lastChecked));
        }
        own.removeIf(KlatchSession::mayStillLogIn);
        if (check(own) && (subscribed || areDeclared() || System.nanoTime() - lastPoll >= QUIET_NANOS)) {
            claimRest();
        }
    }

    void checkWebSockets() {
        try {
            check(manager.cache.select(session -> !session.socketIds.isEmpty()));
        } catch (RuntimeException | Error e) {
            // If this were thrown, the executor would silently stop running the check.
            manager.getContext().getLogger().error("Cannot check the sessions of WebSockets", e);
        }
    }

    /**
     * Ends a cached session in this JVM after a request has found that klatch no longer has it. Doing that at once
     * makes its listeners run before those of any new session that the request creates.
     */
    void foundMissing(KlatchSession session, Key key) {
        // Several requests may find the session missing at once, but klatch lets only one of them claim it and call the
        // listeners. The other requests must not end the HttpSession before those listeners have run.
        synchronized (session) {
            State state = session.views.state;
            if (!session.isValid() || !state.key.equals(key) || state.hasNewKey() || session.mayStillLogIn()) {
                return;
            }
            if (state.hasListener) {
                check(List.of(session));
            } else {
                end(session, false);
            }
        }
    }

    /**
     * Asks klatch which of the sessions have ended, and ends those in this JVM. Asking resets no idle timeout. It
     * returns false if a call has failed.
     */
    boolean check(Collection<KlatchSession> sessions) {
        Map<String, KlatchSession> byId = byId(sessions);
        var ids = new ArrayList<>(byId.keySet());
        try {
            for (int i = 0; i < ids.size(); i += ListenerQueue.MAX_IDS) {
                checkBatch(new HashSet<>(ids.subList(i, Math.min(i + ListenerQueue.MAX_IDS, ids.size()))), byId);
            }
            return true;
        } catch (KlatchException e) {
            manager.report(e);
            return false;
        }
    }

    private void checkBatch(Set<String> ids, Map<String, KlatchSession> byId) {
        boolean more = true;
        while (more && !ids.isEmpty()) {
            Map<String, Object> batch = queue.claim(Map.of("sessions", List.copyOf(ids)));
            int before = ids.size();
            for (Object id : (List<?>) batch.getOrDefault("gone", List.of())) {
                KlatchSession session = byId.get(id);
                if (ids.remove(id) && session.key().id().equals(id)) {
                    endUnclaimed(session);
                }
            }
            ListenerQueue.claimsOf(batch).forEach(claim -> ids.remove(deliver(claim, byId)));
            more = batch.get("more").equals(true) && ids.size() < before;
        }
    }

    private void endUnclaimed(KlatchSession session) {
        if (session.mayStillLogIn()) {
            manager.runInApplication(() -> WebSockets.close(session));
        } else {
            end(session, false);
        }
    }

    private void claimRest() {
        lastPoll = System.nanoTime();
        Map<String, KlatchSession> byId = byId(manager.cache.select(KlatchSession::isValid));
        try {
            Map<String, Object> batch;
            do {
                batch = queue.claim(Map.of("headStart", headStart));
                ListenerQueue.claimsOf(batch).forEach(claim -> deliver(claim, byId));
            } while (batch.get("more").equals(true) && System.nanoTime() - lastPoll < POLL_NANOS);
        } catch (KlatchException e) {
            manager.report(e);
        }
    }

    /** Returns the sessions by the ID that the console shows, without those whose ID is not saved yet. */
    private static Map<String, KlatchSession> byId(Collection<KlatchSession> sessions) {
        var byId = new HashMap<String, KlatchSession>();
        for (KlatchSession session : sessions) {
            State state = session.views.state;
            if (!state.hasNewKey()) {
                byId.put(state.key.id(), session);
            }
        }
        return byId;
    }

    /**
     * Calls the listeners for an ended session that this server has claimed, with the session's last attributes. It
     * then confirms that to klatch, and returns the session's ID.
     */
    private String deliver(Map<String, Object> claim, Map<String, KlatchSession> byId) {
        var last = new Revision(Reply.object(claim.get("session")), null);
        String id = last.text("id");
        KlatchSession known = byId.get(id);
        boolean inMemory = known != null && known.key().id().equals(id);
        if (!inMemory || !deliverTo(known, last)) {
            Key key = inMemory ? known.key() : new Key(id, null, id);
            deliverTo(new KlatchSession(manager, new State(key, null)), last);
        }
        queue.acknowledge((String) claim.get("receipt"));
        return id;
    }

    private boolean deliverTo(KlatchSession session, Revision last) {
        synchronized (session) {
            if (!session.isValid()) {
                return false;
            }
            session.refresh(session.views.state, last);
            end(session, true);
            return true;
        }
    }

    /** Ends a session in this JVM, and logs the failure of a listener. */
    void end(KlatchSession session, boolean notify) {
        try {
            manager.runInApplication(() -> session.end(notify));
        } catch (RuntimeException | LinkageError e) {
            manager.getContext().getLogger().error("A listener failed for " + session, e);
        }
    }
}
