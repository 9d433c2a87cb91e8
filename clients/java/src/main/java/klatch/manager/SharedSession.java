package klatch.manager;

import jakarta.servlet.http.HttpSessionActivationListener;
import jakarta.servlet.http.HttpSessionBindingEvent;
import jakarta.servlet.http.HttpSessionBindingListener;
import jakarta.servlet.http.HttpSessionEvent;
import java.io.Serializable;
import java.lang.System.Logger.Level;
import java.security.Principal;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BiConsumer;
import java.util.function.Predicate;
import java.util.function.Supplier;
import java.util.stream.Stream;
import klatch.client.KlatchException;
import klatch.client.Reply;
import klatch.common.Key;
import klatch.common.Names;
import klatch.common.Revision;
import klatch.common.Values;
import klatch.session.RemoteSession;
import klatch.session.WebRequest;

/**
 * The one object that stands for a session in this JVM, shared by all the session's requests. Its {@link #container}
 * checks arguments and calls listeners. The attributes are kept in {@link Views#state}.
 */
public final class SharedSession {
    /** The object by which the servlet container knows this session. */
    public final ContainerSession container;

    final SharedManager klatch;
    /**
     * The monitor that guards this session's {@link View}, {@link State} and {@link Attribute} objects. It is not the
     * cluster-wide lock, and is never held during I/O, or while application code runs.
     */
    final Object lock = new Object();
    /**
     * Held during a save, and while the session is updated from the reply to a read. Saves thus reach klatch in order,
     * and no read changes the snapshot of a save in flight.
     */
    final Lock saving = new ReentrantLock();

    final Views views;
    /** The IDs under which the container has registered this session's WebSockets. */
    final Set<String> socketIds = ConcurrentHashMap.newKeySet();
    /** The responses of server-sent events that are in flight for this session's user. */
    final Set<EventStream> streams = new CopyOnWriteArraySet<>();
    /** Whether the cache has evicted the attributes, so that the next use must load them again. */
    volatile boolean unloaded;
    /** The number of the application's calls in flight, such as getAttribute. The session is not evicted during one. */
    private int calls;
    /**
     * The valueUnbound events that {@link #unbindDropped} has yet to deliver. Each is for an object that only this JVM
     * has, and whose attribute another server has removed.
     */
    private final Queue<HttpSessionBindingEvent> toUnbind = new ConcurrentLinkedQueue<>();
    /** The thread that is in {@link #removeLocalValues}, or null. */
    private volatile Thread unbinder;

    SharedSession(SharedManager manager, State state) {
        klatch = manager;
        views = new Views(state);
        container = manager.wrap(this);
    }

    /** Returns the map of attributes for the container's session. */
    public ConcurrentHashMap<String, Object> attributes() {
        return new Attributes();
    }

    /** Reports whether the session has not ended in this JVM. Only klatch knows whether it is idle. */
    boolean isValid() {
        return container.isValid();
    }

    /**
     * Returns the session's latest key. This can differ from what {@link #getId} returns: a request keeps seeing its
     * old session ID after another request has changed it.
     */
    public Key key() {
        return views.state.key;
    }

    State visibleState() {
        synchronized (lock) {
            return views.visibleState();
        }
    }

    public List<Attribute> select(Predicate<Attribute> condition) {
        synchronized (lock) {
            return views.state.select(condition);
        }
    }

    boolean isInUse() {
        synchronized (lock) {
            return !views.isEmpty() || calls > 0;
        }
    }

    /**
     * Reports whether a running request could still give the session a new ID, because it has not sent its headers yet.
     * If so, this server must not end the HttpSession, even if klatch has ended the stored session.
     *
     * <p>For example, a request that changes the password logs its user out everywhere, which ends this session in
     * klatch. It then calls changeSessionId to stay logged in. That call would fail on an ended HttpSession.
     */
    boolean mayStillLogIn() {
        synchronized (lock) {
            return views.others(null).anyMatch(view -> view.isRunning() && !view.exchange.isCommitted());
        }
    }

