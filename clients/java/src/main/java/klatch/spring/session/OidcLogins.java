package klatch.spring.session;

import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import klatch.client.Call;
import klatch.client.KlatchException;
import klatch.common.Names;
import klatch.common.UserAliases;
import org.springframework.util.Assert;

/**
 * Lets any server handle an OpenID Connect back-channel logout. A login notes its {@linkplain klatch.spring.OidcAliases
 * aliases} in the session. The methods may block.
 *
 * <p>Spring would log a session out by calling itself with the cookie. klatch stores no cookies, so this class ends the
 * sessions directly, and the registries leave none to Spring.
 */
final class OidcLogins {
    /** The attribute with the aliases, separated by spaces. */
    private static final String ALIASES = "klatch.oidc";
    /** The attribute that says until when the aliases last, and after a space, to which user they lead. */
    private static final String RENEWAL = "klatch.oidc.renewal";

    private final Sessions sessions;
    private final UserAliases aliases;

    OidcLogins(Sessions sessions) {
        this.sessions = sessions;
        aliases = new UserAliases(() -> sessions.client);
        sessions.bookkeeping.add(RENEWAL);
    }

    /** Stores a login's aliases, or throws. The attributes are saved with the login. */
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

    /** Keeps the aliases for as long as their session. That takes calls only twice a day. */
    void renewIfDue(KlatchSession session, String user) {
        String names = note(session, ALIASES);
        if (names.isEmpty() || user.isEmpty() || session.stored.replaced || !isDue(session, user)) {
            return;
        }
        try {
            String renewal = renew(session, user, List.of(names.split(" ")));
            // This is a call of its own, or a request that only reads could lose a race. If the node refuses it because
            // the session is locked, the next request repeats the renewal.
            String id = session.stored.key.id();
            Call save = new Call("POST /v1/sessions/" + id + "/save?passive", null)
                    .change(Map.of(), Map.of(RENEWAL, renewal));
            sessions.client.send(save.affinity(id).withoutWaiting());
        } catch (KlatchException e) { // reads go on in an outage, and the next request tries again
            sessions.report(e);
        }
    }

    private static boolean isDue(KlatchSession session, String user) {
        String[] renewal = note(session, RENEWAL).split(" ", 2);
        return renewal.length < 2
                || !renewal[1].equals(user)
                || Instant.parse(renewal[0]).isBefore(neededUntil(session));
    }

    /** Returns the new value of {@link #RENEWAL}. */
    private String renew(KlatchSession session, String user, List<String> names) {
        return aliases.add(names, user, neededUntil(session)) + " " + user;
    }

    private static Instant neededUntil(KlatchSession session) {
        return UserAliases.neededUntil(session.getMaxInactiveInterval().toSeconds());
    }

    /** Returns one of the two attributes, or "". That does not count as a read by the application. */
    private static String note(KlatchSession session, String name) {
        try {
            return Objects.toString(session.attributes.peek(name), "");
        } catch (Codec.UnreadableException e) {
            throw new IllegalStateException("The session attribute " + name + " is reserved for klatch", e);
        }
    }
}
