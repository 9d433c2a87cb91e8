package klatch.spring.session;

import java.util.function.Function;
import klatch.common.Headers;
import org.reactivestreams.Publisher;
import org.springframework.http.server.reactive.ServerHttpResponse;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.publisher.Sinks;

/** Has {@link WebSockets} end a WebFlux response of server-sent events with its session. */
final class ReactiveStream {
    private ReactiveStream() {}

    /** Passes a response's body to the writer. If it is an event stream, the body completes when the session ends. */
    static <T> Mono<Void> write(
            ServerHttpResponse response, Visit visit, Publisher<T> body, Function<Publisher<T>, Mono<Void>> writer) {
        if (!Headers.isEventStream(response.getHeaders().getFirst("Content-Type"))) {
            return writer.apply(body);
        }
        WebSockets sockets = visit.sessions.sockets;
        Sinks.Empty<Void> ended = Sinks.empty();
        WebSockets.Socket stream = ended::tryEmitEmpty;
        Runnable watch = () -> sockets.add(stream, visit.session, null);
        // Until its first event commits the response, the request may still load its session, or log in.
        response.beforeCommit(() -> Mono.fromRunnable(watch));
        return writer.apply(Flux.from(body).takeUntilOther(ended.asMono()))
                .doFirst(watch)
                .doFinally(signal -> sockets.remove(stream));
    }
}
