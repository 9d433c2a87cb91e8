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
 * Lets any server with the Tomcat manager handle an OpenID Connect back-channel logout, in which the identity provider
 * posts a logout token to the application. {@link OidcAliases} explains how the token leads to the sessions to end.
 *
 * <p>Spring logs a session out by sending itself a request with the session's cookie. The cluster stores no cookies, so
 * this class leaves the logout to Spring only if this server has handled the login, and still has the session in
 * memory. Otherwise it deletes the session from the cluster itself.
 */
@ConditionalOnMissingBean(OidcSessionRegistry.class)
final class KlatchOidcSessionRegistry implements OidcSessionRegistry, ServletRequestListener {
    /**
     * The name of the {@linkplain SessionNotes session note} that holds the {@linkplain OidcAliases aliases} by which a
     * logout token finds the session. They are separated by spaces.
     */
    private static final String ALIASES = "oidc";
    /** The name of the Tomcat session note that holds Spring's OidcSessionInformation. The note stays in this JVM. */
    private static final String LOGIN = "oidc.login";
    /**
     * This prefix plus the user's name is the name of a Tomcat session note, which stays in this JVM. The note holds
     * the time at which the login's {@linkplain OidcAliases aliases} expire in the cluster.
     */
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
            // Spring calls this method at a login, for the request's own session. It also calls it after a failed
            // back-channel logout, to register that logout's session again. This is the second case. It needs no work,
            // because this registry never removes a registration before the session ends.
            return;
        }
        notes.set(session, ALIASES, String.join(" ", OidcAliases.ofLogin(login)));
        session.setNote(LOGIN, login);
        renew(session, login.getPrincipal().getName());
    }

    /**
     * Does nothing. Spring calls this method when a session ends or changes its ID. But the OpenID Connect login is
     * recorded in the session itself, so the record survives a change of ID, and ends with the session.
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
     * Calls {@link #renewIfDue} when a request begins. The call in {@link #requestDestroyed} is not enough: an
     * asynchronous request ends on another thread, where the request's session cannot be found.
     */
    @Override
    public void requestInitialized(ServletRequestEvent event) {
        renewIfDue();
    }

    /**
     * Calls {@link #renewIfDue} when a request ends. The request may have raised the session's timeout, and the login's
     * {@linkplain OidcAliases aliases} must not expire before the session does.
     */
    @Override
    public void requestDestroyed(ServletRequestEvent event) {
        renewIfDue();
    }

    /**
     * Extends the lifetime of the {@linkplain OidcAliases aliases} by which a logout token finds the current session,
     * if they could expire before the session does. A logout thus still ends a session that has been in use for days.
     * For each session, this method calls the cluster when this server first sees the session, and then about twice a
     * day.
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
            // Only log the failure, because a page that only reads must still be served while the cluster cannot write.
            // The session's next request tries the renewal again.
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