    void evictIfUnused() {
        synchronized (lock) {
            if (views.isEmpty()) {
                klatch.cache.remove(this);
            }
        }
    }

    /**
     * Returns the running request that has created the session or changed its ID, if klatch does not know the new ID
     * yet. Returns null if there is no such request.
     */
    Exchange issuerOfUnsavedId() {
        if (!views.state.hasNewKey()) {
            return null;
        }
        synchronized (lock) {
            return views.others(null)
                    .filter(view -> view.savesLater() && view.state == views.state)
                    .map(view -> view.exchange)
                    .findFirst()
                    .orElse(null);
        }
    }

    /**
     * Evicts the attributes from memory. This object keeps its ID and timestamps, which are enough to notice the
     * session's end, or to load the session again. The caller must hold {@link #lock}.
     *
     * @return a temporary session that has the evicted attributes. The caller must call {@link #passivate} on it.
     */
    SharedSession unload() {
        State full = views.state;
        var empty = new State(full.key, full.key);
        empty.hasListener = full.hasListener;
        empty.attributes.put(Names.TIMEOUT, full.attribute(Names.TIMEOUT).reverted());
        views.state = empty;
        container.clearLocalNotes();
        unloaded = true;

        var contents = new SharedSession(klatch, full);
        contents.container.setTimes(container.times());
        return contents;
    }

    /**
     * Runs a call such as getAttribute. If the cache has evicted the session's attributes, they are loaded again first.
     * That is needed because an application may keep an HttpSession, and use it long after the request.
     */
    private <T> T whileLoaded(Supplier<T> call) {
        synchronized (lock) {
            calls++;
        }
        try {
            if (unloaded && isValid() && !container.isExpiring() && klatch.cache.load(key()) != this) {
                throw new IllegalStateException("The session has ended");
            }
            return call.get();
        } finally {
            synchronized (lock) {
                calls--;
            }
        }
    }

    /**
     * Updates the attributes and timestamps from a version of the session that klatch has returned. The caller must
     * hold {@link #saving}, except if the session has ended in klatch, where no save can change it any more.
     */
    void refresh(State state, Revision revision) {
        synchronized (lock) {
            Map<String, Object> changes = state.changesIn(revision);
            views.beforeRefresh(state, revision, changes);
            state.refresh(revision, changes, attribute -> dropped(state, attribute));
            // Take the time of the last access from klatch only if another server has changed the session. klatch does
            // not record every access, so this server's own time is usually more exact.
            if (!changes.isEmpty()) {
                container.setTimes(container.times().accessedAt(revision.time("lastAccess")));
            }
            if (container.times().created() == 0) {
                container.setTimes(container.times().createdAt(revision.time("created")));
            }
            unloaded &= state != views.state;
        }
        if (state.hasListener) {
            klatch.listeners.subscribe();
        }
    }

    private void dropped(State state, Attribute attribute) {
        // After a change of ID, requests that began earlier still use the old State. Call valueUnbound only for a
        // removal from the latest State. An object that is removed from an old one may still be in the session.
        boolean current = state == views.state;
        if (current && attribute.isLocal() && attribute.value instanceof HttpSessionBindingListener) {
            toUnbind.add(new HttpSessionBindingEvent(
                    container.getSession(), Names.unescape(attribute.name), attribute.value));
        }
    }

    /**
     * Calls valueUnbound on the objects that only this JVM has, and whose attributes another server has removed. That
     * server could not make the call, because it does not have the objects. The caller does not hold {@link #lock}.
     */
    void unbindDropped() {
        Stream.generate(toUnbind::poll).takeWhile(Objects::nonNull).forEach(event -> {
            try {
                klatch.runInApplication(() -> ((HttpSessionBindingListener) event.getValue()).valueUnbound(event));
            } catch (RuntimeException e) {
                klatch.log(Level.ERROR, "A listener failed for " + this, e);
            }
        });
    }

    /** Gives the session a new ID in this JVM, and returns it. klatch learns the new ID with the next save. */
    public String changeId() {
        Key key = klatch.newKey();
        State old;
        synchronized (lock) {
            old = views.visibleState();
            View caller = views.caller();
            if (caller != null) {
                caller.exchange.credentials.idChanged();
            }
            replaceState(old, views.rotate(key));
        }
        container.announceNewId(key.cookie(), old.key.cookie());
        return key.cookie();
    }

