package klatch.spring;

import java.util.function.Function;

/**
 * Implemented by klatch's versions of Spring Security's SessionRegistry. Spring expects a registry to list sessions by
 * their cookie values. The cluster stores only a {@linkplain klatch.common.Key#id hash} for each session, so these
 * registries list the hashes instead. This interface is not for applications, and may change in any release.
 */
public interface HashingRegistry {
    /**
     * Runs a function during which the registry lists every session under its hash. Normally, the calling request's own
     * session is listed under its cookie value instead.
     *
     * @param sessionId a session's cookie value
     * @param function receives that session's hash
     */
    <T> T withHashes(String sessionId, Function<String, T> function);
}
