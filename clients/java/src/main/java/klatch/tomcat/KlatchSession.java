package klatch.tomcat;

import java.io.Serializable;
import java.security.Principal;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.apache.catalina.authenticator.Constants;
import org.apache.catalina.session.StandardSession;
import org.apache.catalina.session.StandardSessionFacade;

/**
 * The one object that stands for a session in this JVM. Its superclass checks arguments and calls listeners; the data
 * comes from the calling request's {@link View}.
 */
@SuppressWarnings("serial") // only its attributes are serialized
final class KlatchSession extends StandardSession {
    /** The prefix of the attributes that hold Tomcat's own state. */
    private static final String INTERNAL = "tomcat:";

    private static final String PRINCIPAL = INTERNAL + "principal";
    private static final String AUTH_TYPE = INTERNAL + "authType";
    private static final Set<String> SHARED_NOTES = Set.of(Constants.FORM_REQUEST_NOTE, Constants.SESSION_ID_NOTE);

    final KlatchManager klatch;
    /** Guards the views, states and attributes. It is never held during I/O. */
    final Object lock = new Object();

    private final List<View> views = new ArrayList<>();
    /** The view of threads that use the session between requests. The next request takes it over. */
    private View spare;

    private State shared;

    KlatchSession(KlatchManager manager, Key key) {
        super(manager);
        klatch = manager;
        shared = new State(key);
        attributes = new Attributes();
        facade = new StandardSessionFacade(this);
        isValid = true;
    }

    /** Begins a request's use of the session. */
    View open(Exchange exchange) {
        synchronized (lock) {
            View view = spare == null ? new View(this, shared) : spare;
            spare = null;
            view.exchange = exchange;
            views.add(view);
            return view;
        }
    }

    void close(View view) {
        views.remove(view);
        if (views.isEmpty() && creationTime == 0) { // it could not be loaded
            klatch.evict(shared.key, this);
        }
    }

    boolean isInUse() {
        synchronized (lock) {
            return !views.isEmpty();
        }
    }

    void evictIfUnused() {
        synchronized (lock) {
            if (views.isEmpty()) {
                klatch.evict(shared.key, this);
            }
        }
    }

    /** Returns the view of the calling thread's request. The application's own threads get the most fitting one. */
    View view() {
        Exchange current = Exchange.current();
        synchronized (lock) {
            for (View view : views) {
                if (view.exchange == current) {
                    return view;
                }
            }
            if (views.isEmpty() && spare == null) {
                spare = new View(this, shared);
            }
            // A thread that might belong to a request from before a login must not see the state after it.
            return views.stream()
                    .max(Comparator.comparing((View view) -> view.exchange.isAsync())
                            .thenComparing(view -> !view.fresh)
                            .thenComparing(view -> view.clusterLock != null))
                    .orElse(spare);
        }
    }

    /**
     * Returns the view whose attributes the calling thread uses. The application's own threads get the locked or else
     * the newest one, because an event stream or a long poll keeps objects that other servers have since replaced.
     */
    private View attributeView() {
        View view = view();
        if (view == spare || view.exchange == Exchange.current()) {
            return view;
        }
        boolean streaming = view.exchange.isCommitted();
        return viewsOf(view.state.key)
                .filter(other -> streaming || other.clusterLock != null || other.state == view.state)
                .max(Comparator.comparing((View other) -> other.clusterLock != null)
                        .thenComparing(views::indexOf))
                .orElseThrow();
    }

    Stream<View> viewsOf(Key key) {
        return views.stream().filter(view -> view.state.key.equals(key));
    }

    void refresh(State state, Snapshot snapshot, long newestBefore) {
        state.refresh(snapshot, newestBefore);
        if (creationTime == 0) {
            creationTime = snapshot.time("created");
        }
        lastAccessedTime = Math.max(lastAccessedTime, snapshot.time("lastAccess"));
        if (state.hasListener) {
            klatch.listeners.subscribe();
        }
    }

    /** Changes the ID. If other requests are using this object, it stays theirs, and later ones get another. */
    void rotate(Key key) {
        String oldId = getId();
        synchronized (lock) {
            View view = view();
            boolean alone = views.size() <= 1;
            view.rotate(key, alone);
            if (alone) {
                klatch.evict(shared.key, this);
                shared = view.state;
                klatch.add(this);
            }
        }
        tellChangedSessionId(key.cookie(), oldId, true, true);
    }

    private Object read(String name, boolean track) {
        synchronized (lock) {
            View view = attributeView();
            Attribute attribute = view.find(name);
            Object value = attribute == null ? null : attribute.get(this);
            if (value != null && track) {
                use(view, attribute, Codec.isMutable(value));
            }
            return value;
        }
    }

    /** Sets an attribute, or removes it if the value is null, and returns the old value. */
    private Object write(String name, Object value) {
        if (value != null && !(value instanceof Serializable)) {
            throw new IllegalArgumentException(Codec.notSerializable(name, value.getClass()));
        }
        synchronized (lock) {
            View view = view().holds(name, value) ? view() : attributeView();
            Attribute attribute = view.find(name);
            Object old = attribute == null ? null : attribute.get(this);
            if (!isValid || (value == null && attribute == null)) {
                return old;
            }
            // Frameworks set again what they have read, which must not undo another server's change.
            if (value != old || !view.hasUsed(attribute)) {
                attribute = view.state.attributes.computeIfAbsent(name, absent -> new Attribute(name, null));
                attribute.set(value);
            }
            use(view, attribute, true);
            return old;
        }
    }

