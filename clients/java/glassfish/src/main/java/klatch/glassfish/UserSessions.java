package klatch.glassfish;

import jakarta.servlet.ServletContext;
import java.time.Instant;
import klatch.manager.SessionsByUser;

/**
 * Lists and ends a user's sessions, on all servers of this application. The methods are thread-safe, and throw
 * {@link klatch.client.KlatchException} if the cluster does not serve the call. They throw IllegalStateException if
 * klatch has no way to tell whose sessions the application has.
 */
public final class UserSessions extends SessionsByUser<UserSession> {
    private UserSessions(GlassFishManager manager) {
        super(manager);
    }

    /**
     * Returns the instance for an application.
     *
     * @throws IllegalStateException if the application does not use klatch
     */
    public static UserSessions of(ServletContext application) {
        if (application.getAttribute(KlatchManager.ATTRIBUTE) instanceof GlassFishManager manager) {
            return new UserSessions(manager);
        }
        throw new IllegalStateException(
                "The application has no persistence-type=\"klatch\", or a second copy of klatch's jar");
    }

    @Override
    protected UserSession entry(String id, Instant loginTime, Instant lastAccess, boolean current) {
        return new UserSession(id, loginTime, lastAccess, current);
    }
}
