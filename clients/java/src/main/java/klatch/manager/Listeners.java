package klatch.manager;

import jakarta.servlet.http.HttpSessionAttributeListener;
import jakarta.servlet.http.HttpSessionListener;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.common.Key;
import klatch.common.ListenerQueue;
import klatch.common.Revision;
import klatch.session.UserChecks;

/**
 * Finds the sessions that have ended without invalidate(), as by a timeout, and calls the application's listeners.
 * klatch puts each such session in a queue that all the application's servers poll. The first server to claim a session
 * from the queue gets it, and calls its listeners.
 *
 * <p>The listeners should run on a server that has the session in memory, because they often clean up a registry in
 * that JVM. So each server asks by ID for the sessions that it has in memory. A server claims any other session only
 * after a delay, which gives the servers that have that session a head start.
 */
public final class Listeners {
    /**
     * How often to poll klatch for ended sessions while this server knows of no session listener: the application
     * declares none, and no session seen here has had one. Polling is still needed, because another server may have
     * stored a session with an HttpSessionBindingListener, and crashed since.
     */
    private static final long QUIET_NANOS = TimeUnit.MINUTES.toNanos(10);
    /**
     * How long one {@link #poll} may go on claiming the ended sessions that other servers have left in klatch's queue.
     * The limit is needed because the poll runs in the container's background thread.
     */
    private static final long POLL_NANOS = TimeUnit.SECONDS.toNanos(3);

    /**
     * How long after a session's end a server waits before it claims a session that it does not have in memory. Each
     * server checks its own sessions every ten seconds, so a server that has the session normally claims it first.
     */
    public volatile String headStart = "15s";

    private final SharedManager manager;
    private final UserChecks userChecks = new UserChecks();
    private volatile boolean subscribed;
    private long lastPoll = System.nanoTime() - QUIET_NANOS;
    /**
     * Where {@link #poll} has stopped in the list of cached sessions that it checks in batches, to find those that have
     * ended before their timeout. The next poll continues after this index.
     */
    private int lastChecked;

    Listeners(SharedManager manager) {
        this.manager = manager;
    }

    /** Reports whether the application has registered an HttpSessionListener or HttpSessionAttributeListener. */
    boolean areDeclared() {
        return manager.applicationListeners()
                .anyMatch(listener ->
                        listener instanceof HttpSessionListener || listener instanceof HttpSessionAttributeListener);
    }

    /**
     * Notes that some session has listeners, so that from now on every {@link #poll} also claims the ended sessions
     * that other servers have left. Returns the name of klatch's queue of this application's ended sessions.
     */
    String subscribe() {
        subscribed = true;
        return manager.engine.queue.name;
    }

    /**
     * Reports whether each poll should ask klatch if a session has expired. That begins when the session has been idle
     * on this server for its whole timeout. It stops when the session is {@linkplain #isOverdue overdue}: if it has not
     * expired by then, another server is using it, and may do so for hours.
     */
    private static boolean isDue(SharedSession session) {
        long timeout = TimeUnit.SECONDS.toMillis(session.getMaxInactiveInterval());
        return timeout > 0 && session.localIdleMillis() >= timeout && !isOverdue(session);
    }

    /**
     * Reports whether a session has been idle on this server for so long that it must have expired, unless another
     * server is using it. That is later than its timeout, because klatch may expire a session a tenth of the timeout
     * late.
     */
    static boolean isOverdue(SharedSession session) {
        long timeout = TimeUnit.SECONDS.toMillis(session.getMaxInactiveInterval());
        return timeout > 0 && session.localIdleMillis() > timeout + timeout / 10 + TimeUnit.MINUTES.toMillis(1);
    }

    /**
     * Calls the listeners of ended sessions: first for the sessions in this server's memory, and then for those that no
     * other server has claimed in time.
     */
    synchronized void poll() {
        var own = new LinkedHashSet<>(manager.cache.select(Listeners::isDue));
        // Any session can also end before its timeout, as when its user logs out everywhere. Asking klatch about all of
        // them in each poll would cost too much, so the polls go through the list one batch at a time.
        List<SharedSession> others = manager.cache.select(
                session -> session.views.state.hasListener || SessionCache.mustStayInMemory(session));
        for (int i = 0; i < Math.min(others.size(), ListenerQueue.MAX_IDS); i++) {
            lastChecked = (lastChecked + 1) % others.size();
            own.add(others.get(lastChecked));
        }
        own.removeIf(SharedSession::mayStillLogIn);
        if (check(own) && (subscribed || areDeclared() || System.nanoTime() - lastPoll >= QUIET_NANOS)) {
            claimRest();
        }
    }

