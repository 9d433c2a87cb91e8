package klatch.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Arrays;
import java.util.Base64;

/** The names of a session. */
final class Key {
    private final String cookie;
    private final String secret;
    private final String id;

    Key(String cookie, String secret, String id) {
        this.cookie = cookie;
        this.secret = secret;
        this.id = id;
    }

    static String hash(String text) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(Arrays.copyOf(sha256(text), 20));
    }

    static byte[] sha256(String text) {
        try {
            return MessageDigest.getInstance("SHA-256").digest(text.getBytes(UTF_8));
        } catch (NoSuchAlgorithmException e) {
            throw new AssertionError("Every JVM has SHA-256", e);
        }
    }

    /** Returns the value of the session cookie, with this server's route. */
    String cookie() {
        return cookie;
    }

    /** Returns the credential for klatch, which ends with a hash of the application's name. */
    String secret() {
        return secret;
    }

    /** Returns the hash of the secret, by which the console and the logs know the session. */
    String id() {
        return id;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Key && ((Key) other).id.equals(id);
    }

    @Override
    public int hashCode() {
        return id.hashCode();
    }

    @Override
    public String toString() {
        return id;
    }
}
