package klatch.spring.session;

import java.util.Collection;
import java.util.Map;
import java.util.function.Function;
import org.springframework.session.ReactiveFindByIndexNameSessionRepository;
import org.springframework.session.ReactiveSessionRepository;
import org.springframework.session.SessionRepository;
import reactor.core.publisher.Mono;

/**
 * Spring Session's repository for WebFlux. It is a bean of {@link KlatchWebSessionConfiguration}, which Spring Boot
 * applies by itself. The methods behave like those of {@link KlatchSessionRepository}, but never block their caller.
 */
public class ReactiveKlatchSessionRepository
        implements ReactiveSessionRepository<KlatchSession>, ReactiveFindByIndexNameSessionRepository<KlatchSession> {
    final Sessions sessions;
    final Workers workers;

    ReactiveKlatchSessionRepository(Sessions sessions, Workers workers) {
        this.sessions = sessions;
        this.workers = workers;
    }

    @Override
    public Mono<KlatchSession> createSession() {
        return workers.call(() -> new Visit(sessions).create());
    }

    @Override
    public Mono<Void> save(KlatchSession session) {
        return workers.save(session.stored, () -> sessions.save(session, Visit.NO_STATUS));
    }

    @Override
    public Mono<KlatchSession> findById(String id) {
        return forCaller(caller -> sessions.findById(id, caller));
    }

    @Override
    public Mono<Void> deleteById(String id) {
        return forCaller(caller -> {
            sessions.delete(id, caller);
            return null;
        });
    }

    @Override
    public Mono<Map<String, KlatchSession>> findByIndexNameAndIndexValue(String indexName, String indexValue) {
        return forCaller(caller -> sessions.findByIndex(indexName, indexValue, caller));
    }

    /** Ends all of a user's sessions, in this application and in those with the given names. */
    public Mono<Void> deleteByPrincipalName(String user, Collection<String> also) {
        return forCaller(caller -> {
            sessions.userIndex.revoke(user, caller == null ? null : caller.credentials.proof, also);
            return null;
        });
    }

    /** Copies sessions from a reactive repository, as {@link KlatchSessionRepository#importFrom} describes. */
    public Mono<Integer> importFrom(ReactiveSessionRepository<?> source, Collection<String> ids) {
        return workers.call(
                () -> new Importer(sessions, id -> source.findById(id).block(), ids).run());
    }

    /**
     * Copies sessions from a blocking repository, as {@link KlatchSessionRepository#importFrom} describes. The source
     * may be a RedisSessionRepository even if WebFlux has stored the sessions, because Spring's blocking and reactive
     * repositories use the same Redis keys.
     */
    public Mono<Integer> importFrom(SessionRepository<?> source, Collection<String> ids) {
        return workers.call(() -> new Importer(sessions, source::findById, ids).run());
    }

    /**
     * Runs a step on a thread of {@link Workers}, where it may block. The step's argument is the web request that has
     * subscribed to the Mono, or null outside requests.
     */
    <T> Mono<T> forCaller(Function<Visit, T> step) {
        return Mono.deferContextual(context -> workers.call(() -> step.apply(context.getOrDefault(Visit.class, null))));
    }
}
