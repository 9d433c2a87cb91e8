package klatch.cache;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.util.Base64;
import java.util.UUID;
import klatch.client.Sha256;

/**
 * Computes the scopes of one cache. A scope is a hash that stands for what an invalidation can name: the whole cache,
 * a key or a tag. Nodes see only scopes; see docs/contributing/cache-protocol.md#scopes.
 */
final class Scopes {
    private static final int MAX_NAME_BYTES = 128;
    private static final int LENGTH = 22;

    final String all;
    /** The tag of each value that may have come from a load. See {@link ClearRepeat}. */
    final String loaded;

    private final String prefix;

    Scopes(String application, String cache) {
        prefix = application + '\0' + cache + '\0';
        all = hash(prefix);
        loaded = hash(prefix + "tklatch:loaded");
    }

    String ofKey(String key) {
        return hash(prefix + 'k' + key);
    }

    /** Returns a new scope for which {@link #isMark} is true. */
    String newMark() {
        return all.substring(0, LENGTH / 2) + hash(UUID.randomUUID().toString()).substring(LENGTH / 2);
    }

    /** Reports whether a scope is the cache's own, or begins like it. */
    boolean isMark(String scope) {
        return scope.regionMatches(0, all, 0, LENGTH / 2);
    }

    /** Throws IllegalArgumentException if the nodes would refuse this name of an application or a cache. */
    static void checkName(String what, String name) {
        if (!name.matches("[^\\p{Cc}\\p{Cs}]+") || name.getBytes(UTF_8).length > MAX_NAME_BYTES) {
            throw new IllegalArgumentException("The name of " + what + " must have 1 to " + MAX_NAME_BYTES
                    + " bytes, and no control characters: \"" + name + "\"");
        }
    }

    private static String hash(String text) {
        return Base64.getUrlEncoder().encodeToString(Sha256.of(bytesOf(text))).substring(0, LENGTH);
    }

    private static byte[] bytesOf(String text) {
        if (UTF_8.newEncoder().canEncode(text)) {
            return text.getBytes(UTF_8);
        }
        // UTF-8 replaces each lone surrogate with "?", so two keys would share a value. A visitor can send such a key
        // as JSON. No text in UTF-8 begins with the byte 0xff.
        ByteBuffer bytes = ByteBuffer.allocate(1 + 2 * text.length()).put((byte) 0xff);
        bytes.asCharBuffer().put(text);
        return bytes.array();
    }
}
