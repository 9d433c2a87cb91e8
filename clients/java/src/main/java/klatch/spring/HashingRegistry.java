package klatch.spring;

import java.util.function.Function;

/**
 * One of klatch's implementations of Spring Security's SessionRegistry. klatch stores no cookies, so these registries
 * list a session under its {@linkplain klatch.common.Key#id hash}, and not under the ID in its cookie. This interface
 * is not for applications, and may change in any release.
 */
public interface HashingRegistry {
    /**
     * Calls a function with the hash of a session's ID. While the function runs, the registry lists all sessions under
     * their hashes. At other times, the registry makes an exception for the calling request's own session, and lists
     * that one under the ID in its cookie.
     */
    <T> T withHashes(String sessionId, Function<String, T> function);
}
