package klatch.manager;

import java.time.Instant;

/** An entry in the list of a user's sessions. It is immutable. */
public class ListedSession {
    private final String id;
    private final Instant loginTime;
    private final Instant lastAccess;
    private final boolean current;

    protected ListedSession(String id, Instant loginTime, Instant lastAccess, boolean current) {
        this.id = id;
        this.loginTime = loginTime;
        this.lastAccess = lastAccess;
        this.current = current;
    }

    /** Returns the ID that the console shows. It does not work as a cookie, so a page may contain it. */
    public String getId() {
        return id;
    }

    /** Returns when the user logged in. */
    public Instant getLoginTime() {
        return loginTime;
    }

    /** Returns the time of the last request, which may lag by a tenth of the idle timeout. */
    public Instant getLastAccess() {
        return lastAccess;
    }

    /** Reports whether this is the session of the request that asked for the list. */
    public boolean isCurrent() {
        return current;
    }
}
