package klatch.spring.session;

import java.util.function.Supplier;
import klatch.client.KlatchException;
import klatch.common.Warnings;
import org.springframework.web.server.ServerWebExchange;
import reactor.core.publisher.Mono;

/**
 * Runs part of a WebFlux request under the session's lock, which covers all servers.
 *
 * <pre>{@code
 * Mono<Object> token = ReactiveSessionLock.call(exchange, () ->
 *         exchange.getSession().mapNotNull(session -> session.getAttributes().remove("token")));
 * }</pre>
 */
public final class ReactiveSessionLock {
    private static final Warnings WARNINGS = new Warnings(Sessions::log);

    private ReactiveSessionLock() {}

    /**
     * Locks the request's session, brings it up to date, and subscribes to the block's Mono. It then saves and
     * releases the lock, also if the block has failed. A cancellation does not stop the block.
     *
     * <p>Bringing the session up to date may replace the session's objects, so get the attributes again in and after
     * the block. If the session is not klatch's, as in a test, this only runs the block, and warns once.
     *
     * @return the block's result, or a {@link KlatchException} if the session has ended, or cannot be locked or saved
     */
    public static <T> Mono<T> call(ServerWebExchange exchange, Supplier<? extends Mono<T>> block) {
        return exchange.getSession().then(Mono.deferContextual(context -> {
            ReactiveVisit visit = exchange.getAttribute(ReactiveVisit.ATTRIBUTE);
            if (visit == null || visit.session == null) {
                WARNINGS.once("lock", "This request's session is not klatch's, so ReactiveSessionLock does not lock.");
                return block.get();
            }
            return visit.locked(block, context);
        }));
    }
}
