package klatch.spring;

import jakarta.servlet.ServletRequestEvent;
import jakarta.servlet.ServletRequestListener;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import klatch.client.KlatchException;
import klatch.common.UserAliases;
import klatch.tomcat.SessionNotes;
import klatch.tomcat.UserSession;
import klatch.tomcat.UserSessions;
import org.apache.catalina.Session;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.security.oauth2.client.oidc.authentication.logout.OidcLogoutToken;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionInformation;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionRegistry;

/**
 * Lets any server with the Tomcat manager handle an OpenID Connect back-channel logout. A login stores its
 * {@linkplain OidcAliases aliases} in the cluster and in its session, so that a logout token leads to that session.
 *
 * <p>Spring logs a session out by sending itself a request with the session's cookie, which klatch never stores. Only
 * the server that has handled the login knows the cookie. Any other server ends the session directly.
 */
@ConditionalOnMissingBean(OidcSessionRegistry.class)
final class KlatchOidcSessionRegistry implements OidcSessionRegistry, ServletRequestListener {
    /** The name of the {@linkplain SessionNotes note} that has the session's aliases, separated by spaces. */
    private static final String ALIASES = "oidc";
    // The names of two session notes that stay in this JVM. LOGIN has Spring's record of the login. RENEWED_UNTIL,
    // followed by the user's name, has the time at which the aliases expire.
    private static final String LOGIN = "oidc.login";
    private static final String RENEWED_UNTIL = "oidc.until.";

    private final UserSessions users;
    private final UserAliases aliases;
    private final SessionNotes notes;

    KlatchOidcSessionRegistry(Installer installer) {
        users = new UserSessions(installer.manager);
        notes = new SessionNotes(installer.manager);
        aliases = notes.aliases();
    }

    @Override
    public void saveSessionInformation(OidcSessionInformation login) {
        Session session = notes.current();
        if (session == null || !session.getId().equals(login.getSessionId())) {
            // This call is not for a login. Spring also calls this method to register a session again after it has
            // failed to log that session out. klatch has never removed the registration, so there is nothing to do.
            return;
        }
        notes.set(session, ALIASES, String.join(" ", OidcAliases.ofLogin(login)));
        session.setNote(LOGIN, login);
        renew(session, login.getPrincipal().getName());
    }

    /**
     * Does nothing. The registration is stored in the session, so it survives a change of ID, and ends with the
     * session.
     */
    @Override
    public OidcSessionInformation removeSessionInformation(String sessionId) {
        return null;
    }

    @Override
    public Iterable<OidcSessionInformation> removeSessionInformation(OidcLogoutToken token) {
        List<String> names = OidcAliases.ofLogout(token);
        var forSpring = new ArrayList<OidcSessionInformation>();
        for (String user : aliases.find(names)) {
            for (UserSession listed : users.list(user)) {
                String noted = notes.load(listed.getId()).getOrDefault(ALIASES, "");
                if (names.stream().noneMatch(noted::contains)) {
                    continue;
                }
                Session cached = notes.cached(listed.getId());
                var login = cached == null ? null : (OidcSessionInformation) cached.getNote(LOGIN);
                if (login == null) {
                    users.end(user, listed.getId());
                } else {
                    forSpring.add(login.withSessionId(cached.getId()));
                }
            }
        }
        return forSpring;
    }

    /**
     * Extends the aliases, if that is due, when a request begins. {@link #requestDestroyed} alone is not enough: an
     * asynchronous request ends on another thread, where that method does not find the request's session.
     */
    @Override
    public void requestInitialized(ServletRequestEvent event) {
        renewIfDue();
    }

    /**
     * Extends the aliases, if that is due, when a request ends, because the request may have raised the session's
     * timeout.
     */
    @Override
    public void requestDestroyed(ServletRequestEvent event) {
        renewIfDue();
    }

    /**
     * Extends the lifetime of the login's aliases in the cluster, if they could expire before the session does. A
     * logout token thus still finds a session that has been in use for days. This method calls the cluster about twice
     * a day, and when a server first sees the session.
     */
    private void renewIfDue() {
        Session session = notes.current();
        if (session == null || notes.get(session, ALIASES) == null) {
            return;
        }
        String user = notes.userOf(session);
        var until = (Instant) session.getNote(RENEWED_UNTIL + user);
        if (user.isEmpty() || (until != null && until.isAfter(neededUntil(session)))) {
            return;
        }
        try {
            renew(session, user);
        } catch (KlatchException e) {
            // A page that only reads must still be served while writes fail. The next request tries again.
            session.getManager().getContext().getLogger().debug("klatch: cannot renew an OIDC registration", e);
        }
    }

    private void renew(Session session, String user) {
        List<String> names = List.of(notes.get(session, ALIASES).split(" "));
        session.setNote(RENEWED_UNTIL + user, aliases.add(names, user, neededUntil(session)));
    }

    private static Instant neededUntil(Session session) {
        return UserAliases.neededUntil(session.getMaxInactiveInterval());
    }
}
