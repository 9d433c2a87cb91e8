package klatch.spring.session;

import java.util.Collection;
import java.util.Map;
import klatch.client.KlatchException;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.SessionRepository;

/**
 * Spring Session's repository for servlets. It is a bean of {@link KlatchHttpSessionConfiguration}, which Spring Boot
 * applies by itself. The methods are thread-safe, and throw {@link KlatchException} if klatch does not serve a call.
 */
public class KlatchSessionRepository implements FindByIndexNameSessionRepository<KlatchSession> {
    private final Sessions sessions;

    KlatchSessionRepository(Sessions sessions) {
        this.sessions = sessions;
    }

    @Override
    public KlatchSession createSession() {
        return new Visit(sessions).create();
    }

    /** Saves what has been assigned, attribute by attribute. It never brings back an ended session. */
    @Override
    public void save(KlatchSession session) {
        sessions.save(session, Visit.NO_STATUS);
    }

    /**
     * Returns a session without restarting its idle timeout, or null. The hash under which a session is listed finds
     * nothing here, so that it cannot serve as a cookie.
     */
    @Override
    public KlatchSession findById(String id) {
        return sessions.findById(id, sessions.current.get());
    }

    /** Ends this application's session with an ID or a listed hash, whoever its user is. */
    @Override
    public void deleteById(String id) {
        sessions.delete(id, sessions.current.get());
    }

    /**
     * Returns a user's sessions in this application, oldest first. There is no other index. The calling request's
     * session has its ID, and the others have a hash.
     */
    @Override
    public Map<String, KlatchSession> findByIndexNameAndIndexValue(String indexName, String indexValue) {
        return sessions.findByIndex(indexName, indexValue, sessions.current.get());
    }

    /**
     * Copies sessions with their IDs, users and remaining lifetimes, and logs its progress. Run it while no server
     * serves requests: later, it would bring back the sessions of users who have logged out.
     *
     * @return the number of copies. Sessions that have expired, or that klatch already has, are skipped.
     * @throws IllegalStateException at the end, if a session could not be copied, or the source has none of the IDs
     */
    public int importFrom(SessionRepository<?> source, Collection<String> ids) {
        return new Importer(sessions, source::findById, ids).run();
    }
}
