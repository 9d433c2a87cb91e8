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
 * Lets any server with the Tomcat manager handle an OpenID Connect back-channel logout. A login notes its
 * {@linkplain OidcAliases aliases} in the session.
 *
 * <p>Spring logs a session out by calling itself with the cookie, which klatch never stores. Only the server of the
 * login can do that; the others end the session directly.
 */
@ConditionalOnMissingBean(OidcSessionRegistry.class)
final class KlatchOidcSessionRegistry implements OidcSessionRegistry, ServletRequestListener {
    /** The stored note with the aliases, separated by spaces. */
    private static final String ALIASES = "oidc";
    // These notes stay in this JVM.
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
            return; // Spring hands back a session that it could not log out, and that is still registered
        }
        notes.set(session, ALIASES, String.join(" ", OidcAliases.ofLogin(login)));
        session.setNote(LOGIN, login);
        renew(session, login.getPrincipal().getName());
    }

    /** Does nothing, because a registration follows its session's ID, and ends with it. */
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

    /** Covers asynchronous requests, which end on other threads. */
    @Override
    public void requestInitialized(ServletRequestEvent event) {
        renewIfDue();
    }

    /** Covers a timeout that the request has raised. */
    @Override
    public void requestDestroyed(ServletRequestEvent event) {
        renewIfDue();
    }

    /** Keeps the aliases for as long as their session. That takes calls only twice a day, or on a new server. */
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
        } catch (KlatchException e) { // reads go on in an outage, and the next request tries again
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
