package klatch.common;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Arrays;
import java.util.Base64;
import klatch.client.Sha256;

/**
 * The three names of one session:
 *
 * <ul>
 *   <li>the cookie's value, which the application knows as the session ID;
 *   <li>the secret, which this library derives from the cookie, and sends with its calls to the cluster;
 *   <li>klatch's ID for the session, which is a hash of the secret.
 * </ul>
 *
 * <p>If a session was found by listing a user's sessions, only the hash is known, and the secret is null.
 */
public final class Key {
    private final String cookie;
    private final String secret;
    private final String id;

    public Key(String cookie, String secret, String id) {
        this.cookie = cookie;
        this.secret = secret;
        this.id = id;
    }

    /** Returns the key of a session of which only the {@link #id} is known. */
    public static Key ofHash(String id) {
        return new Key(id, null, id);
    }

    public static String hash(String text) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(Arrays.copyOf(sha256(text), 20));
    }

    public static byte[] sha256(String text) {
        return Sha256.of(text.getBytes(UTF_8));
    }

    /**
     * Returns the value of the session cookie. Under the Tomcat manager, the value includes this server's jvmRoute, if
     * one is set.
     */
    public String cookie() {
        return cookie;
    }

    /**
     * Returns the secret that opens the session in the cluster. It is derived from the cookie and the application's
     * name, so one application's cookie does not work in another.
     */
    public String secret() {
        return secret;
    }

    /** Returns the hash of the secret, by which the console and the logs know the session. */
    public String id() {
        return id;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Key key && key.id.equals(id);
    }

    @Override
    public int hashCode() {
        return id.hashCode();
    }

    @Override
    public String toString() {
        return id;
    }

    /** Reports whether a text has the form of an {@link #id}. */
    public static boolean isHash(String text) {
        return text.matches("[\\w-]{27}");
    }
}