    public void checkWebSockets() {
        try {
            check(manager.cache.select(session -> !session.socketIds.isEmpty() || !session.streams.isEmpty()));
            EventStream.endLoggedOut(
                    manager.cache.select(session -> !session.streams.isEmpty()), userChecks, manager.engine);
        } catch (KlatchException e) {
            manager.engine.report(e);
        } catch (RuntimeException | Error e) {
            // Log the error instead of throwing it. After an exception, the executor would silently stop running this
            // periodic check.
            manager.log(Level.ERROR, "Cannot check the sessions of WebSockets", e);
        }
    }

    /**
     * Ends a cached session in this JVM after a request has found that klatch no longer has it. The next poll would be
     * too late: the old session's listeners should run before the request creates a new session.
     */
    void foundMissing(SharedSession session, Key key) {
        // Several requests may find the session missing at once, but klatch lets only one of them claim the session and
        // call its listeners. The monitor makes the other requests wait, so that they do not end the HttpSession before
        // those listeners have run.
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
    boolean check(Collection<SharedSession> sessions) {
        Map<String, SharedSession> byId = byId(sessions);
        var ids = new ArrayList<>(byId.keySet());
        try {
            for (int i = 0; i < ids.size(); i += ListenerQueue.MAX_IDS) {
                checkBatch(new HashSet<>(ids.subList(i, Math.min(i + ListenerQueue.MAX_IDS, ids.size()))), byId);
            }
            return true;
        } catch (KlatchException e) {
            manager.engine.report(e);
            return false;
        }
    }

    private void checkBatch(Set<String> ids, Map<String, SharedSession> byId) {
        boolean more = true;
        while (more && !ids.isEmpty()) {
            Map<String, Object> batch = manager.engine.queue.claim(Map.of("sessions", List.copyOf(ids)));
            int before = ids.size();
            for (Object id : (List<?>) batch.getOrDefault("gone", List.of())) {
                SharedSession session = byId.get(id);
                if (ids.remove(id) && session.key().id().equals(id)) {
                    endUnclaimed(session);
                }
            }
            ListenerQueue.claimsOf(batch).forEach(claim -> ids.remove(deliver(claim, byId)));
            more = batch.get("more").equals(true) && ids.size() < before;
        }
    }

    private void endUnclaimed(SharedSession session) {
        if (session.mayStillLogIn()) {
            manager.runInApplication(session::closeConnections);
        } else {
            end(session, false);
        }
    }

    private void claimRest() {
        lastPoll = System.nanoTime();
        Map<String, SharedSession> byId = byId(manager.cache.select(SharedSession::isValid));
        try {
            Map<String, Object> batch;
            do {
                batch = manager.engine.queue.claim(Map.of("headStart", headStart));
                ListenerQueue.claimsOf(batch).forEach(claim -> deliver(claim, byId));
            } while (batch.get("more").equals(true) && System.nanoTime() - lastPoll < POLL_NANOS);
        } catch (KlatchException e) {
            manager.engine.report(e);
        }
    }

    /**
     * Returns the sessions by their hashed ID, as klatch knows them. A session is left out if its creation or its
     * change of ID has not been saved yet.
     */
    static Map<String, SharedSession> byId(Collection<SharedSession> sessions) {
        var byId = new HashMap<String, SharedSession>();
        for (SharedSession session : sessions) {
            State state = session.views.state;
            if (!state.hasNewKey()) {
                byId.put(state.key.id(), session);
            }
        }
        return byId;
    }

    /**
     * Calls the listeners for an ended session that this server has claimed from klatch's queue, with the session's
     * last attributes. The method then tells klatch that the listeners have run, so that no other server gets the
     * session. Returns the session's hashed ID.
     */
    private String deliver(Map<String, Object> claim, Map<String, SharedSession> byId) {
        var last = new Revision(Reply.object(claim.get("session")), null);
        String id = last.text("id");
        SharedSession known = byId.get(id);
        boolean inMemory = known != null && known.key().id().equals(id);
        if (!inMemory || !deliverTo(known, last)) {
            Key key = inMemory ? known.key() : Key.ofHash(id);
            deliverTo(new SharedSession(manager, new State(key, null)), last);
        }
        manager.engine.queue.acknowledge((String) claim.get("receipt"));
        return id;
    }

    private boolean deliverTo(SharedSession session, Revision last) {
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
    void end(SharedSession session, boolean notify) {
        try {
            manager.runInApplication(() -> session.end(notify));
        } catch (RuntimeException | LinkageError e) {
            manager.log(Level.ERROR, "A listener failed for " + session, e);
        }
    }
}