    /**
     * Replaces the session's {@link State} with {@code next}, which has another key, and moves the session to that key
     * in the cache. It does nothing if the session has ended, or no longer has the key of {@code expected} because
     * another request has changed the ID first.
     */
    void replaceState(State expected, State next) {
        if (key().equals(expected.key) && isValid()) {
            klatch.cache.remove(this);
            views.state = next;
            klatch.cache.add(this);
        }
    }

    /**
     * Returns an attribute's value without recording a read, and without adding the value to the request's next save.
     * The caller must therefore not change the value.
     */
    Object peek(State state, String name) {
        Attribute attribute;
        synchronized (lock) {
            attribute = state.attributes.get(name);
        }
        return attribute == null ? null : klatch.decoder.valueOf(attribute, state, this);
    }

    /**
     * Returns an attribute's value for the application, and records the read for klatch's validation. If the value is a
     * mutable object, the request's next save serializes it, in case the application has changed it in place.
     */
    private Object read(String name) {
        Attribute attribute;
        synchronized (lock) {
            attribute = views.find(name);
            views.read(name, attribute);
            if (attribute == null || attribute.decoded) {
                return attribute == null ? null : handOut(attribute);
            }
        }
        Object value = klatch.decoder.valueOf(attribute, visibleState(), this);
        synchronized (lock) {
            if (!attribute.decoded) {
                // This thread is in the middle of deserializing this very value, and the value's readObject or
                // sessionDidActivate has called getAttribute for it. Return what there is so far.
                return value;
            }
        }
        // Look the attribute up again. During the decoding, another server's change may have replaced the Attribute
        // object that this request sees.
        return read(name);
    }

    private Object handOut(Attribute attribute) {
        if (attribute.unreadable && !klatch.ignoresUnreadable && !container.isExpiring()) {
            // Normally the application never meets a value that cannot be deserialized, because a request ends such a
            // session before the application runs. Here, either the value was loaded after the request began, or the
            // caller is a background thread. Throw, and leave it to the next request to end the session.
            throw new IllegalStateException("Session attribute \"" + attribute.name + "\" cannot be read");
        }
        if (!Values.isPlain(attribute.value)) {
            views.use(attribute);
        }
        return attribute.value;
    }

    /** Sets an attribute, or removes it if the value is null, and returns the old value. */
    private Object write(String name, Object value) {
        boolean excluded = value != null && !Names.isInternal(name) && container.excludes(Names.unescape(name), value);
        if (value != null && klatch.users.isIdentifiedBy(name)) {
            if (excluded) {
                klatch.users.excluded(name);
            } else if (!(value instanceof Serializable)) {
                throw new IllegalArgumentException("Session attribute \"" + name + "\" names the user, so "
                        + value.getClass().getName() + " must be serializable");
            }
        }
        Object old = peek(visibleState(), name);
        synchronized (lock) {
            Attribute attribute = views.find(name);
            if (attribute != null && attribute.decoded) {
                // Take the old value again, now under the monitor, because another thread may have replaced it since
                // the peek. The container calls valueUnbound on the returned value, so two threads must not return the
                // same
                // one.
                old = attribute.value;
            }
            if (value == null
                    && Thread.currentThread().equals(unbinder)
                    && attribute != null
                    && attribute.hasPlaceholder()) {
                visibleState().forget(attribute);
            } else {
                views.set(name, value, excluded);
            }
            return old;
        }
    }

    /** Calls sessionDidActivate or sessionWillPassivate on a value, if the value is an activation listener. */
    void notifyActivationListener(Object value, BiConsumer<HttpSessionActivationListener, HttpSessionEvent> method) {
        if (value instanceof HttpSessionActivationListener) {
            try {
                method.accept((HttpSessionActivationListener) value, new HttpSessionEvent(container.getSession()));
            } catch (RuntimeException e) {
                klatch.log(Level.ERROR, "A listener failed for " + this, e);
            }
        }
    }

