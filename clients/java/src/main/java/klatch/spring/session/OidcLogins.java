package klatch.spring.session;

import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import klatch.client.KlatchException;
import klatch.common.Names;
import klatch.common.UserAliases;
import klatch.common.UserAttributes;
import klatch.session.Write;
import org.springframework.util.Assert;

/**
 * Lets any server handle an OpenID Connect back-channel logout, in which the identity provider posts a logout token to
 * the application. The methods may block.
 *
 * <p>The token has only the provider's own IDs for the user or the login. Hashes of those IDs are called
 * {@linkplain klatch.spring.OidcAliases aliases}. Each login stores its aliases twice: in {@link UserAliases}, where a
 * logout finds the user, and in a session attribute, by which the logout picks among that user's sessions.
 *
 * <p>Spring Security would end each such session by sending the application a logout request with the session's cookie.
 * klatch stores no cookies, so this class ends the sessions itself, and Spring is told that no session matches.
 */
final class OidcLogins {
    /**
     * The name of the session attribute that has the login's {@linkplain klatch.spring.OidcAliases aliases}, separated
     * by spaces. An OpenID Connect logout ends the sessions that have one of its token's aliases in this attribute.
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
     * Registers a login, so that a logout token can find its session later. This method records in {@link UserAliases}
     * that the aliases belong to the user. If that fails, it throws, which fails the login. It also sets the session
     * attributes {@link #ALIASES} and {@link #RENEWAL}.
     *
     * @param names the login's {@linkplain klatch.spring.OidcAliases aliases}: hashes of the identity provider's IDs
     *     for the user and the login
     */
    void register(Visit caller, String sessionId, String user, List<String> names) {
        Assert.state(caller != null && caller.owns(sessionId), "Only a session's own request can register its login");
        KlatchSession session = caller.session;
        session.setAttribute(RENEWAL, renew(session, Names.ofUser(user), names));
        session.setAttribute(ALIASES, String.join(" ", names));
    }

    /**
     * Ends this application's sessions that an OpenID Connect logout token refers to.
     *
     * @param names the token's {@linkplain klatch.spring.OidcAliases aliases}: hashes of the identity provider's ID for
     *     the user or the login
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
     * Keeps a long-lived session within reach of an OpenID Connect logout. Such a logout finds the session's user
     * through records in {@link UserAliases}, which expire. This method writes those records again if they could expire
     * before the session does, or if the session's user has changed. Each write adds twelve spare hours, so most calls
     * do nothing.
     */
    void renewIfDue(KlatchSession session, String user) {
        String names = note(session, ALIASES);
        if (!names.isEmpty() && user.isEmpty() && session.attributes.isStored(UserAttributes.SPRING)) {
            sessions.warnings.oidcLoginWithoutUser();
        }
        if (names.isEmpty() || user.isEmpty() || session.stored.remote.replaced || !isDue(session, user)) {
            return;
        }
        try {
            String renewal = renew(session, user, List.of(names.split(" ")));
            // Note the aliases' new expiry in the session, with a separate call. Using setAttribute would turn a
            // request that only reads into one that saves, and can lose a race. If the session is locked, this call
            // does not wait, and the session's next request tries again.
            sessions.engine.outsideRequest().offer(Write.note(session.stored.key.id(), RENEWAL, renewal));
        } catch (KlatchException e) {
            // Only log the failure, because a page that only reads must still be served while the cluster cannot write.
            // The session's next request tries the renewal again.
            sessions.engine.report(e);
        }
    }

    private static boolean isDue(KlatchSession session, String user) {
        String[] renewal = note(session, RENEWAL).split(" ", 2);
        return renewal.length < 2
                || !renewal[1].equals(user)
                || Instant.parse(renewal[0]).isBefore(neededUntil(session));
    }

    /**
     * Writes the records by which an OpenID Connect logout finds the user. The records will outlast the session's idle
     * timeout.
     *
     * @param names the {@linkplain klatch.spring.OidcAliases aliases} that must lead to the user
     * @return the value for the attribute {@link #RENEWAL}: the records' expiry, a space, and the user's name
     */
    private String renew(KlatchSession session, String user, List<String> names) {
        return aliases.add(names, user, neededUntil(session)) + " " + user;
    }

    private static Instant neededUntil(KlatchSession session) {
        return UserAliases.neededUntil(session.getMaxInactiveInterval().toSeconds());
    }

    /**
     * Returns the attribute {@link #ALIASES} or {@link #RENEWAL}, or "" if it is absent. Unlike getAttribute, this
     * method does not add the attribute to the request's reads, which the node checks for conflicts.
     */
    private static String note(KlatchSession session, String name) {
        try {
            return Objects.toString(session.attributes.peek(name), "");
        } catch (Codec.UnreadableException e) {
            throw new IllegalStateException("The session attribute " + name + " is reserved for klatch", e);
        }
    }
}
