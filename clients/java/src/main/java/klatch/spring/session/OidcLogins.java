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
 * Lets any server handle an OpenID Connect back-channel logout, in which the identity provider posts a logout token to
 * the application. The token has only the provider's IDs for the user and the login. So each login stores those IDs,
 * called {@linkplain klatch.spring.OidcAliases aliases}, in the cluster and in its session, and a token's aliases then
 * lead to that session. The methods may block.
 *
 * <p>Spring would log a session out by sending itself a request with the session's cookie. klatch stores no cookies, so
 * this class ends the sessions itself, and Spring is given no session to log out.
 */
final class OidcLogins {
    /**
     * The name of the session attribute by which a logout token recognizes its session. The attribute has the identity
     * provider's IDs for the login, as {@linkplain klatch.spring.OidcAliases hashes} separated by spaces.
     */
    private static final String ALIASES = "klatch.oidc";
    /**
     * The name of the session attribute that tells {@link #renewIfDue} when to act. The cluster has records that map
     * the identity provider's IDs to the session's user ({@link UserAliases}), and those records expire. The
     * attribute's value is the time of that expiry, a space, and the user's name.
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
     * Registers a login, so that a logout token can find its session. This method stores the login's
     * {@linkplain klatch.spring.OidcAliases aliases}, "names", in the cluster, and throws if it cannot, which fails the
     * login. It also sets the attributes {@link #ALIASES} and {@link #RENEWAL}, which are saved with the login.
     */
    void register(Visit caller, String sessionId, String user, List<String> names) {
        Assert.state(caller != null && caller.owns(sessionId), "Only a session's own request can register its login");
        KlatchSession session = caller.session;
        session.setAttribute(RENEWAL, renew(session, Names.ofUser(user), names));
        session.setAttribute(ALIASES, String.join(" ", names));
    }

    /**
     * Ends this application's sessions that a logout token refers to. "names" are the token's
     * {@linkplain klatch.spring.OidcAliases aliases}.
     */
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
     * Extends the lifetime of the {@linkplain klatch.spring.OidcAliases aliases} by which a logout token finds a
     * session, if they could expire before the session does. A logout thus still ends a session that has been in use
     * for days. An extension is due only about twice a day.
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
            // Save the attribute RENEWAL with a call of its own. If it were saved with the application's changes, even
            // a request that only reads would have to save, and could lose a race. This call does not wait for the
            // session's lock. If the session is locked, the next request tries again.
            String id = session.stored.key.id();
            Call save = new Call("POST /v1/sessions/" + id + "/save?passive", null)
                    .change(Map.of(), Map.of(RENEWAL, renewal));
            sessions.client.send(save.affinity(id).withoutWaiting());
        } catch (KlatchException e) {
            // Only log the failure, because a page that only reads must still be served while the cluster cannot write.
            // The session's next request tries the renewal again.
            sessions.report(e);
        }
    }

    private static boolean isDue(KlatchSession session, String user) {
        String[] renewal = note(session, RENEWAL).split(" ", 2);
        return renewal.length < 2
                || !renewal[1].equals(user)
                || Instant.parse(renewal[0]).isBefore(neededUntil(session));
    }

    /**
     * Records in {@link UserAliases} that the identity provider's IDs, "names", belong to the user, for longer than the
     * session can stay idle. It returns the new value for the attribute {@link #RENEWAL}.
     */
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
