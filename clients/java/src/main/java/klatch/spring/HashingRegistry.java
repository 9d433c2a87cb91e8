package klatch.spring;

import java.util.function.Function;

/**
 * One of klatch's session registries. They list a session by its hash, because klatch stores no cookies. It is not for
 * applications, and may change in any release.
 */
public interface HashingRegistry {
    /**
     * Calls a function with the hash of a session's ID. A registry normally lists the calling request's own session by
     * its real ID. While the function runs, the registry lists that session by its hash too.
     */
    <T> T withHashes(String sessionId, Function<String, T> function);
}
