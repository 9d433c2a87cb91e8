package klatch.spring.session;

import java.util.Collection;
import java.util.List;
import java.util.Map;
import klatch.client.KlatchException;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.SessionRepository;

/**
 * Spring Session's repository for servlets. {@link KlatchHttpSessionConfiguration} declares this bean, and Spring Boot
 * imports that configuration automatically. The methods are thread-safe, and throw {@link KlatchException} if a call to
 * the cluster fails.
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

    /**
     * Saves the attributes that this copy of the session has changed, and leaves the others as they are stored. If the
     * session has ended meanwhile, a save does not bring it back.
     */
    @Override
    public void save(KlatchSession session) {
        sessions.save(session, Visit.NO_STATUS);
    }

    /**
     * Returns the session with an ID, or null. It does not restart the session's idle timeout. The hashes that
     * {@link #findByIndexNameAndIndexValue} returns in place of IDs find nothing here, so that someone who has seen
     * such a hash cannot use it as a cookie.
     */
    @Override
    public KlatchSession findById(String id) {
        return sessions.findById(id, sessions.current.get());
    }

    /**
     * Ends a session of this application. The argument is the session's ID, or the hash under which
     * {@link #findByIndexNameAndIndexValue} has listed the session. This method does not check that the session belongs
     * to the current user.
     */
    @Override
    public void deleteById(String id) {
        sessions.delete(id, sessions.current.get());
    }

    /**
     * Returns a user's sessions in this application, oldest first. Only PRINCIPAL_NAME_INDEX_NAME is supported, and any
     * other index finds nothing. The map's key is the session's ID for the calling request's own session. For all other
     * sessions, the key is a hash of the ID, because klatch does not store the IDs themselves. Outside a request, a
     * session whose ID the application's code has asked for on this server in the last minute is listed with that ID.
     *
     * @throws IllegalStateException if klatch has no way to tell whose sessions the application has
     */
    @Override
    public Map<String, KlatchSession> findByIndexNameAndIndexValue(String indexName, String indexValue) {
        return sessions.findByIndex(indexName, indexValue, sessions.current.get());
    }

    /**
     * Ends all of a user's sessions in this application, including the caller's, and all remember-me cookies. Unlike
     * deleting the listed sessions, that also reaches a remembered device whose session has expired.
     *
     * @throws IllegalStateException if klatch has no way to tell whose sessions the application has
     */
    public void deleteByPrincipalName(String user) {
        deleteByPrincipalName(user, List.of());
    }

    /** Like {@link #deleteByPrincipalName(String)}, but also in the applications with the given names. */
    public void deleteByPrincipalName(String user, Collection<String> also) {
        Visit caller = sessions.current.get();
        sessions.userIndex.revoke(user, caller == null ? null : caller.credentials.proof, also);
    }

    /**
     * Copies sessions from another repository, with their IDs, users and remaining lifetimes, and logs its progress.
     * Run the import before any server serves requests with klatch. A user who logs out through klatch stays logged in
     * in the old repository, so a later import would bring her session back.
     *
     * @return the number of sessions copied. Sessions that have expired, or that klatch already has, are skipped.
     * @throws IllegalStateException after all IDs have been tried, if a session could not be copied, or if the source
     *     has none of the IDs
     */
    public int importFrom(SessionRepository<?> source, Collection<String> ids) {
        return new Importer(sessions, source::findById, ids).run();
    }
}
