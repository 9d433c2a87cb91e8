package klatch.spring.session;

import java.util.Set;
import java.util.function.Function;
import klatch.servlet.RememberCookies;
import klatch.servlet.RememberedDevice;
import klatch.spring.HashingRegistry;
import org.springframework.session.security.SpringSessionBackedSessionRegistry;

/**
 * Makes {@code maximumSessions} hold across servers. Spring's registry lists a user's sessions, and passes each listed
 * ID to findById. But klatch lists sessions under hashes of their IDs, and its public findById refuses a hash, so that
 * a hash cannot serve as a cookie.
 *
 * <p>This registry therefore has a private repository whose findById accepts hashes. That is safe because only the
 * registry uses the private repository. A visitor's session is never loaded through it.
 */
final class ServletRegistry extends SpringSessionBackedSessionRegistry<KlatchSession> implements HashingRegistry {
    private final Sessions sessions;

    ServletRegistry(Sessions sessions) {
        super(new KlatchSessionRepository(sessions) {
            @Override
            public KlatchSession findById(String id) {
                return sessions.findByIdOrHash(id, sessions.current.get());
            }

            /**
             * Saves the mark of expireNow, which is the registry's only change. The remember-me cookie must end at
             * once, because the session may time out before Spring finds the mark.
             */
            @Override
            public void save(KlatchSession session) {
                super.save(session);
                Visit caller = sessions.current.get();
                RememberedDevice device = caller instanceof ServletVisit ? ((ServletVisit) caller).device : null;
                RememberCookies.revokeNoted(sessions.client, session.stored.text(RememberedDevice.NOTE), device);
            }
        });
        this.sessions = sessions;
        sessions.bookkeeping.addAll(expiryMarks());
    }

    /**
     * Returns the names of the attributes with which Spring marks a session as expired. The names are not public, so
     * this method lets Spring expire a sample session, and looks at what Spring has set.
     *
     * <p>klatch needs the names to declare them as {@linkplain Sessions#bookkeeping bookkeeping}. Otherwise a session
     * could lose its mark, and escape maximumSessions:
     *
     * <ol>
     *   <li>A slow request loads the session.
     *   <li>A login elsewhere exceeds maximumSessions, and marks the session as expired.
     *   <li>The slow request changes the session's ID. If its save conflicts, the node continues from the attributes of
     *       step 1, which lack the mark. Only bookkeeping attributes keep their latest values.
     * </ol>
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
        sessions.current.set(new Visit(sessions));
        try {
            return function.apply(sessions.keyOf(sessionId).id());
        } finally {
            sessions.current.set(visit);
        }
    }
}
