package klatch.manager;

import java.time.Instant;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import klatch.common.Key;
import klatch.common.UserIndex;

/**
 * The methods of each container's class UserSessions.
 *
 * @param <S> that container's class UserSession
 */
public abstract class SessionsByUser<S extends ListedSession> {
    private final SharedManager manager;

    protected SessionsByUser(SharedManager manager) {
        this.manager = manager;
    }

    protected abstract S entry(String id, Instant loginTime, Instant lastAccess, boolean current);

    /**
     * Returns the user's live sessions, oldest first. A new login is listed once it is saved, which is just before the
     * login's response begins.
     */
    public List<S> list(String user) {
        String current = currentId();
        var sessions = new ArrayList<S>();
        for (Map<String, Object> fields : index().list(user)) {
            String id = (String) fields.get("id");
            Instant login = Instant.parse((String) fields.get("bound"));
            Instant lastAccess = Instant.parse((String) fields.get("lastAccess"));
            sessions.add(entry(id, login, lastAccess, id.equals(current)));
        }
        return sessions;
    }

    /**
     * Ends one of the user's sessions, given its {@linkplain ListedSession#getId ID} from {@link #list}. If the user has
     * no session with that ID, the method ends nothing, and returns false.
     */
    public boolean end(String user, String id) {
        if (list(user).stream().noneMatch(session -> session.getId().equals(id))) {
            return false;
        }
        manager.engine.outsideRequest().delete(Key.ofHash(id), false, true).orThrow();
        return true;
    }

    /**
     * Ends all of the user's sessions and remember-me cookies, including those of the calling request. To keep the
     * caller logged in, as after a password change, call {@code request.changeSessionId()} after this method, in the
     * same request.
     */
    public void endAll(String user) {
        endAll(user, List.of());
    }

    /** Like {@link #endAll(String)}, but also in the applications with the given names. */
    public void endAll(String user, Collection<String> also) {
        index().revoke(user, Exchange.currentProof(), also);
    }

    private UserIndex index() {
        if (!manager.isRunning()) {
            throw new IllegalStateException(
                    "klatch is not running. In a test without Tomcat, set klatch.enabled=false");
        }
        return manager.userIndex;
    }

    private static String currentId() {
        SharedSession session = Exchange.currentSession();
        Key key = session == null ? null : session.visibleState().storedKey;
        return key == null ? null : key.id();
    }
}
