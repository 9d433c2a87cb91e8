package klatch.spring;

import jakarta.servlet.ServletRequestEvent;
import jakarta.servlet.ServletRequestListener;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import klatch.client.KlatchException;
import klatch.tomcat.SessionNotes;
import klatch.tomcat.UserAliases;
import klatch.tomcat.UserSession;
import klatch.tomcat.UserSessions;
import org.apache.catalina.Session;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.security.oauth2.client.oidc.authentication.logout.OidcLogoutToken;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionInformation;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionRegistry;
import org.springframework.security.oauth2.core.ClaimAccessor;

/**
 * Lets any server handle an OpenID Connect back-channel logout.
 *
 * <p>A logout token names the provider's session ("sid") or else its user ("sub"). A login makes both into aliases of
 * the user, and notes them in the session. So a token leads to the user, and then to the matching sessions.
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

    /** Covers clock skew, and outages during which aliases cannot be renewed. */
    private static final Duration MARGIN = Duration.ofHours(12);

    private static final Duration FOREVER = Duration.ofDays(3650);

    private final UserSessions users;
    private final UserAliases aliases;
    private final SessionNotes notes;

    KlatchOidcSessionRegistry(Installer installer) {
        users = new UserSessions(installer.manager);
        aliases = new UserAliases(installer.manager);
        notes = new SessionNotes(installer.manager);
    }

    @Override
    public void saveSessionInformation(OidcSessionInformation login) {
        Session session = notes.current();
        if (session == null || !session.getId().equals(login.getSessionId())) {
            return; // Spring hands back a session that it could not log out, and that is still registered
        }
        List<String> names = aliasesOf(login.getPrincipal(), "sid");
        names.addAll(aliasesOf(login.getPrincipal(), "sub"));
        notes.set(session, ALIASES, String.join(" ", names));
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
        List<String> names = aliasesOf(token, token.getSessionId() == null ? "sub" : "sid");
        var candidates = new HashSet<String>();
        names.forEach(name -> candidates.addAll(aliases.find(name)));
        var forSpring = new ArrayList<OidcSessionInformation>();
        for (String user : candidates) {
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
        var expiries = new ArrayList<Instant>();
        for (String name : notes.get(session, ALIASES).split(" ")) {
            expiries.add(aliases.add(name, user, neededUntil(session)));
        }
        session.setNote(RENEWED_UNTIL + user, Collections.min(expiries));
    }

    /** klatch expires a session at most a tenth late. */
    private static Instant neededUntil(Session session) {
        long idle = session.getMaxInactiveInterval();
        return Instant.now().plus(MARGIN).plus(idle > 0 ? Duration.ofSeconds(idle + idle / 10) : FOREVER);
    }

    /** Returns one alias for each audience, or none if the token lacks the claim. */
    private static List<String> aliasesOf(ClaimAccessor token, String claim) {
        var names = new ArrayList<String>();
        if (token.hasClaim(claim) && token.hasClaim("aud")) {
            for (String audience : token.getClaimAsStringList("aud")) {
                names.add(
                        UserAliases.of(token.getClaimAsString("iss"), audience, claim, token.getClaimAsString(claim)));
            }
        }
        return names;
    }
}
