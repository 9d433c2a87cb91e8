package klatch.manager;

import java.lang.ref.WeakReference;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import klatch.client.KlatchException;
import klatch.common.Key;

/** The sessions that this server has in memory. It is thread-safe. */
public final class SessionCache {
    private final SharedManager manager;
    /** The map of sessions in the container's manager. Its keys are the cookies' values. */
    private final Map<String, ContainerSession> sessions;
    /**
     * Weak references to the evicted sessions, by cookie. The application may still hold such an HttpSession. The
     * session's next request must then get that same object, or the request and the code that holds the object would
     * not see each other's changes.
     */
    private final Map<String, WeakReference<SharedSession>> evicted = new ConcurrentHashMap<>();

    SessionCache(SharedManager manager, Map<String, ContainerSession> sessions) {
        this.manager = manager;
        this.sessions = sessions;
    }

    public SharedSession get(Key key) {
        ContainerSession found = sessions.get(key.cookie());
        return found == null ? null : found.shared();
    }

    public List<SharedSession> select(Predicate<SharedSession> condition) {
        return sessions.values().stream()
                .map(ContainerSession::shared)
                .filter(condition)
                .collect(Collectors.toList());
    }

    void add(SharedSession session) {
        sessions.putIfAbsent(session.key().cookie(), session.container);
    }

    void remove(SharedSession session) {
        sessions.remove(session.key().cookie(), session.container);
    }

    /**
     * Finds or creates this JVM's one object for a session, and registers the request as using it. The exchange is null
     * if the manager itself uses the session. The caller must call load on the result, and later close.
     */
    StoredSession open(Key key, Exchange exchange) {
        while (true) {
            SharedSession session = sessions.computeIfAbsent(key.cookie(), absent -> evictedOrNew(key).container)
                    .shared();
            synchronized (session.lock) {
                if (get(key) == session) { // not evicted or rotated meanwhile
                    return new StoredSession(session, exchange);
                }
            }
        }
    }

    private SharedSession evictedOrNew(Key key) {
        WeakReference<SharedSession> reference = evicted.remove(key.cookie());
        SharedSession kept = reference == null ? null : reference.get();
        return kept != null && kept.isValid() ? kept : new SharedSession(manager, new State(key, key));
    }

    /**
     * Returns a session after bringing it up to date from klatch, or null if it does not exist. It does not reset the
     * idle timeout.
     */
    SharedSession load(Key key) {
        StoredSession stored = open(key, null);
        try {
            if (stored.view.state.hasNewKey() || stored.load(0, false)) {
                return stored.session;
            }
        } finally {
            stored.close(false);
        }
        manager.listeners.foundMissing(stored.session, key);
        return null;
    }

    /** Brings a cached session up to date from klatch. A failure is only logged. */
    void refresh(SharedSession session) {
        var stored = new StoredSession(session, null);
        try {
            stored.load(0, false);
        } catch (KlatchException e) {
            manager.engine.report(e);
        } finally {
            stored.close(false);
        }
    }

    /**
     * Saves the attributes that background threads have set. If allObjects is true, it also serializes all the
     * session's objects, to save changes made in place. Returns false if klatch is unavailable.
     */
    boolean flush(SharedSession session, boolean allObjects) {
        if (!session.isValid()
                || (!allObjects
                        && session.select(attribute -> attribute.changedInBackground)
                                .isEmpty())) {
            return true;
        }
        var stored = new StoredSession(session, null);
        try {
            manager.runInApplication(() -> stored.flush(allObjects));
            return true;
        } catch (KlatchException e) {
            manager.engine.report(e);
            return e.getStatus() != 503;
        } finally {
            stored.close(false);
        }
    }

    /** Saves what background threads have set, and evicts the sessions that have been idle longest. */
    public void maintain(int maxSize) {
        // Read the idle times once, because they must not change during the sort.
        var idleMillis = new HashMap<SharedSession, Long>();
        List<SharedSession> loaded = select(session -> session.views.state.newest() != 0);
        loaded.forEach(session -> idleMillis.put(session, session.localIdleMillis()));
        loaded.sort(Comparator.comparing(idleMillis::get));
        boolean available = true;
        for (int i = 0; i < loaded.size(); i++) {
            SharedSession session = loaded.get(i);
            boolean evicts = (i >= maxSize || Listeners.isOverdue(session)) && !mustStayInMemory(session);
            available = available && flush(session, evicts);
            if (evicts) {
                evict(session);
            }
        }
        // Drop the timed-out sessions that klatch has never stored. Such a session was created outside a request, so no
        // browser has its cookie, and nothing else would remove it from the cache.
        select(session -> session.views.state.storedKey == null && Listeners.isOverdue(session))
                .forEach(SharedSession::evictIfUnused);
        // When the application uses an evicted HttpSession, the session is put back in the cache, and then loaded. If
        // the load fails, an empty session is left in the cache. Evict those again.
        select(session -> session.unloaded && !session.views.state.hasListener).forEach(this::evict);
        evicted.values().removeIf(reference -> reference.get() == null);
    }

    /**
     * Reports whether a session has WebSockets, or values that only this JVM has. Such a session is never evicted,
     * because this server must close the sockets and unbind the values when the session ends.
     */
    static boolean mustStayInMemory(SharedSession session) {
        return !session.socketIds.isEmpty()
                || !session.select(Attribute::isLocal).isEmpty();
    }

    private void evict(SharedSession session) {
        SharedSession contents;
        synchronized (session.lock) {
            if (session.isInUse()
                    || mustStayInMemory(session)
                    || !session.select(attribute -> attribute.changedInBackground)
                            .isEmpty()) {
                return;
            }
            contents = session.unload();
            // A session with listeners stays in the cache, without its attributes. When the session ends, its listeners
            // may call getId, which must return the cookie's value. This server could not get that value back from
            // klatch, which stores only a hash.
            if (!session.views.state.hasListener) {
                evicted.put(session.key().cookie(), new WeakReference<>(session));
                remove(session);
            }
        }
        contents.passivate();
    }

    /** Saves all cached sessions, and empties the cache. The sessions live on in klatch. */
    void close() {
        boolean available = true;
        for (SharedSession session : select(SharedSession::isValid)) {
            session.passivate();
            available = available && flush(session, true);
        }
        sessions.clear();
        evicted.clear();
    }
}
