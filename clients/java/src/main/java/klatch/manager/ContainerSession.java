package klatch.manager;

import jakarta.servlet.http.HttpSession;
import java.util.Set;
import java.util.concurrent.atomic.AtomicReference;

/**
 * The container's own object for a {@link SharedSession}. It extends the container's standard session, which checks
 * arguments and calls listeners, and leaves everything that is stored to the SharedSession.
 */
public interface ContainerSession {
    /** The timestamps that a container keeps for a session, in Unix milliseconds. They are 0 until it is loaded. */
    record Times(long created, long previousAccess, long latestAccess) {
        Times createdAt(long time) {
            return new Times(time, previousAccess, latestAccess);
        }

        /** Returns the timestamps after another server has used the session at the given time. */
        Times accessedAt(long time) {
            long previous = Math.max(previousAccess, time);
            return new Times(created, previous, Math.max(latestAccess, previous));
        }
    }

    SharedSession shared();

    /** Returns the object that the application gets. */
    HttpSession getSession();

    /** Reports whether the session has not ended in this JVM. It must not end an idle session. */
    boolean isValid();

    void setValid(boolean valid);

    /** Reports whether {@link #endWithListeners} is calling the listeners. */
    boolean isExpiring();

    /** Ends the session in this JVM as the container's standard session does, with all listeners. */
    void endWithListeners();

    /** Removes an attribute and calls its listeners, even if the session has ended. */
    void unbind(String name);

    /** Calls the listeners for a change of the session's ID. */
    void announceNewId(String newId, String oldId);

    /** Reports whether a filter keeps an attribute out of klatch, so that it stays in this JVM. */
    boolean excludes(String name, Object value);

    /**
     * Returns the holder of an attribute that belongs to the container, or null for any other name. Such an attribute
     * is neither saved nor listed, so each server has its own.
     */
    default AtomicReference<Object> ownAttribute(String name) {
        return null;
    }

    /** Closes this server's WebSockets of the session, given the IDs that it had when they were opened. */
    void closeWebSockets(Set<String> ids);

    /** Forgets the container's notes that are not stored in klatch. */
    void clearLocalNotes();

    Times times();

    void setTimes(Times times);

    /** Returns the time since the last use that this server knows of. */
    long localIdleMillis();
}
