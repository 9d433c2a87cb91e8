package klatch.spring.session;

import java.util.Set;
import java.util.function.Function;
import klatch.spring.HashingRegistry;
import org.springframework.session.security.SpringSessionBackedSessionRegistry;

/**
 * Makes {@code maximumSessions} hold across servers. Spring's registry lists a user's sessions, and passes each listed
 * ID to findById. klatch lists hashes, which its repository refuses there. So this registry has a private repository
 * that accepts them. That is safe because no cookie or header reaches it.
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
     * <p>They must count as {@linkplain Sessions#bookkeeping bookkeeping}. Otherwise a slow request that changes the
     * session's ID would continue from its older snapshot, and so remove the mark.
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