    /**
     * Calls sessionWillPassivate on the objects in memory, before this server forgets them. Values that klatch does not
     * store, because a filter excludes them, are removed from the session, because no server could load them again.
     */
    public void passivate() {
        for (Attribute attribute : select(attribute -> attribute.decoded)) {
            notifyActivationListener(attribute.value, HttpSessionActivationListener::sessionWillPassivate);
        }
        removeLocalValues();
    }

    /**
     * Unbinds the values that only this JVM has. Other servers must keep their own objects, so {@link #write} does not
     * record these removals as changes. Undoing them afterwards would be too late: another thread may save the session
     * while a listener runs, as in {@link #flush}.
     */
    private void removeLocalValues() {
        // The container unbinds in the order of a hash table of the application's names, which differ from the escaped
        // ones.
        var names = new HashSet<String>();
        select(Attribute::isLocal).forEach(attribute -> names.add(Names.unescape(attribute.name)));
        unbinder = Thread.currentThread();
        try {
            for (String name : names) {
                try {
                    container.unbind(name);
                } catch (RuntimeException e) {
                    klatch.log(Level.ERROR, "A listener failed for " + this, e);
                }
            }
        } finally {
            unbinder = null;
        }
    }

    /**
     * Saves the attributes that were set where no {@link Exchange} would save them: by a valve that runs before
     * klatch's valve, or through an HttpSession.Accessor.
     */
    public void flush() {
        klatch.cache.flush(this, false);
    }

    /** Returns the session's ID as the calling thread's request sees it. */
    public String getId() {
        return visibleState().key.cookie();
    }

    /** Returns the key of {@link #getId}. */
    public Key visibleKey() {
        return visibleState().key;
    }

    /** Returns the user under whom klatch lists the session, or "". */
    public String getUser() {
        return visibleState().user;
    }

    @Override
    public String toString() {
        return "KlatchSession[" + key().id() + "]";
    }

    /** Returns the time since the last use that this server knows of. */
    long localIdleMillis() {
        return container.localIdleMillis();
    }

    /** Returns a lower bound for the time since the session's last request on any server. It calls klatch. */
    public long idleMillis() {
        Key stored = views.state.storedKey;
        Revision latest = stored == null ? null : klatch.engine.outsideRequest().inspect(stored);
        return latest == null ? localIdleMillis() : Math.min(localIdleMillis(), latest.minIdleMillis());
    }

    public int getMaxInactiveInterval() {
        Object seconds = read(Names.TIMEOUT);
        return seconds instanceof Integer ? (Integer) seconds : 0;
    }

    public void setMaxInactiveInterval(int seconds) {
        if (!Integer.valueOf(seconds).equals(read(Names.TIMEOUT))) {
            whileLoaded(() -> write(Names.TIMEOUT, seconds));
        }
    }

    public Principal getPrincipal() {
        synchronized (lock) {
            views.read(Names.PRINCIPAL, views.find(Names.PRINCIPAL));
        }
        return (Principal) peek(visibleState(), Names.PRINCIPAL);
    }

    public void setPrincipal(Principal principal) {
        write(Names.PRINCIPAL, principal);
    }

    public String getAuthType() {
        return (String) read(Names.AUTH_TYPE);
    }

    public void setAuthType(String authType) {
        write(Names.AUTH_TYPE, authType);
    }

    /** Returns a note, which is a value that is stored with the session, but is not among its attributes. */
    public Object getNote(String name) {
        return read(Names.INTERNAL + name);
    }

    /** Sets a note, or removes it if the value is null. */
    public void setNote(String name, Object value) {
        write(Names.INTERNAL + name, value);
    }

