package klatch.common;

import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.Supplier;
import klatch.client.Call;
import klatch.client.Client;
import klatch.client.Reply;

/**
 * Finds users by other names, such as the IDs in an OpenID Connect logout token. Each alias is a document in the
 * cluster, which lists the users who have that alias. The document expires later than their sessions do.
 */
public final class UserAliases {
    private static final String PATH = "/v1/documents/tomcat-alias-";
    /** How much longer than requested an alias lives, so that it needs a write only about twice a day. */
    private static final Duration SLACK = Duration.ofHours(12);

    /**
     * How long an alias must outlive its session. That allows for clock skew, and for an outage during which the alias
     * cannot be extended.
     */
    private static final Duration MARGIN = Duration.ofHours(12);

    private static final Duration FOREVER = Duration.ofDays(3650);
    private static final int MAX_CONFLICTS = 10;

    private final Supplier<Client> client;

    /** Takes a supplier of the client, because a Tomcat manager creates a new client whenever it starts. */
    public UserAliases(Supplier<Client> client) {
        this.client = client;
    }

    /** Returns the alias for a name with several parts. It is a hash without spaces. */
    public static String of(String... parts) {
        return Key.hash(String.join("\0", parts));
    }

    /** Returns the users who have any of the aliases. */
    public Set<String> find(List<String> aliases) {
        var found = new TreeSet<String>();
        aliases.forEach(alias -> found.addAll(users(read(alias))));
        return found;
    }

    /**
     * Returns until when the aliases of a session must last, if the session is not used again after now.
     *
     * @param idleSeconds the session's idle timeout. Zero or less means that it has none.
     */
    public static Instant neededUntil(long idleSeconds) {
        long lifetime = idleSeconds + idleSeconds / 10; // klatch expires a session at most a tenth late
        return Instant.now().plus(MARGIN).plus(idleSeconds > 0 ? Duration.ofSeconds(lifetime) : FOREVER);
    }

    /** Gives a user the aliases until at least the given time, and returns when the first of them expires. */
    public Instant add(List<String> aliases, String user, Instant until) {
        var expiries = new ArrayList<Instant>();
        for (String alias : aliases) {
            expiries.add(add(alias, user, until));
        }
        return Collections.min(expiries);
    }

    private Instant add(String alias, String user, Instant until) {
        for (int conflicts = 0; ; conflicts++) {
            Reply stored = read(alias);
            Set<String> users = users(stored);
            boolean exists = stored.status() == 200;
            Instant expires = exists ? Instant.parse((String) stored.json().get("expires")) : Instant.EPOCH;
            if (users.contains(user) && expires.isAfter(until)) {
                return expires;
            }
            users.add(user);
            expires = Collections.max(List.of(expires, until.plus(SLACK)));
            long ttl = Duration.between(Instant.now(), expires).toSeconds() + 1;
            var call = new Call("PUT " + PATH + alias + "?ttl=" + ttl + "s", null)
                    .header("If-Match", exists ? stored.etag() : null)
                    .header("If-None-Match", exists ? null : "*")
                    .json(Map.of("users", List.copyOf(users), "expires", expires.toString()));
            Reply reply = client.get().send(call.affinity(alias));
            if (reply.status() != 412 || conflicts == MAX_CONFLICTS) {
                reply.orThrow();
                return expires;
            }
        }
    }

    private Reply read(String alias) {
        Reply reply = client.get().send(new Call("GET " + PATH + alias + "?consistency=latest", null).affinity(alias));
        return reply.isError("document-gone") ? reply : reply.orThrow();
    }

    private static Set<String> users(Reply document) {
        var users = new TreeSet<String>();
        for (Object user : (List<?>) document.json().getOrDefault("users", List.of())) {
            users.add((String) user);
        }
        return users;
    }
}
