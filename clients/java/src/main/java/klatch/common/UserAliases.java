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
 * Finds users by their aliases. An alias is another name for a user. For example, an OpenID Connect logout token does
 * not have Ann's user name, but only the identity provider's ID for her.
 *
 * <p>For each alias, the cluster stores a JSON document that lists the users who have that alias. The document's TTL is
 * chosen so that it outlives the sessions that were logged in with the alias.
 */
public final class UserAliases {
    private static final String PATH = "/v1/documents/tomcat-alias-";
    /**
     * Extra lifetime that an alias gets whenever it is written. An alias must outlive its session, and each request
     * extends the session. Without the slack, each request would thus have to write the alias again.
     */
    private static final Duration SLACK = Duration.ofHours(12);

    /**
     * How much later than its session an alias must expire. The margin covers clock skew, and an outage in which the
     * session stays in use but the alias cannot be renewed.
     */
    private static final Duration MARGIN = Duration.ofHours(12);

    private static final Duration FOREVER = Duration.ofDays(3650);
    private static final int MAX_CONFLICTS = 10;

    private final Supplier<Client> client;

    /** Takes a supplier of the client, because a Tomcat manager creates a new client whenever it starts. */
    public UserAliases(Supplier<Client> client) {
        this.client = client;
    }

    /**
     * Hashes the parts of a name, such as an identity provider's URL and its ID for a user, into one alias. An alias
     * has no spaces, so callers can join several aliases with spaces.
     */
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
     * Returns the time until which the cluster must keep the aliases of a session's user. That is when the session
     * would expire if it got no further request, plus {@link #MARGIN}.
     *
     * @param idleSeconds the session's idle timeout. Zero or less means that the session has none.
     */
    public static Instant neededUntil(long idleSeconds) {
        long lifetime = idleSeconds + idleSeconds / 10; // klatch expires a session at most a tenth late
        return Instant.now().plus(MARGIN).plus(idleSeconds > 0 ? Duration.ofSeconds(lifetime) : FOREVER);
    }

    /**
     * Records in the cluster that a user has these aliases, and keeps those records at least until the given time. It
     * returns the time at which the first of the records expires.
     */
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
