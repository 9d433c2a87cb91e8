package klatch.spring.session;

import java.util.Set;
import java.util.function.Function;
import klatch.spring.HashingRegistry;
import org.springframework.session.security.SpringSessionBackedSessionRegistry;

/**
 * Makes {@code maximumSessions} hold across servers. Spring's registry lists a user's sessions, and passes each listed
 * ID to findById. klatch lists sessions by their hashes, and its findById refuses a hash, so that a hash cannot serve
 * as a cookie. This registry therefore has a private repository whose findById accepts hashes. That is safe because no
 * ID from a cookie or header is looked up through that repository to give a visitor a session.
 */
final class ServletRegistry extends SpringSessionBackedSessionRegistry<KlatchSession> implements HashingRegistry {
    private final Sessions sessions;

    ServletRegistry(Sessions sessions) {
        super(new KlatchSessionRepository(sessions) {
            @Override
            public KlatchSession findById(String id) {
                return sessions.findByIdOrHash(id, sessions.current.get());
            }
        });
        this.sessions = sessions;
        sessions.bookkeeping.addAll(expiryMarks());
    }

    /**
     * Returns the attributes with which Spring marks a session as expired. Their names are not public, so this method
     * lets Spring expire a sample session.
     *
     * <p>These attributes must count as {@linkplain Sessions#bookkeeping bookkeeping}. Suppose that a slow request
     * loads the session, a login elsewhere marks it as expired, and the slow request then changes the session's ID. The
     * session could continue from that request's snapshot, and an ordinary attribute with the mark would be lost.
     */
    private Set<String> expiryMarks() {
        var sample = new KlatchSession(new Visit(sessions), sessions.keyOf("sample"));
        sample.stored.ended = true; // so that it is not saved
        var repository = new KlatchSessionRepository(sessions) {
            @Override
            public KlatchSession findById(String id) {
                return sample;
            }
        };
        new SpringSessionBackedSessionRegistry<>(repository)
                .getSessionInformation(sample.getId())
                .expireNow();
        return sample.getAttributeNames();
    }

    @Override
    public <T> T withHashes(String sessionId, Function<String, T> function) {
        Visit visit = sessions.current.get();
        sessions.current.remove();
        try {
            return function.apply(sessions.keyOf(sessionId).id());
        } finally {
            sessions.current.set(visit);
        }
    }
}
