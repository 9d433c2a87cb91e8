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
     * Returns the session's ID. If the session comes from findByIndexNameAndIndexValue or from an event, the result may
     * be a hash of the ID, because klatch does not store the IDs themselves. A hash does not work as a cookie or
     * header.
     */
    @Override
    public String getId() {
        return key.cookie();
    }

    /**
     * Gives the session a new ID. The change reaches the cluster with the next save. Until then, the old ID still
     * works.
     *
     * @throws IllegalStateException if {@link #getId} returns only a hash, as for a session that was found by listing a
     *     user's sessions
     */
    @Override
    public String changeSessionId() {
        Assert.state(key.secret() != null, "A listed session cannot get a new ID");
        key = sessions.newKey();
        hasChangedId = true;
        stored.visit.idChanged();
        return getId();
    }

    /**
     * Returns an attribute, or null.
     *
     * <p>If the attribute cannot be deserialized, the first matching rule applies:
     *
     * <ol>
     *   <li>The method returns null with klatch.on-unreadable=ignore, or if the session has ended, or if {@link #getId}
     *       returns only a hash.
     *   <li>If this is the current request's session, it is replaced by a new, empty one. The method returns null if
     *       the request has used no attribute yet, or if the unreadable attribute holds the user. Otherwise it throws.
     *   <li>For any other session, such as one that a job has loaded with findById, the method throws, and the session
     *       stays as it is.
     * </ol>
     *
     * @throws IllegalStateException if the attribute cannot be deserialized, as described above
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
            // The attribute cannot be deserialized, so replace the session by a new, empty one. Then throw, because
            // returning null can be dangerous: a request that has already read its user would take null for "second
            // factor pending" to mean that the login is complete. Null is safe in two cases, because the request then
            // sees a visitor who is not logged in:
            // - The request has used no attribute yet.
            // - The unreadable attribute is the one that holds the user, as after an upgrade of Spring Security.
            boolean mayContinue = !attributes.areUsed() || sessions.users.isIdentifiedBy(Names.escape(name));
            startAfresh();
            if (mayContinue) {
                return;
            }
        }
        throw new IllegalStateException("Session attribute \"" + name + "\" cannot be read", cause);
    }

    /**
     * Reports whether an attribute that cannot be deserialized reads as absent, instead of causing an error. That is so
     * with klatch.on-unreadable=ignore. It is also so if the session has ended, or was found by listing a user's
     * sessions, because listeners and administrators must be able to inspect such a session. A missing attribute grants
     * no access there, since no visitor's request runs with that session object.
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
     * Returns the time of the last request. If the session was found by listing a user's sessions, the time may be too
     * early by a tenth of the timeout, because the node does not record every request.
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
