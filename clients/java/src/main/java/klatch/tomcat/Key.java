package klatch.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Arrays;
import java.util.Base64;

/**
 * The names of a session.
 *
 * @param cookie the value of the session cookie, with this server's route
 * @param secret the credential for klatch, which ends with a hash of the application's name, if it has one
 * @param id the hash of the secret, by which the console and the listeners know the session
 */
record Key(String cookie, String secret, String id) {
    static String hash(String text) {
        try {
            byte[] digest = MessageDigest.getInstance("SHA-256").digest(text.getBytes(UTF_8));
            return Base64.getUrlEncoder().withoutPadding().encodeToString(Arrays.copyOf(digest, 20));
        } catch (NoSuchAlgorithmException e) {
            throw new AssertionError("Every JVM has SHA-256", e);
        }
    }

    @Override
    public String toString() {
        return id;
    }
}
