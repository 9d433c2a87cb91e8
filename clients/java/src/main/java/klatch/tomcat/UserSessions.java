package klatch.tomcat;

import jakarta.servlet.ServletContext;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import klatch.client.KlatchException;
import klatch.common.Key;
import klatch.common.UserIndex;
import org.apache.catalina.Globals;
import org.apache.catalina.Manager;
import org.apache.catalina.WebResourceRoot;

/**
 * Lists and ends a user's sessions, on all servers of this application. In Spring Boot, this is a bean. The methods are
 * thread-safe, and throw {@link KlatchException} if the cluster does not serve the call. They throw
 * IllegalStateException if klatch has no way to tell whose sessions the application has.
 */
public final class UserSessions {
    private final KlatchManager manager;

    /** Uses the given manager's cluster, once that manager has started. */
    public UserSessions(KlatchManager manager) {
        this.manager = manager;
    }

    /**
     * Returns the instance for an application.
     *
     * @throws IllegalStateException if the application does not use klatch
     */
    public static UserSessions of(ServletContext application) {
        var resources = (WebResourceRoot) application.getAttribute(Globals.RESOURCES_ATTR);
        Manager manager = resources == null ? null : resources.getContext().getManager();
        if (!(manager instanceof KlatchManager)) {
            throw new IllegalStateException("The application has no KlatchManager, or a second copy of klatch's jar");
        }
        return new UserSessions((KlatchManager) manager);
    }

    /**
     * Returns the user's live sessions, oldest first. A new login is listed once it is saved, which is just before the
     * login's response begins.
     */
    public List<UserSession> list(String user) {

        String current = currentId();
        var sessions = new ArrayList<UserSession>();
        for (Map<String, Object> fields : index().list(user)) {
            String id = (String) fields.get("id");
            Instant login = Instant.parse((String) fields.get("bound"));
            Instant lastAccess = Instant.parse((String) fields.get("lastAccess"));
            sessions.add(new UserSession(id, login, lastAccess, id.equals(current)));
        }
        return sessions;
    }

    /**
     * Ends one of the user's sessions, given its {@linkplain UserSession#getId ID} from {@link #list}. If the user has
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
        if (!manager.getState().isAvailable()) {
            throw new IllegalStateException(
                    "klatch is not running. In a test without Tomcat, set klatch.enabled=false");
        }
        return manager.userIndex;
    }

    private static String currentId() {
        KlatchSession session = Exchange.currentSession();
        Key key = session == null ? null : session.visibleState().storedKey;
        return key == null ? null : key.id();
    }
}
