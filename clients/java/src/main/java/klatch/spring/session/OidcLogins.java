package klatch.spring.session;

import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import klatch.client.Call;
import klatch.client.KlatchException;
import klatch.common.Names;
import klatch.common.UserAliases;
import klatch.common.UserAttributes;
import org.springframework.util.Assert;

/**
 * Lets any server handle an OpenID Connect back-channel logout. A login stores its
 * {@linkplain klatch.spring.OidcAliases aliases} in the cluster and in its session, so that a logout token leads to
 * that session. The methods may block.
 *
 * <p>Spring would log a session out by sending itself a request with the session's cookie. klatch stores no cookies, so
 * this class ends the sessions itself, and the registries return none to Spring.
 */
final class OidcLogins {
    /** The session attribute with the login's aliases, separated by spaces. */
    private static final String ALIASES = "klatch.oidc";
    /**
     * The session attribute that records until when the cluster stores the login's aliases, and for which user. Its
     * value is that time, a space, and the user's name.
     */
    private static final String RENEWAL = "klatch.oidc.renewal";

    private final Sessions sessions;
    private final UserAliases aliases;

    OidcLogins(Sessions sessions) {
        this.sessions = sessions;
        aliases = new UserAliases(() -> sessions.client);
        sessions.bookkeeping.add(RENEWAL);
    }

    /**
     * Stores a login's aliases in the cluster, and sets the attributes {@link #ALIASES} and {@link #RENEWAL}, which are
     * saved with the login. If the aliases cannot be stored, it throws, and the login fails.
     */
    void register(Visit caller, String sessionId, String user, List<String> names) {
        Assert.state(caller != null && caller.owns(sessionId), "Only a session's own request can register its login");
        KlatchSession session = caller.session;
        session.setAttribute(RENEWAL, renew(session, Names.ofUser(user), names));
        session.setAttribute(ALIASES, String.join(" ", names));
    }

    /** Ends this application's sessions that have any of the aliases. */
    void end(Visit caller, List<String> names) {
        for (String user : aliases.find(names)) {
            Map<String, KlatchSession> listed =
                    sessions.findByIndex(KlatchSessionRepository.PRINCIPAL_NAME_INDEX_NAME, user, caller);
            for (KlatchSession session : listed.values()) {
                if (names.stream().anyMatch(note(session, ALIASES)::contains)) {
                    session.stored.visit.run(session.stored::delete);
                }
            }
        }
    }

    /**
     * Extends the lifetime of the login's aliases in the cluster, if they could expire before the session does. A
     * logout token thus still finds a session that has been in use for days. An extension is due only about twice a
     * day.
     */
    void renewIfDue(KlatchSession session, String user) {
        String names = note(session, ALIASES);
        if (!names.isEmpty() && user.isEmpty() && session.attributes.isStored(UserAttributes.SPRING)) {
            sessions.warnings.oidcLoginWithoutUser();
        }
        if (names.isEmpty() || user.isEmpty() || session.stored.replaced || !isDue(session, user)) {
            return;
        }
        try {
            String renewal = renew(session, user, List.of(names.split(" ")));
            // Store the aliases' new expiry in the session with a separate call. If it were one of the request's
            // writes, a request that only reads would have to save, and could lose a race. If the node refuses the call
            // because the session is locked, the next request tries again.
            String id = session.stored.key.id();
            Call save = new Call("POST /v1/sessions/" + id + "/save?passive", null)
                    .change(Map.of(), Map.of(RENEWAL, renewal));
            sessions.client.send(save.affinity(id).withoutWaiting());
        } catch (KlatchException e) {
            // A page that only reads must still be served while writes fail. The next request tries again.
            sessions.report(e);
        }
    }

    private static boolean isDue(KlatchSession session, String user) {
        String[] renewal = note(session, RENEWAL).split(" ", 2);
        return renewal.length < 2
                || !renewal[1].equals(user)
                || Instant.parse(renewal[0]).isBefore(neededUntil(session));
    }

    /** Stores or extends the aliases in the cluster, and returns the new value of {@link #RENEWAL}. */
    private String renew(KlatchSession session, String user, List<String> names) {
        return aliases.add(names, user, neededUntil(session)) + " " + user;
    }

    private static Instant neededUntil(KlatchSession session) {
        return UserAliases.neededUntil(session.getMaxInactiveInterval().toSeconds());
    }

    /**
     * Returns the attribute {@link #ALIASES} or {@link #RENEWAL}, or "" if it is absent. That does not count as a read
     * by the application.
     */
    private static String note(KlatchSession session, String name) {
        try {
            return Objects.toString(session.attributes.peek(name), "");
        } catch (Codec.UnreadableException e) {
            throw new IllegalStateException("The session attribute " + name + " is reserved for klatch", e);
        }
    }
}
