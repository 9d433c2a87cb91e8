package klatch.glassfish;

import java.time.Instant;
import klatch.manager.ListedSession;

/** An entry in the list of a user's sessions. It is immutable. */
public final class UserSession extends ListedSession {
    UserSession(String id, Instant loginTime, Instant lastAccess, boolean current) {
        super(id, loginTime, lastAccess, current);
    }
}