    /**
     * Ends the session in klatch, and then in this JVM. The method is synchronized, but an application's
     * {@code synchronized (session)} cannot block it: applications get only the container's facade, which is a different
     * object.
     */
    public synchronized void expire(boolean notify) {
        if (!isValid() || container.isExpiring()) {
            return;
        }
        State state = visibleState();
        if (state.hasListener && !isInUse()) {
            // No request is using the session, so this server's copy may be out of date. Reload it, because listeners
            // such as sessionDestroyed are about to run, and may read the attributes.
            klatch.cache.refresh(this);
        }
        Reply reply;
        saving.lock(); // a save in flight may create the session, or change its key
        try {
            reply = state.storedKey == null ? null : delete(state);
        } finally {
            saving.unlock();
        }
        // The session had already ended in klatch, perhaps through an earlier attempt of this very DELETE. Another
        // server may be calling its listeners by now, so use endGone, which does not call them a second time.
        if (reply != null && reply.isGone()) {
            endGone(state, notify);
            return;
        }
        try {
            end(notify);
        } finally {
            if (reply != null && reply.receipt() != null) {
                klatch.engine.queue.acknowledge(reply.receipt());
            }
        }
    }

    /**
     * Ends a session in this JVM after klatch has ended it. Its listeners must run on only one server. So if it has
     * any, {@link Listeners#check} tries to claim the session from klatch's queue of ended sessions, and calls the
     * listeners only if this server is the first to claim it.
     */
    synchronized void endGone(State state, boolean notify) {
        if (state.hasListener) {
            klatch.listeners.check(List.of(this));
        }
        end(notify && !state.hasListener);
    }

    private Reply delete(State state) {
        View caller;
        synchronized (lock) {
            caller = views.caller();
        }
        // After a logout, klatch refuses a login by any request that was already using the session. The exception is
        // the request that has logged out, which klatch recognizes by the Klatch-Proof header of the DELETE. So send a
        // request's header only if that request is itself ending the session, and not, say, an administrator.
        boolean own = caller != null
                && (caller.exchange == Exchange.current()
                        || (Exchange.current() == null && caller.exchange.isPendingAsync()));
        var remote = new RemoteSession(klatch.engine, own ? caller.exchange : new WebRequest());
        try {
            return remote.delete(state.storedKey, true, false);
        } catch (KlatchException e) {
            if (Exchange.current() != null) {
                Exchange.current().fail(e);
            }
            throw e;
        }
    }

    /**
     * Ends the session in this JVM. If notify is true, all listeners run. If notify is false, this method does only
     * what no other server can do: it unbinds the values that only this JVM has, and closes this server's WebSockets of
     * the session.
     */
    synchronized void end(boolean notify) {
        if (!isValid() || container.isExpiring()) {
            return;
        }
        try {
            unbindDropped();
            if (notify) {
                container.endWithListeners();
            } else {
                container.setValid(false);
                removeLocalValues();
            }
        } finally {
            klatch.cache.remove(this);
            closeConnections();
        }
    }

    /** Closes the session's WebSockets, and ends its event streams. */
    void closeConnections() {
        streams.forEach(EventStream::end);
        container.closeWebSockets(socketIds);
    }

    /** Stands in for the container's map of attributes. It overrides only the four methods that the containers call. */
    @SuppressWarnings("serial") // only the values are serialized
    private final class Attributes extends ConcurrentHashMap<String, Object> {
        @Override
        public Object get(Object name) {
            AtomicReference<Object> own = container.ownAttribute((String) name);
            return own != null ? own.get() : whileLoaded(() -> read(Names.escape((String) name)));
        }

        @Override
        public Object put(String name, Object value) {
            AtomicReference<Object> own = container.ownAttribute(name);
            return own != null ? own.getAndSet(value) : whileLoaded(() -> write(Names.escape(name), value));
        }

        @Override
        public Object remove(Object name) {
            return put((String) name, null);
        }

        @Override
        public KeySetView<String, Object> keySet() {
            return whileLoaded(this::names);
        }

        private KeySetView<String, Object> names() {
            var all = new ConcurrentHashMap<String, Object>();
            synchronized (lock) {
                views.list();
                for (String name : views.visibleState().attributes.keySet()) {
                    if (!Names.isInternal(name) && views.find(name).exists()) {
                        all.put(Names.unescape(name), name);
                    }
                }
            }
            return all.keySet();
        }
    }
}
