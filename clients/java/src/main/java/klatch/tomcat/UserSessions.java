package klatch.tomcat;

import jakarta.servlet.ServletContext;
import java.time.Instant;
import klatch.client.KlatchException;
import klatch.manager.SessionsByUser;
import org.apache.catalina.Globals;
import org.apache.catalina.Manager;
import org.apache.catalina.WebResourceRoot;

/**
 * Lists and ends a user's sessions, on all servers of this application. In Spring Boot, this is a bean. The methods are
 * thread-safe, and throw {@link KlatchException} if the cluster does not serve the call. They throw
 * IllegalStateException if klatch has no way to tell whose sessions the application has.
 */
public final class UserSessions extends SessionsByUser<UserSession> {
    /** Uses the given manager's cluster, once that manager has started. */
    public UserSessions(KlatchManager manager) {
        super(manager.shared);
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

    @Override
    protected UserSession entry(String id, Instant loginTime, Instant lastAccess, boolean current) {
        return new UserSession(id, loginTime, lastAccess, current);
    }
}
