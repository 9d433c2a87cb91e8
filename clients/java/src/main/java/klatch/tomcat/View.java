package klatch.tomcat;

import jakarta.servlet.http.HttpSessionBindingListener;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Set;

/**
 * One request's use of one session: what it has read, what it may have changed, and its right to save that.
 *
 * <p>Concurrent requests normally share a {@link State}. A request has its own if it holds the cluster-wide lock, if
 * its cookie has been replaced, or if it changes the ID while others use the old one.
 */
final class View {
    final KlatchSession session;
    private final KlatchManager manager;

    /** The request, or null for a thread that has none. */
    volatile Exchange exchange;

    volatile State state;
    /** The key that klatch knows: null before the first save, and the old one until a change of ID is saved. */
    volatile Key storedKey;
    /** The unsaved timeout, or null. */
    volatile Integer idleSeconds;

    volatile ClusterLock clusterLock;
    /** Whether this request has made the key, so that nobody else can know it. */
    volatile boolean fresh;
    /** Whether another request has changed the ID, so that the browser may have newer cookies. */
    volatile boolean replaced;

    volatile boolean ended;
    /** The claim to acknowledge once the listeners have run, or null. */
    volatile String receipt;

    private volatile String proof;

    // Guarded by the session's lock.
    private final Map<String, Attribute> used = new HashMap<>();
    private final Set<String> writable = new HashSet<>();
    private String seen;
    private String knownUser; // as this request last read or saved it
    private long savedBefore;

    View(KlatchSession session, State state) {
        this.session = session;
        this.manager = session.klatch;
        this.state = state;
        this.storedKey = state.key;
    }

    /** Reads or revalidates the session, and reports whether it exists. */
    boolean load(long after, boolean exclusive) {
        var read = new Call("GET /v1/session", storedKey.secret());
        long newest;
        synchronized (session.lock) {
            newest = state.newest();
            read.header("If-None-Match", state.version == 0 ? null : "\"" + state.version + "\"");
        }
        long version = Math.max(after, newest);
        Reply reply = exclusive
                ? ClusterLock.acquire(manager.client, storedKey, version)
                : manager.client.send(read.after(version));
        if (exclusive && reply.isError("session-replaced")) {
            return load(after, false);
        }
        if (reply.isGone()) {
            replaced = reply.json().containsKey("replaced");
            return false;
        }
        proof = reply.orThrow().proof();
        replaced = proof == null || reply.session().json().containsKey("replaced");
        synchronized (session.lock) {
            // What a thread without a request has set is saved with this one.
            used.values().removeIf(attribute -> !attribute.isUnsaved());
            writable.retainAll(used.keySet());
            if (exclusive) {
                clusterLock = new ClusterLock(
                        manager, storedKey, (String) reply.json().get("token"));
                state = new State(storedKey);
            }
            if (reply.status() != 304) {
                session.refresh(state, reply.session(), newest);
            }
            seen = state.seen;
            knownUser = state.user;
            if (replaced) {
                state = state.fork(storedKey);
            }
            savedBefore = state.lastSaved;
        }
        return true;
    }

    /** Returns an attribute, or null. A request keeps its objects even if another server replaces them. */
    Attribute find(String name) {
        Attribute own = used.get(name);
        return own != null && (own.mutableValue() != null || own.isUnsaved()) ? own : state.attributes.get(name);
    }

    /** Reports whether the request has used this very object as the attribute. */
    boolean holds(String name, Object value) {
        return value != null && used.containsKey(name) && used.get(name).mutableValue() == value;
    }

    boolean hasUsed(Attribute attribute) {
        return used.get(attribute.name) == attribute;
    }

    void use(Attribute attribute, boolean mayChange) {
        used.put(attribute.name, attribute);
        if (mayChange) {
            writable.add(attribute.name);
        }
    }

    /** Continues under a new key. It takes along the objects that it has used, or all if it is the only request. */
    void rotate(Key key, boolean alone) {
        State old = state;
        state = old.fork(key);
        if (alone) {
            state.attributes.putAll(old.attributes);
        }
        for (String name : writable) {
            old.revert(used.get(name));
            used.put(name, used.get(name).copy());
            state.attributes.put(name, used.get(name));
        }
        used.keySet().retainAll(writable);
        savedBefore = 0;
        fresh = true;
    }

    /** Returns the version that has this request's changes, or 0. Another request may have saved them. */
    long savedVersion() {
        synchronized (session.lock) {
            return state.lastSaved == savedBefore ? 0 : state.lastSaved;
        }
    }

    /** Saves the changes, if there are any. The last save also releases the lock. */
    void save(boolean last) {
        detectChanges();
        Map<Attribute, Object> changes = changes();
        if (isClean(changes)) {
            return;
        }
        String user = changedUser(changes.keySet());
        if (user != null && !user.isEmpty() && !fresh) {
            exchange.changeSessionId(); // an attacker may know a cookie from before the login
        }
        state.saving.lock();
        try {
            changes = changes();
            if (!isClean(changes) || user != null) {
                write(changes, user, last);
            }
        } finally {
            state.saving.unlock();
        }
    }

    private boolean isClean(Map<Attribute, Object> changes) {
        return changes.isEmpty() && idleSeconds == null && storedKey == state.key;
    }

