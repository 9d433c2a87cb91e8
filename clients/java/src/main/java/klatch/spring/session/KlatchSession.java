package klatch.spring.session;

import java.time.Duration;
import java.time.Instant;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Collectors;
import klatch.common.Key;
import klatch.common.Names;
import org.springframework.session.Session;
import org.springframework.util.Assert;

/** One request's copy of a session. Its methods are thread-safe, and make no calls to the cluster. */
public final class KlatchSession implements Session {
    final Attributes attributes;
    final StoredSession stored;
    volatile Key key;
    volatile boolean hasChangedId;
    volatile Instant created = Instant.now();
    volatile Instant lastAccess = created;
    /** Whether setLastAccessedTime has been called, so that the next save must restart the idle timeout. */
    volatile boolean touched;

    private final Sessions sessions;
    private volatile Duration timeout;

    KlatchSession(Visit visit, Key key) {
        this.key = key;
        sessions = visit.sessions;
        timeout = sessions.settings.sessionTimeout;
        attributes = new Attributes(sessions.codec, sessions.policy);
        stored = new StoredSession(this, visit);
    }

    /**
     * Returns the ID. A session from a user's list of sessions, or from an event, may return its hash instead, which
     * does not work as a cookie or header.
     */
    @Override
    public String getId() {
        return key.cookie();
    }

    /**
     * Gives the session a new ID. The cluster keeps the old ID until the next save.
     *
     * @throws IllegalStateException if the session is known only by its hash
     */
    @Override
    public String changeSessionId() {
        Assert.state(key.secret() != null, "A listed session cannot get a new ID");
        key = sessions.newKey();
        hasChangedId = true;
        return getId();
    }

    /**
     * Returns an attribute, or null. If the attribute cannot be deserialized, the request's session ends, and this
     * object continues as a new, empty session.
     *
     * @throws IllegalStateException if the attribute cannot be deserialized, and the request has already used other
     *     attributes, or the caller is not the session's own request
     */
    @Override
    @SuppressWarnings("unchecked")
    public <T> T getAttribute(String name) {
        try {
            return name == null ? null : (T) attributes.get(Names.escape(name));
        } catch (Codec.UnreadableException e) {
            handleUnreadable(name, e.getCause());
            return null;
        }
    }

    private void handleUnreadable(String name, Throwable cause) {
        sessions.warnings.unreadable(name, cause, sessions.codec.ignoresUnreadable);
        if (ignoresUnreadable()) {
            return;
        }
        if (stored.visit.isRequest()) {
            // Returning null could be dangerous. Suppose that a request has read its user, and now asks for an
            // unreadable "second factor pending". It would take null for a complete login. Null is safe if the request
            // has used no attribute yet, or if the unreadable attribute is the one that names the user, as after an
            // upgrade of Spring Security. In those two cases, the visitor just gets the login page.
            boolean mayContinue = !attributes.areUsed() || sessions.users.isIdentifiedBy(Names.escape(name));
            startAfresh();
            if (mayContinue) {
                return;
            }
        }
        throw new IllegalStateException("Session attribute \"" + name + "\" cannot be read", cause);
    }

    /**
     * Reports whether unreadable attributes appear to be absent. They always do in a session from a user's list of
     * sessions, or from an event. No visitor gets access through such a session, and the application must still be able
     * to end it.
     */
    private boolean ignoresUnreadable() {
        return sessions.codec.ignoresUnreadable || key.secret() == null || stored.ended;
    }

    private void startAfresh() {
        stored.abandoned = true;
        attributes.clear();
        key = sessions.newKey();
        created = Instant.now();
        timeout = sessions.settings.sessionTimeout;
    }

    @Override
    public Set<String> getAttributeNames() {
        return attributes.names().stream()
                .filter(name -> !ignoresUnreadable() || attributes.isReadable(name))
                .map(Names::unescape)
                .collect(Collectors.toSet());
    }

    @Override
    public void setAttribute(String name, Object value) {
        attributes.set(Names.escape(name), value);
    }

    @Override
    public void removeAttribute(String name) {
        setAttribute(name, null);
    }

    @Override
    public Instant getCreationTime() {
        return created;
    }

    /**
     * Marks the session as used. The given time is not stored, because the node records the access by its own clock.
     */
    @Override
    public void setLastAccessedTime(Instant time) {
        lastAccess = time;
        touched = true;
    }

    /**
     * Returns the time of the last request. For a session from a user's list of sessions, that time may lag by a tenth
     * of the timeout.
     */
    @Override
    public Instant getLastAccessedTime() {
        return lastAccess;
    }

    /** Sets the idle timeout. A negative one means none, and zero ends the session when it is saved. */
    @Override
    public void setMaxInactiveInterval(Duration interval) {
        timeout = Objects.requireNonNull(interval);
    }

    @Override
    public Duration getMaxInactiveInterval() {
        return timeout;
    }

    /**
     * Reports whether the session is known to have ended. It does not compare the last access with the timeout, because
     * another server may have used the session meanwhile. The cluster decides when a session expires.
     */
    @Override
    public boolean isExpired() {
        return stored.ended;
    }

    @Override
    public String toString() {
        return "KlatchSession[" + key.id() + "]";
    }
}