    private void use(View view, Attribute attribute, boolean mayChange) {
        view.use(attribute, mayChange);
        if (view.exchange != Exchange.current()) { // the thread may work for any of the requests
            for (View other : views) {
                if (other.state == view.state) {
                    other.use(attribute, mayChange);
                }
            }
        }
    }

    boolean identifiesUser(String name) {
        return name.equals(PRINCIPAL) || name.equals(klatch.userAttribute);
    }

    /** Returns the name of the logged-in user, or "". */
    String user() {
        Object user = read(klatch.userAttribute, false);
        if (Codec.isMutable(user) && !(user instanceof Principal)) {
            try { // Spring Security may be visible only to the application's class loader
                user = user.getClass().getMethod("getAuthentication").invoke(user);
            } catch (ReflectiveOperationException e) {
                throw new KlatchException(500, "userAttribute must hold a string, a number or a Principal", e);
            }
        }
        if (user == null) {
            user = getPrincipal();
        }
        return Objects.toString(user instanceof Principal named ? named.getName() : user, "");
    }

    @Override
    public String getId() {
        return getIdInternal();
    }

    @Override
    public String getIdInternal() {
        return view().state.key.cookie();
    }

    @Override
    public String toString() {
        return "KlatchSession[" + view().state.key.id() + "]";
    }

    @Override
    public boolean isValid() {
        return isValid; // only klatch knows whether the session is idle
    }

    @Override
    public int getMaxInactiveInterval() {
        synchronized (lock) {
            View view = view();
            return Objects.requireNonNullElse(view.idleSeconds, view.state.idleSeconds);
        }
    }

    @Override
    public void setMaxInactiveInterval(int seconds) {
        if (Math.max(seconds, 0) != getMaxInactiveInterval()) {
            view().idleSeconds = Math.max(seconds, 0);
        }
    }

    @Override
    public Principal getPrincipal() {
        return (Principal) read(PRINCIPAL, false);
    }

    @Override
    public void setPrincipal(Principal principal) {
        write(PRINCIPAL, principal);
    }

    @Override
    public String getAuthType() {
        return (String) read(AUTH_TYPE, false);
    }

    @Override
    public void setAuthType(String authType) {
        write(AUTH_TYPE, authType);
    }

    @Override
    public Object getNote(String name) {
        if (!SHARED_NOTES.contains(name)) {
            return super.getNote(name);
        }
        Object note = read(INTERNAL + name, true);
        Exchange exchange = view().exchange;
        String hash = view().state.key.id();
        return hash.equals(note) && exchange != null ? exchange.requestedCookie(getIdInternal()) : note;
    }

    @Override
    public void setNote(String name, Object value) {
        if (name.equals(Constants.SESSION_ID_NOTE)) {
            // FORM login remembers the cookie, which must not be stored, and whose route may change.
            write(INTERNAL + name, klatch.keyOf((String) value).id());
        } else if (SHARED_NOTES.contains(name)) {
            write(INTERNAL + name, value);
        } else {
            super.setNote(name, value);
        }
    }

    @Override
    public void removeNote(String name) {
        super.removeNote(name);
        write(INTERNAL + name, null);
    }

    @Override
    public synchronized void expire(boolean notify) {
        if (!isValid || expiring) {
            return;
        }
        View view = view();
        boolean first;
        try {
            first = view.delete();
        } catch (KlatchException e) {
            if (Exchange.current() != null) {
                Exchange.current().fail(e);
            }
            throw e;
        }
        principal = getPrincipal(); // for the JAAS logout
        try {
            super.expire(notify && first);
        } finally {
            if (view.receipt != null) {
                klatch.listeners.tryAcknowledge(view.receipt);
            }
        }
    }

    /** The attributes as the superclass uses them. Those that the manager's filters exclude stay in this JVM. */
    private final class Attributes extends ConcurrentHashMap<String, Object> {
        @Override
        public Object get(Object name) {
            Object local = super.get(name);
            return local != null || isInternal(name) ? local : read((String) name, true);
        }

        @Override
        public Object put(String name, Object value) {
            if (isInternal(name) || exclude(name, value)) {
                return super.put(name, value);
            }
            Object old = write(name, value);
            Object local = super.remove(name);
            return local == null ? old : local;
        }

        @Override
        public Object remove(Object name) {
            Object old = isInternal(name) ? null : write((String) name, null);
            Object local = super.remove(name);
            return local == null ? old : local;
        }

        @Override
        public KeySetView<String, Object> keySet() {
            var all = new ConcurrentHashMap<>(this);
            synchronized (lock) {
                attributeView().state.attributes.forEach((name, attribute) -> {
                    if (attribute.exists() && !isInternal(name)) {
                        all.put(name, attribute);
                    }
                });
            }
            return all.keySet();
        }

        private static boolean isInternal(Object name) {
            return ((String) name).startsWith(INTERNAL);
        }
    }
}