    /** Serializes the objects that the request has used. Their own monitors rule out holding the session's lock. */
    private void detectChanges() {
        var values = new HashMap<Attribute, Object>();
        synchronized (session.lock) {
            writable.forEach(name -> values.put(used.get(name), used.get(name).mutableValue()));
        }
        values.values().removeIf(Objects::isNull);
        values.forEach((attribute, value) -> {
            synchronized (session.getSession()) { // which is how applications guard them
                Object encoded = Codec.encode(attribute.name, value);
                synchronized (session.lock) {
                    attribute.compare(value, encoded);
                }
            }
        });
    }

    private Map<Attribute, Object> changes() {
        var changes = new HashMap<Attribute, Object>();
        synchronized (session.lock) {
            writable.forEach(name -> changes.put(used.get(name), used.get(name).pending));
        }
        changes.values().removeIf(Objects::isNull);
        return changes;
    }

    /** Returns the user after a login, "" after a logout, and otherwise null. */
    private String changedUser(Set<Attribute> changed) {
        if (changed.stream().noneMatch(attribute -> session.identifiesUser(attribute.name))) {
            return null;
        }
        synchronized (session.lock) {
            String user = session.user();
            boolean login = !user.isEmpty() && storedKey != state.key;
            if (!login && !user.isEmpty() && user.equals(knownUser) && state.user.isEmpty()) {
                throw new KlatchException(409, "Another request has logged the user out", null);
            }
            return login || !user.equals(state.user) ? user : null;
        }
    }

    private void write(Map<Attribute, Object> changes, String user, boolean last) {
        boolean newKey = storedKey != state.key;
        boolean locked = clusterLock != null && clusterLock.isHeld();
        Call call = newCall(user != null, locked && last);
        if ("".equals(user)) {
            call.logout();
        }
        call.header("Klatch-Proof", proof);
        call.header("Klatch-Lock", locked ? clusterLock.token : null);
        synchronized (session.lock) {
            call.after(state.newest()).change(fields(changes.keySet(), user), values(changes, user));
        }
        Reply reply = manager.client.send(call).orThrow();
        proof = reply.proof();
        replaced = reply.json().containsKey("replaced");
        storedKey = state.key;
        synchronized (session.lock) {
            seen = reply.session().text("seen");
            state.saved(reply.session(), changes);
            knownUser = reply.session().text("user");
            idleSeconds = null;
        }
        if (locked && newKey) {
            clusterLock.release(storedKey);
        } else if (locked && last) {
            clusterLock.forget();
        }
    }

    private Call newCall(boolean login, boolean release) {
        if (storedKey == state.key) {
            return new Call(release ? "POST /v1/session/save?release" : "POST /v1/session/save", storedKey.secret());
        }
        // Even a dead cookie tells klatch that two logins come from one browser.
        Key old = storedKey == null ? exchange.requestedKey : storedKey;
        if (storedKey != null || (login && old != null)) {
            return new Call("POST /v1/session/rotate", old.secret());
        }
        var call = new Call("POST /v1/sessions", old == null || exchange.found ? null : old.secret());
        return call.affinity(state.key.secret());
    }

    private Map<String, Object> fields(Set<Attribute> changed, String user) {
        boolean newKey = storedKey != state.key;
        var fields = new HashMap<String, Object>();
        fields.put("user", user);
        fields.put("seen", seen);
        if (newKey) {
            fields.put("secret", state.key.secret());
            fields.put("clear", storedKey == null);
        }
        if (newKey || idleSeconds != null) {
            int idle = Objects.requireNonNullElse(idleSeconds, state.idleSeconds);
            fields.put("idle", idle > 0 ? idle + "s" : "never");
        }
        boolean binds = changed.stream().anyMatch(a -> a.mutableValue() instanceof HttpSessionBindingListener);
        if (state.hasListener ? newKey : binds || manager.listeners.areDeclared()) {
            fields.put("listener", manager.listeners.subscribe());
        }
        fields.values().removeIf(Objects::isNull);
        return fields;
    }

    private Map<String, Object> values(Map<Attribute, Object> changes, String user) {
        var values = new HashMap<String, Object>();
        if (user != null && !user.isEmpty() && !state.user.isEmpty() && !user.equals(state.user)) {
            // klatch starts an empty session for another user, but the Servlet API keeps the attributes.
            state.attributes.forEach((name, attribute) -> values.put(name, attribute.stored));
            values.values().removeIf(Objects::isNull);
        }
        changes.forEach((attribute, value) -> values.put(attribute.name, value));
        return values;
    }

    /** Ends the session in klatch, and reports whether it is up to this server to call the listeners. */
    boolean delete() {
        boolean first = true;
        if (storedKey != null) {
            var call = new Call("DELETE /v1/session?handled", storedKey.secret()).header("Klatch-Proof", proof);
            Reply reply = manager.client.send(call.logout());
            if (reply.isGone()) {
                first = !state.hasListener; // otherwise it is queued, even if an attempt of this call has ended it
            } else {
                receipt = reply.orThrow().receipt();
            }
        }
        ended = true;
        return first;
    }

    /** Lets an asynchronous request save what its threads may have taken from this one, and change later. */
    private void handOver(View other) {
        for (String name : writable) {
            if (other.exchange.isAsync() && !other.exchange.isCommitted() && !other.writable.contains(name)) {
                other.use(used.get(name), true);
            }
        }
    }

    /** Ends the request's use. After a failure, its changes are discarded. */
    void close(boolean failed) {
        synchronized (session.lock) {
            if (failed) {
                writable.forEach(name -> state.revert(used.get(name)));
            } else if (clusterLock != null && !ended) {
                session.viewsOf(state.key).forEach(this::handOver);
            }
            session.close(this);
        }
        if (clusterLock != null) {
            clusterLock.release(storedKey);
        }
    }
}
