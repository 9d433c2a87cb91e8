package klatch.common;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.Reply;

/**
 * Lists and revokes a user's sessions in one application. It is thread-safe.
 *
 * <p>If an application has its own login, and has not said where it keeps the user, all its sessions are guests to
 * klatch. A revocation would succeed, and end nothing. The methods throw IllegalStateException instead.
 */
public final class UserIndex {
    private final Client client;
    private final UserAttributes users;
    private final BooleanSupplier hasKnownLogin;
    private final String setting;

    /**
     * Creates the index of the client's application.
     *
     * @param hasKnownLogin reports whether the application has a kind of login that klatch recognizes by itself
     * @param setting the name of the setting that names the user's attribute
     */
    public UserIndex(Client client, UserAttributes users, BooleanSupplier hasKnownLogin, String setting) {
        this.client = client;
        this.users = users;
        this.hasKnownLogin = hasKnownLogin;
        this.setting = setting;
    }

    /** Reports whether an application has Spring Security's or Shiro's logins on its class path. */
    public static boolean hasSecurityFramework(ClassLoader application) {
        return application.getResource("org/springframework/security/web/SecurityFilterChain.class") != null
                || application.getResource("org/apache/shiro/subject/Subject.class") != null;
    }

    /** Returns the node's entries for the user's live sessions, oldest first. */
    public List<Map<String, Object>> list(String user) {
        Reply reply = client.send(new Call("GET " + Names.sessionsPath(user), null).affinity(user));
        List<?> entries = (List<?>) reply.orThrow().json().get("sessions");
        // A listed session proves that klatch knows this application's users, even if this process cannot tell how.
        if (entries.isEmpty() && !knowsUsers()) {
            throw new IllegalStateException("klatch cannot tell whose sessions this application has, so it can "
                    + "neither list nor end a user's. Set " + setting + " to the session attribute that names the "
                    + "user, with a string, a number, a UUID or a Principal");
        }
        return entries.stream().map(Reply::object).collect(Collectors.toList());
    }

    /**
     * Ends all of the user's sessions and remember-me cookies.
     *
     * @param proof the Klatch-Proof header of the calling request, or null
     * @param also the names of other applications in which to end them too
     */
    public void revoke(String user, String proof, Collection<String> also) {
        if (!knowsUsers()) {
            list(user);
        }
        String others = also.stream()
                .map(name -> "&also=" + URLEncoder.encode(name, StandardCharsets.UTF_8))
                .collect(Collectors.joining());
        client.send(new Call("DELETE " + Names.sessionsPath(user) + "?confirm" + others, null)
                        .header("Idempotency-Key", UUID.randomUUID())
                        .header("Klatch-Proof", proof)
                        .affinity(user)
                        .logout())
                .orThrow();
    }

    private boolean knowsUsers() {
        if (users.hasFoundUser()) {
            return true;
        }
        return !users.hasMissedUser() && (users.isConfigured() || hasKnownLogin.getAsBoolean());
    }
}
